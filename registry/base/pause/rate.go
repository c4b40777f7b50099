package pause

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// roundTime is the time in which each waiting transfer gets a turn, unless the portions would become too small.
	roundTime = 25 * time.Millisecond
	// A smaller portion costs too many headers and system calls. With a larger one, transfers with large buffers would get
	// more than the others.
	minPortion, maxPortion = 4 << 10, 64 << 10
	// catchUpTime is the unused time that later turns may use, because timers are late on a busy machine.
	catchUpTime = 20 * time.Millisecond
)

// Rate limits the bytes per second of many transfers together. The transfers get turns in the order of their calls, so each
// transfer gets an equal share, and a slow receiver leaves its share to the others. nil and the zero value have no limit.
// Without a limit, a transfer takes no lock.
type Rate struct {
	limit   atomic.Int64 // changed under mu
	waiting atomic.Int64 // transfers

	mu      sync.Mutex
	next    time.Time     // start of the next turn
	changed chan struct{} // closed when the limit changes
}

// Limit returns the bytes per second, or 0 without a limit.
func (r *Rate) Limit() int64 {
	if r == nil {
		return 0
	}
	return r.limit.Load()
}

// SetLimit changes the limit, also for waiting transfers.
func (r *Rate) SetLimit(bytesPerSecond int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.limit.Swap(bytesPerSecond) == bytesPerSecond {
		return
	}
	//mutate:false TestNewLimitReachesWaitingTransfers
	if r.changed != nil {
		close(r.changed)
	}
	r.next, r.changed = time.Time{}, make(chan struct{})
}

// Portion returns how many of n bytes a transfer should send in one turn.
func (r *Rate) Portion(n int64) int64 {
	limit := r.Limit()
	if limit == 0 {
		return n
	}
	//mutate:replace TestTransfersShareRateEqually r.waiting.Load() => 0
	share := limit / int64(time.Second/roundTime) / (r.waiting.Load() + 1)
	return min(n, max(share, minPortion), maxPortion)
}

// Wait waits for a turn with n bytes, or returns the cause of the end of ctx.
func (r *Rate) Wait(ctx context.Context, n int64) error { return r.WaitWithHeartbeat(ctx, n, 0, nil) }

// WaitWithHeartbeat is Wait, and calls beat after each interval of the wait.
func (r *Rate) WaitWithHeartbeat(ctx context.Context, n int64, interval time.Duration, beat func()) error {
	if r.Limit() == 0 {
		return nil
	}
	r.waiting.Add(1)
	defer r.waiting.Add(-1)
	beats := time.Tick(interval)
	for start, changed := r.reserve(n); time.Now().Before(start); {
		select {
		case <-time.After(time.Until(start)):
		case <-beats:
			beat()
		case <-changed:
			start, changed = r.reserve(n)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// reserve returns the start of a new turn. The turn is valid until changed is closed.
func (r *Rate) reserve(n int64) (start time.Time, changed <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	start = time.Now().Add(-catchUpTime)
	if r.next.After(start) {
		start = r.next
	}
	if limit := r.Limit(); limit > 0 {
		r.next = start.Add(time.Duration(n) * time.Second / time.Duration(limit))
	}
	return start, r.changed
}
