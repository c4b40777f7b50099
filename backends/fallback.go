package backends

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"glimpse/registry/base/pause"
)

const (
	// The narrow time doubles if the store fails again soon after this time. Some servers count requests per minute.
	minNarrowTime, maxNarrowTime = time.Minute, 16 * time.Minute
	// A call has stalled after stallTime plus stallFactor times its usual duration.
	stallTime, stallFactor = 4 * time.Second, 3
	// A call is repeated after repeatPause at the earliest. It looks for its turn at each turnInterval.
	repeatPause, turnInterval = 500 * time.Millisecond, 100 * time.Millisecond
	// surplusIdleTime is the time for which the connections of extra requests stay open.
	surplusIdleTime = 2 * time.Second
	// uploadTimeouts limits the repetitions for an upload, which has no other store to turn to.
	uploadTimeouts = 10
)

// Fallback keeps wide transfers from failing the requests to one store. Each transfer has a basic width, and its
// further requests are extra. If any call fails or stalls beside an extra request, the store becomes narrow for some
// time: reads, copies and uploads then start no extra requests. The failed call is repeated within its basic width,
// and its caller sees no error.
type Fallback struct {
	Log *slog.Logger // nil: no log; set it before the first call

	timeout   time.Duration
	closeIdle func() // idle connections count for the limit of a proxy

	mu          sync.Mutex
	running     map[any]int         // by transfer
	waiting     map[*Call]time.Time // since this time, no call has waited before the call
	extras      map[*Call]bool
	endedExtras int
	narrowTime  time.Duration
	narrowUntil time.Time
	idle        *time.Timer
}

// Call describes a call to a Fallback. The zero value is a request of an upload that is no part.
type Call struct {
	transfer any // nil: the call is never extra
	width    int // the basic width of the transfer
	offset   int64
	usual    time.Duration // 0: unknown, so only the timeout shows a stall
	isRead   bool          // also set for a deletion
	giveWay  func()
}

// NewFallback returns the Fallback for a store with the given timeout.
func NewFallback(timeout time.Duration, closeIdle func()) *Fallback {
	return &Fallback{
		timeout: timeout, closeIdle: closeIdle,
		running: map[any]int{}, waiting: map[*Call]time.Time{}, extras: map[*Call]bool{},
	}
}

