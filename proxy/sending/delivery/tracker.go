package delivery

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"glimpse/registry/base/pause"
)

const (
	// The kernel has no event for an empty send buffer, so each socket is checked at intervals that grow from the first to the last.
	firstInterval = 5 * time.Millisecond
	lastInterval  = 200 * time.Millisecond
	// trailerTime limits the wait for the acknowledgement of the end of the stream, which a lost packet can delay.
	trailerTime = time.Second
)

// Config limits the sockets that a Tracker keeps.
type Config struct {
	MaxPause time.Duration // a client that receives no byte for this time gets a reset
	// MaxKept limits the sockets until LiftLimit. The kernel sends the rest of further ones, as after an ordinary close.
	MaxKept int
	// MakeRoom ends some idle connections, and returns false if none is idle. With MakeRoom, the listeners accept only
	// as many connections as FileLimit allows.
	MakeRoom func() bool
	// MinUnsent raises lower limits of LimitUnsent. A low limit saves memory, but needs more writes.
	MinUnsent int
}

// Tracker keeps the sockets of closed connections. Its owner must call Wait.
type Tracker struct {
	config Config
	ctx    context.Context // its end resets the clients that still lack bytes
	cut    context.CancelFunc
	empty  chan struct{} // receives a signal when the last socket has gone

	open      atomic.Int64              // connections before their Close
	delivered atomic.Int64              // see Traffic
	lastLack  atomic.Pointer[time.Time] // see LacksFiles

	mu        sync.Mutex
	flows     map[*flow]struct{}
	backlog   map[*flow]struct{} // see Backlog
	kept      int
	unlimited bool
	resets    int
}

// New returns a Tracker.
func New(c Config) *Tracker {
	t := &Tracker{config: c, empty: make(chan struct{}, 1), flows: map[*flow]struct{}{}}
	t.backlog = map[*flow]struct{}{}
	t.ctx, t.cut = context.WithCancel(context.Background())
	return t
}

// LiftLimit ends Config.MaxKept, for a process that accepts no more connections. Each socket replaces a connection then.
func (t *Tracker) LiftLimit() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unlimited = true
}

// Wait returns when the clients of all closed connections have received their bytes, or have got a reset. When ctx ends, it
// resets all that still lack bytes. It returns the number of resets during the call. One goroutine may call it at a time.
func (t *Tracker) Wait(ctx context.Context) (resets int) {
	defer t.cut() // nobody would wait for a connection that is closed later
	// The count comes first, because the resets begin at once if ctx has already ended.
	kept, before := t.counts()
	defer context.AfterFunc(ctx, t.cut)()
	for resets = before; kept > 0; kept, resets = t.counts() {
		<-t.empty
	}
	return resets - before
}

func (t *Tracker) counts() (kept, resets int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.kept, t.resets
}

// socket is a connection that is closed for sending.
type socket struct {
	fd      int
	trailer int    // the last bytes, which only end the stream
	watch   *watch // may be nil
	flow    *flow
}

func (s *socket) close() {
	s.watch.check(s.fd, true)
	s.flow.moveTo(-1)
	_ = unix.Close(s.fd)
}

// keep takes over the descriptor of s.
func (t *Tracker) keep(s *socket) {
	if !t.reserve() {
		s.close()
		return
	}
	go func() {
		lacksBytes := t.awaitClient(s) > s.trailer
		//mutate:false TestClientThatLacksBytesIsReset
		if lacksBytes {
			resetAtClose(s.fd)
		}
		s.close()
		t.release(lacksBytes)
	}()
}

func (t *Tracker) reserve() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	//mutate:false TestKeptSocketsAreLimitedUntilStop
	if t.kept >= t.config.MaxKept && !t.unlimited {
		return false
	}
	t.kept++
	return true
}

func (t *Tracker) release(wasReset bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if wasReset {
		t.resets++
	}
	if t.kept--; t.kept == 0 {
		pause.Wake(t.empty)
	}
}

// awaitClient waits while the client receives bytes. It returns the bytes that the client still lacks.
func (t *Tracker) awaitClient(s *socket) (left int) {
	left = unacknowledged(s.fd)
	progress := time.Now()
	backoff := pause.Backoff{First: firstInterval, Max: lastInterval}
	for left > 0 {
		maxPause := t.config.MaxPause
		if left <= s.trailer {
			maxPause = trailerTime
		}
		if time.Since(progress) > maxPause || s.watch.check(s.fd, false) == resetClient {
			return left
		}
		err := backoff.Wait(t.ctx)
		if now := unacknowledged(s.fd); now != left {
			left, progress = now, time.Now()
		}
		if err != nil {
			return left
		}
	}
	return 0
}
