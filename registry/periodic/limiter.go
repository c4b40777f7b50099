package periodic

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/registry/base/pause"

	"golang.org/x/time/rate"
)

// Limits are the most that a service does per second on a node. 0 means no limit.
type Limits struct {
	Bytes    int64 `json:"bytes_per_second,omitempty"`    // read and written
	Requests int64 `json:"requests_per_second,omitempty"` // to the database, the image stores and other nodes
	// Urgent services don't slow down while clients transfer data.
	Urgent bool `json:"-"`
}

// maxStep is the largest number of bytes to wait for at once, so that changes take effect soon.
const maxStep = 1 << 20

// Limiter makes a service keep its limits. Its passes call pause.ForBytes and pause.ForRequest. While clients
// transfer data, all services of a node share a small part of it.
type Limiter struct {
	limits          atomic.Pointer[Limits]
	bytes, requests atomic.Pointer[rate.Limiter] // nil: no limit
	clients         *clientTraffic
}

func newLimiter(l Limits, clients *clientTraffic) *Limiter {
	if l.Urgent {
		clients = &clientTraffic{}
	}
	made := &Limiter{clients: clients}
	made.set(l)
	return made
}

// set replaces the limits. Current waits notice it within a second.
func (l *Limiter) set(to Limits) {
	l.limits.Store(&to)
	l.bytes.Store(newRateLimiter(to.Bytes))
	l.requests.Store(newRateLimiter(to.Requests))
}

// newRateLimiter returns nil if there is no limit. The amount of a quarter of a second may pass at once.
func newRateLimiter(perSecond int64) *rate.Limiter {
	if perSecond <= 0 {
		return nil
	}
	return rate.NewLimiter(rate.Limit(perSecond), int(max(perSecond/4, 1)))
}

// WaitBytes implements pause.Limiter.
func (l *Limiter) WaitBytes(ctx context.Context, n int64) error {
	for n > 0 {
		step := min(n, maxStep)
		if err := waitFor(ctx, l.bytes.Load, step); err != nil {
			return err
		}
		if err := waitFor(ctx, l.clients.limiter, step); err != nil {
			return err
		}
		n -= step
	}
	return context.Cause(ctx)
}

// WaitRequest implements pause.Limiter.
func (l *Limiter) WaitRequest(ctx context.Context) error {
	return waitFor(ctx, l.requests.Load, 1)
}

// waitFor waits for n tokens. It asks for the limiter again before each part of them.
func waitFor(ctx context.Context, limiter func() *rate.Limiter, n int64) error {
	for n > 0 {
		l := limiter()
		if l == nil {
			break
		}
		part := min(n, int64(l.Burst()))
		r := l.ReserveN(time.Now(), int(part))
		if d := r.Delay(); d > 0 {
			if err := pause.For(ctx, d); err != nil {
				r.Cancel()
				return err
			}
		}
		n -= part
	}
	return context.Cause(ctx)
}

// Limiter returns the limiter of a service, which need not run, for work outside its passes.
func (r *Runner) Limiter(name string) *Limiter {
	r.mu.Lock()
	defer r.mu.Unlock()
	l := r.limiters[name]
	if l == nil {
		l = newLimiter(r.config.Limits[name], r.clients)
		r.limiters[name] = l
	}
	return l
}

// SetLimits changes the limits on this node until it stops. nil keeps a limit, and 0 removes it.
func (r *Runner) SetLimits(name string, bytes, requests *int64) error {
	r.mu.Lock()
	l := r.limiters[name]
	r.mu.Unlock()
	if l == nil {
		_, err := r.find(name)
		return err
	}
	next := *l.limits.Load()
	for _, c := range []struct{ to, value *int64 }{{&next.Bytes, bytes}, {&next.Requests, requests}} {
		switch {
		case c.value == nil:
		case *c.value < 0:
			return fmt.Errorf("%d is not a limit; use a positive number, or 0 for no limit", *c.value)
		default:
			*c.to = *c.value
		}
	}
	l.set(next)
	return nil
}

// ReplaceLimits replaces Config.Limits. Unchanged services keep those of SetLimits.
func (r *Runner) ReplaceLimits(to map[string]Limits) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, l := range r.limiters {
		if r.config.Limits[name] != to[name] {
			l.set(to[name])
		}
	}
	r.config.Limits = to
}

const (
	// clientShare is the traffic of the services in relation to that of the clients. To hash a byte takes up to ten
	// times the CPU time of sending it, so they take at most a tenth of the time.
	clientShare = 0.01
	// minRate is what the services may always transfer per second. It is enough to read 20 TiB within 30 days.
	minRate = 8 << 20
	// quietRate is client traffic that needs no consideration, in bytes per second.
	quietRate = 64 << 10
	// measureInterval is the shortest time for which the client traffic is measured.
	measureInterval = 500 * time.Millisecond
)

// clientTraffic limits all services of a node together, while clients transfer data.
type clientTraffic struct {
	count func() int64 // total bytes that clients have sent and received; nil: no limit

	mu       sync.Mutex
	measured time.Time // time of the last measurement
	counted  int64     // result of count at that time
	current  *rate.Limiter
	busy     bool
}

func newClientTraffic(count func() int64) *clientTraffic {
	return &clientTraffic{count: count, measured: time.Now(), current: rate.NewLimiter(minRate, maxStep)}
}

// limiter returns nil while the clients transfer nothing.
func (t *clientTraffic) limiter() *rate.Limiter {
	if t.count == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if took := time.Since(t.measured); took >= measureInterval {
		n := t.count()
		perSecond := float64(n-t.counted) / took.Seconds()
		t.measured, t.counted = time.Now(), n
		t.busy = perSecond > quietRate
		t.current.SetLimit(rate.Limit(max(clientShare*perSecond, minRate)))
	}
	if !t.busy {
		return nil
	}
	return t.current
}
