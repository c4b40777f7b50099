package gate

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// A caller that leaves gets a reason, which is ErrSilent or the error of its context, and either ErrNotBegun or ErrAbandoned.
var (
	ErrSilent    = errors.New("the folder does not respond")
	ErrNotBegun  = errors.New("the call has not begun")
	ErrAbandoned = errors.New("the call may still take effect")
)

// HasLeft reports whether err comes from the gate, and so says nothing about the result of the call.
func HasLeft(err error) bool { return errors.Is(err, ErrNotBegun) || errors.Is(err, ErrAbandoned) }

// Config configures a Gate.
type Config struct {
	Calls     int           // number of short calls that run at once, and also of long ones; 0: 64
	Timeout   time.Duration // longest wait without progress; 0: 1 min
	LongLimit time.Duration // longest wait for a long call while probes get answers; 0: 15 min
	// Probe makes a call that no cache answers, such as statfs on NFS. One probe runs at a time. Without Probe, long calls
	// end at Timeout.
	Probe func()
	// FailFast makes all callers leave while a probe has been running for Timeout. So repeated calls don't multiply the timeout.
	FailFast bool
}

// Gate runs the calls of one folder. Several goroutines may use it at once. An idle Gate has no goroutines.
type Gate struct {
	*folder
	*lanes
	file string // see For
}

// folder is what all kinds of calls share.
type folder struct {
	config  Config
	probing atomic.Pointer[time.Time] // start of the running probe

	mu     sync.Mutex
	probed time.Time // end of the last probe
	kinds  map[string]*lanes
	files  map[string]*fileShare // only those with calls
}

// lanes run the calls of one kind.
type lanes struct {
	short, long lane      // separate, so that slow syncs don't delay other calls
	unanswered  list.List // start times of the running short calls, oldest first; folder.mu protects it
}

// lane bounds the calls that run at once.
type lane struct {
	slots chan struct{}
	moved time.Time // end of the last call; folder.mu protects it
}

// New returns the gate for one folder.
func New(c Config) *Gate {
	c.Calls = cmp.Or(c.Calls, 64)
	c.Timeout = cmp.Or(c.Timeout, time.Minute)
	c.LongLimit = cmp.Or(c.LongLimit, 15*time.Minute)
	g := Gate{folder: &folder{config: c, kinds: map[string]*lanes{}, files: map[string]*fileShare{}}}
	return g.For("", "")
}

// Do runs a call that a healthy folder answers soon, and returns its error. If and only if Do returns ErrAbandoned, late runs
// after the call has returned. late may be nil. It may make blocking calls, but not through the gate.
func (g *Gate) Do(ctx context.Context, call func() error, late func()) error {
	return g.run(ctx, &g.short, call, late)
}

// DoLong is Do for calls such as fsync and unlink, which can take minutes on a healthy folder.
func (g *Gate) DoLong(ctx context.Context, call func() error, late func()) error {
	return g.run(ctx, &g.long, call, late)
}

// Get is Do for a call with a result. late gets the result of an abandoned call that has succeeded. With an error, Get returns
// the zero value.
func (g *Gate) Get[T any](ctx context.Context, call func() (T, error), late func(T)) (T, error) {
	var result, none T
	var failed error
	err := g.Do(ctx, func() error {
		result, failed = call()
		return failed
	}, func() {
		if late != nil && failed == nil {
			late(result)
		}
	})
	if err != nil {
		return none, err
	}
	return result, nil
}

// Go runs a call that must happen at some time, such as a close. Go does not wait, and the call never leaves the queue.
func (g *Gate) Go(call func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f := g.shareLocked()
	f.calls++
	go func() {
		defer g.countCalls(f, -1, 0)
		f.turn <- struct{}{}
		defer func() { <-f.turn }()
		g.short.slots <- struct{}{}
		defer g.release(&g.short)
		call()
	}()
}

