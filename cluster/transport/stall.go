package transport

import (
	"context"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"
)

// stallTimer ends an exchange if the peer is silent for too long. It runs only while the
// caller waits for the peer.
type stallTimer struct {
	timeout time.Duration
	delays  *recentDelays
	end     context.CancelCauseFunc

	mu    sync.Mutex
	timer *time.Timer
	since time.Time // zero: stopped
}

func (p *Client) newStallTimer(timeout time.Duration, end context.CancelCauseFunc) *stallTimer {
	return &stallTimer{timeout: timeout, delays: &p.delays, end: end}
}

func (w *stallTimer) reset() { w.restart() }

// restart returns the beginning of the wait that it ends, and of the new one.
func (w *stallTimer) restart() (began, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	began, w.since = w.since, time.Now()
	if w.timer == nil {
		w.timer = time.AfterFunc(w.timeout, w.expire)
	} else {
		w.timer.Reset(w.timeout)
	}
	return began, w.since
}

// heard is reset after a sign of the peer.
func (w *stallTimer) heard() {
	if began, now := w.restart(); !began.IsZero() {
		//mutate:delete TestTimeoutsGrowWhileAnswersAreLate
		w.delays.add(now.Sub(began))
	}
}

func (w *stallTimer) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.since = (time.Time{}); w.timer != nil {
		w.timer.Stop()
	}
}

func (w *stallTimer) expire() {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch left := w.timeout + w.delays.allowance() - time.Since(w.since); {
	case w.since.IsZero():
	case left > 0:
		w.timer.Reset(left)
	default:
		//mutate:delete TestSilentPeerTimesOut
		w.end(errStalled)
	}
}

// trace starts the timer when the connection is established. Connecting has its own timeout.
func (w *stallTimer) trace(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { w.reset() },
	})
}

const (
	// The timeouts grow by delayFactor times the longest delay within delayMemory, and by at most maxAllowance times StallTimeout.
	delayFactor, maxAllowance = 8, 3
	delayMemory               = 10 * time.Second
)

// recentDelays knows how late the signs of living peers have been. Full links and busy processors delay many answers a little
// before they delay one a lot, while a failure comes without warning.
type recentDelays struct {
	stallTimeout time.Duration
	longest      atomic.Pointer[delay]
}

type delay struct {
	allowance time.Duration
	at        time.Time
}

// add takes the time of a wait. A quarter of the timeout is no delay: it covers the time between two heartbeats.
func (d *recentDelays) add(wait time.Duration) {
	if more := min(delayFactor*(wait-d.stallTimeout/4), maxAllowance*d.stallTimeout); more > 0 && more >= d.allowance() {
		d.longest.Store(&delay{more, time.Now()})
	}
}

func (d *recentDelays) allowance() time.Duration {
	//mutate:replace TestTimeoutsGrowWhileAnswersAreLate time.Since(last.at) < delayMemory => true
	if last := d.longest.Load(); last != nil && time.Since(last.at) < delayMemory {
		return last.allowance
	}
	return 0
}