// IsNarrow reports whether transfers must keep their basic width. f may be nil.
func (f *Fallback) IsNarrow() bool {
	if f == nil {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.isNarrowLocked()
}

func (f *Fallback) isNarrowLocked() bool {
	return len(f.waiting) > 0 || time.Now().Before(f.narrowUntil)
}

// AddExtra counts a request as extra until the call of end. If the store becomes narrow, the Fallback cancels the
// request. f may be nil.
func (f *Fallback) AddExtra(cancel context.CancelFunc) (end func()) {
	if f == nil {
		return func() {}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	c := &Call{giveWay: cancel}
	f.extras[c] = true
	return func() { f.end(c, false) }
}

// Do calls fn, which must be safe to repeat.
func (f *Fallback) Do(ctx context.Context, c Call, fn func() error) error {
	end, err := f.start(ctx, &c, fn)
	if err == nil {
		end(nil)
	}
	return err
}

// start is Do for a request that continues after fn. After a success, the caller calls end once.
func (f *Fallback) start(ctx context.Context, c *Call, fn func() error) (end func(error), err error) {
	patience := uploadTimeouts * f.timeout
	if c.isRead {
		patience = f.timeout
	}
	deadline := time.Now().Add(patience)
	for isCounted := f.begin(c); ; isCounted = true {
		narrow := f.watch()
		finish := func(err error) (wasWide bool) {
			defer f.end(c, isCounted)
			//mutate:replace TestProposedLocationNarrowsNoStore !IsProposedLocation(ctx) => true
			return ctx.Err() == nil && errors.Is(err, ErrUnavailable) && !IsProposedLocation(ctx) && narrow()
		}
		if err = c.run(fn, narrow); err == nil {
			return func(err error) { finish(err) }, nil
		}
		earliest := time.Now().Add(repeatPause + RetryDelay(err))
		// The caller of a read can turn to another copy, so only that caller may decide to wait for Retry-After.
		isLate := earliest.After(deadline) || c.isRead && RetryDelay(err) > 0
		//mutate:true TestLimitOfConnectionsFailsNoRead
		if !finish(err) || isLate || !f.awaitTurn(ctx, c, earliest, patience) {
			return nil, err
		}
	}
}

func (c *Call) run(fn func() error, onStall func() bool) error {
	if c.usual > 0 {
		defer time.AfterFunc(stallTime+stallFactor*c.usual, func() { onStall() }).Stop()
	}
	return fn()
}

// begin counts no call in a narrow store: clients need all of these calls, also many for one object.
func (f *Fallback) begin(c *Call) (isCounted bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.isNarrowLocked() {
		return false
	}
	if f.running[c.transfer]++; c.transfer != nil && f.running[c.transfer] > c.width {
		f.extras[c] = true
	}
	return true
}

func (f *Fallback) end(c *Call, isCounted bool) {
	f.mu.Lock()
	hasSurplus := len(f.extras) > 0 && f.isNarrowLocked()
	if isCounted {
		if f.running[c.transfer]--; f.running[c.transfer] == 0 {
			delete(f.running, c.transfer)
		}
	}
	if f.extras[c] {
		delete(f.extras, c)
		if f.endedExtras++; f.idle != nil {
			f.idle.Stop()
		}
		f.idle = time.AfterFunc(surplusIdleTime, f.closeIdle)
	}
	f.mu.Unlock()
	if hasSurplus {
		f.closeIdle()
	}
}

// watch returns a function that makes the store narrow, if an extra request has run since the call of watch.
func (f *Fallback) watch() (narrow func() bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	ended := f.endedExtras
	return func() bool {
		f.mu.Lock()
		wasWide := len(f.extras) > 0 || f.endedExtras != ended
		isNew := wasWide && !f.isNarrowLocked()
		if wasWide {
			f.narrowLocked()
		}
		narrowTime := f.narrowTime
		f.mu.Unlock()
		if isNew && f.Log != nil {
			f.Log.Info("a request has failed or stalled beside extra requests: the store gets only basic requests",
				"duration", narrowTime)
		}
		if wasWide {
			f.closeIdle()
		}
		return wasWide
	}
}

func (f *Fallback) narrowLocked() {
	if time.Since(f.narrowUntil) > f.narrowTime {
		f.narrowTime = minNarrowTime
	} else if !f.isNarrowLocked() {
		f.narrowTime = pause.Double(f.narrowTime, minNarrowTime, maxNarrowTime)
	}
	f.narrowUntil = time.Now().Add(f.narrowTime)
	for c := range f.extras {
		if c.giveWay != nil {
			c.giveWay()
		}
	}
}

// awaitTurn waits only for calls of the same transfer, and returns false if ctx ends before. Running calls can
// last for hours, so the first call in the queue waits for them only as long as its patience.
func (f *Fallback) awaitTurn(ctx context.Context, c *Call, earliest time.Time, patience time.Duration) bool {
	f.mu.Lock()
	f.waiting[c] = time.Now()
	f.mu.Unlock()
	for pause.For(ctx, turnInterval) == nil {
		if c.isRead {
			reportSlowDown(ctx)
		}
		if !time.Now().Before(earliest) && f.takeTurn(c, patience) {
			return true
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.waiting, c)
	return false
}

// takeTurn prefers low offsets, because the client waits for these.
func (f *Fallback) takeTurn(c *Call, patience time.Duration) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	ahead := f.running[c.transfer]
	for other := range f.waiting {
		if other.transfer == c.transfer && other.offset < c.offset {
			ahead, f.waiting[c] = ahead+1, time.Now()
		}
	}
	//mutate:replace TestRepeatedReadsPassLongStreamsInTurn < patience => < 100*patience
	if c.transfer != nil && ahead >= c.width && time.Since(f.waiting[c]) < patience {
		return false
	}
	delete(f.waiting, c)
	f.running[c.transfer]++
	return true
}