// Silence returns for how long the oldest short call or the probe has been running. Answers to later calls don't count, because
// the kernel's caches also answer for a silent server.
func (g *Gate) Silence() (d time.Duration) {
	if began := g.probing.Load(); began != nil {
		d = time.Since(*began)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if oldest := g.unanswered.Front(); oldest != nil {
		d = max(d, time.Since(oldest.Value.(time.Time)))
	}
	return d
}

// Probe starts a probe unless one runs, and does not wait. With regular probes, Silence also covers an idle folder.
func (g *Gate) Probe() {
	if g.config.Probe == nil || !g.probing.CompareAndSwap(nil, new(time.Now())) {
		return
	}
	go func() {
		defer g.probing.Store(nil)
		g.config.Probe()
		g.mu.Lock()
		defer g.mu.Unlock()
		g.probed = time.Now()
	}()
}

func (g *Gate) run(ctx context.Context, l *lane, call func() error, late func()) error {
	f, err := g.enterFile(ctx)
	if err == nil {
		err = g.acquire(ctx, l)
	}
	if err != nil {
		g.countCalls(f, -1, 0)
		return fmt.Errorf("%w (%w)", err, ErrNotBegun)
	}
	var result error
	var settled atomic.Bool // the first swap decides whether the call has returned or is abandoned
	returned := make(chan struct{})
	go func() {
		defer close(returned)
		defer g.countCalls(f, -1, 0)
		defer g.release(l)
		if l == &g.short {
			defer g.noteAnswer(g.noteStart())
		}
		result = call()
		if !settled.Swap(true) {
			return
		}
		if late != nil {
			late()
		}
		g.countCalls(f, 0, -1)
	}()
	if err := g.wait(ctx, l, false, returned); err != nil && !settled.Swap(true) {
		g.countCalls(f, 0, 1)
		return fmt.Errorf("%w (%w)", err, ErrAbandoned)
	}
	return result
}

func (g *Gate) acquire(ctx context.Context, l *lane) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if g.isShut() {
		return g.silentError()
	}
	select {
	case l.slots <- struct{}{}:
		return nil
	default:
	}
	// Another goroutine watches the time, because a caller that wakes up would lose its place in the queue.
	acquired := make(chan struct{})
	defer close(acquired)
	ended := make(chan error, 1)
	go func() { ended <- g.wait(ctx, l, true, acquired) }()
	select {
	case l.slots <- struct{}{}:
		return nil
	case err := <-ended:
		return err
	}
}

func (g *Gate) release(l *lane) {
	g.mu.Lock()
	l.moved = time.Now()
	g.mu.Unlock()
	<-l.slots
}

const (
	// looksPerTimeout says how often a waiting caller looks for progress.
	looksPerTimeout = 8
	// A look that comes later than maxLateness shows that the whole process has paused.
	maxLateness = time.Second
)

// wait returns nil when done is closed, or else the reason to leave.
func (g *Gate) wait(ctx context.Context, l *lane, queued bool, done <-chan struct{}) error {
	began := time.Now()
	step := g.config.Timeout / looksPerTimeout
	timer := time.NewTimer(step)
	defer timer.Stop()
	for {
		looked := time.Now()
		select {
		case <-done:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-timer.C:
		}
		//mutate:false TestPausedProcessBlamesNoFolder
		if time.Since(looked) > step+maxLateness { // the call has had no chance to return
			timer.Reset(step)
			continue
		}
		left := g.config.Timeout - time.Since(g.lastProgress(l, queued, began))
		if left <= 0 || g.isShut() {
			return g.silentError()
		}
		if l == &g.long {
			g.Probe()
		}
		timer.Reset(min(step, left))
	}
}

func (g *Gate) isShut() bool {
	began := g.probing.Load()
	return g.config.FailFast && began != nil && time.Since(*began) >= g.config.Timeout
}

func (g *Gate) silentError() error { return fmt.Errorf("%w within %s", ErrSilent, g.config.Timeout) }

func (g *Gate) lastProgress(l *lane, queued bool, began time.Time) time.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	last := began
	if queued && l.moved.After(last) {
		last = l.moved
	}
	if l == &g.long && g.probed.After(last) && time.Since(last) < g.config.LongLimit {
		last = g.probed
	}
	return last
}

func (g *Gate) noteStart() *list.Element {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.unanswered.PushBack(time.Now())
}

func (g *Gate) noteAnswer(start *list.Element) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.unanswered.Remove(start)
}
