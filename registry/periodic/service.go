package periodic

import (
	"context"
	"errors"
	"sync"
	"time"

	"glimpse/registry"
	"glimpse/registry/base/pause"
)

// service is a Service that a Runner repeats.
type service struct {
	Service
	limiter *Limiter
	wake    chan struct{} // receives a value when request or paused changes
	retry   chan struct{} // receives a value when the service is due early
	stopped chan struct{} // closed when the Runner no longer repeats the service

	mu       sync.Mutex
	status   Status
	paused   bool                    // always false with OncePerCluster
	request  *request                // nil: nobody has requested the next run
	stopPass context.CancelCauseFunc // ends the current run; nil: there is none
}

// request is shared by all callers that wait for the same run.
type request struct {
	done chan struct{} // closed at the end of the run
	err  error         // set before done is closed
}

func (q *request) finish(err error) {
	if q != nil {
		q.err = err
		close(q.done)
	}
}

// turn is the permission to run a service once on this node.
type turn struct {
	ctx     context.Context
	stop    context.CancelCauseFunc
	request *request // nil: the run is due
}

func newService(s Service, l *Limiter) *service {
	return &service{
		Service: s, limiter: l, wake: make(chan struct{}, 1), retry: make(chan struct{}, 1), stopped: make(chan struct{}),
		status: Status{Name: s.Name, OncePerCluster: s.OncePerCluster, Required: s.Required},
	}
}

// waitForTurn waits until the service is due, or requested. One that was due during a pause runs after it. It returns
// false when ctx ends.
func (sv *service) waitForTurn(ctx context.Context, wait time.Duration) (turn, bool) {
	sv.mu.Lock()
	sv.status.NextRun = time.Now().Add(wait)
	sv.mu.Unlock()
	timer := time.NewTimer(wait)
	defer timer.Stop()
	for due := false; ; {
		select {
		case <-timer.C:
			due = true
		case <-sv.Wake:
			due = true
		case <-sv.retry:
			due = true
		case <-sv.wake:
		case <-ctx.Done():
			return turn{}, false
		}
		if t, ok := sv.beginTurn(ctx, due); ok {
			return t, true
		}
	}
}

func (sv *service) beginTurn(ctx context.Context, due bool) (t turn, ok bool) {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	if sv.paused || !due && sv.request == nil {
		return t, false
	}
	t.ctx, t.stop = context.WithCancelCause(ctx)
	t.request, sv.request = sv.request, nil
	if t.request != nil {
		t.ctx = withRequested(t.ctx)
	}
	sv.stopPass = t.stop
	return t, true
}

func (sv *service) endTurn(t turn, o outcome) {
	t.stop(nil)
	sv.mu.Lock()
	defer sv.mu.Unlock()
	sv.stopPass = nil
	if o.refused != nil {
		// The refusal shows that the database answers again. This node may not get the lease for days.
		_, isOutage := errors.AsType[*registry.DatabaseOutage](sv.status.Err)
		if errors.Is(o.refused, errNotDue) && (isOutage || errors.Is(sv.status.Err, context.DeadlineExceeded)) {
			sv.status.Error, sv.status.Err = "", nil
		}
		t.request.finish(o.refused)
		return
	}
	sv.status.setResult(o)
	t.request.finish(o.err)
}

// requestRun makes the next run begin as soon as possible.
func (sv *service) requestRun() (*request, error) {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	if sv.paused {
		return nil, errPaused
	}
	if sv.request == nil {
		sv.request = &request{done: make(chan struct{})}
	}
	pause.Wake(sv.wake)
	return sv.request, nil
}

// setPaused also stops the current run.
func (sv *service) setPaused(paused bool) {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	sv.paused = paused
	if !paused {
		pause.Wake(sv.wake)
		return
	}
	if sv.stopPass != nil {
		sv.stopPass(errStopped)
	}
	sv.request.finish(errPaused)
	sv.request = nil
}

type requestedKey struct{}

// IsRequested reports whether an operator has requested the run, which then also does what is not due yet.
func IsRequested(ctx context.Context) bool { return ctx.Value(requestedKey{}) != nil }

func withRequested(ctx context.Context) context.Context {
	return context.WithValue(ctx, requestedKey{}, true)
}
