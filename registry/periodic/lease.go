package periodic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"glimpse/registry"
	"glimpse/registry/base/pause"
)

const (
	// leaseTime is the time after which another node takes over the service of a failed node.
	leaseTime     = time.Minute
	renewInterval = leaseTime / 3
	// claimInterval is the longest time between two attempts to get the lease.
	claimInterval = time.Minute
	// finishTimeout limits the storage of the result.
	finishTimeout = 5 * time.Second
)

var (
	errPaused = errors.New("the service is paused; resume it first")
	errNotDue = errors.New("the service is not due, or another node runs it")
)

// runWithLease does the work if this node gets the lease of the service.
func (r *Runner) runWithLease(t turn, sv *service) (o outcome) {
	l, ok, err := r.config.Leases.ClaimService(t.ctx, sv.Name, r.config.Node, leaseTime, t.request != nil)
	switch {
	case err != nil:
		return outcome{err: err}
	case !ok && t.request == nil:
		return outcome{refused: errNotDue}
	case !ok:
		return outcome{refused: r.explainRefusal(t.ctx, sv)}
	}
	pass := func(ctx context.Context) (registry.Report, time.Duration, error) {
		o = sv.runPass(registry.WithServiceLease(ctx, l))
		return o.report, sv.Interval, o.err
	}
	o.report, o.err = holdLease(t.ctx, r.config.Leases, l, pass)
	return o
}

// SharedWork is work that one node does for all. It returns the time after which it is due again.
type SharedWork func(context.Context) (registry.Report, time.Duration, error)

// RunShared does a part of a pass if the part is due, or with now, and if no other node does it. The nodes that use the
// same name share the part.
func RunShared(
	ctx context.Context, leases registry.ServiceLeases, name, node string, now bool, do SharedWork,
) (registry.Report, error) {
	l, ok, err := leases.ClaimService(ctx, name, node, leaseTime, now)
	if err != nil || !ok {
		return registry.Report{}, err
	}
	return holdLease(ctx, leases, l, do)
}

// holdLease renews the lease during the work, and stores the result.
func holdLease(
	ctx context.Context, leases registry.ServiceLeases, l registry.ServiceLease, do SharedWork,
) (registry.Report, error) {
	var renewing sync.WaitGroup
	work, stop := context.WithCancelCause(ctx)
	renewing.Go(func() { renewLease(work, leases, l, stop) })
	begun := time.Now()
	report, wait, err := do(work)
	res := registry.ServiceResult{Took: time.Since(begun), Report: report}
	if work.Err() != nil { // the run is not complete
		wait = 0
	}
	stop(nil)
	renewing.Wait()
	if err != nil {
		res.Error = err.Error()
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishTimeout)
	defer cancel()
	return report, cmp.Or(err, leases.FinishService(ctx, l, res, wait))
}

// renewLease keeps the lease until ctx ends, or stops the work before another node can get it.
func renewLease(ctx context.Context, leases registry.ServiceLeases, l registry.ServiceLease, stop func(error)) {
	renewed := time.Now()
	for pause.For(ctx, renewInterval) == nil {
		begun := time.Now()
		try, cancel := context.WithTimeout(ctx, renewInterval)
		held, err := leases.RenewService(try, l, leaseTime)
		cancel()
		switch {
		case err == nil && held:
			renewed = begun
		//mutate:replace TestPausedClusterServiceStopsOnAllNodes err == nil || => err != nil &&
		case err == nil || time.Since(renewed) >= leaseTime-renewInterval:
			stop(errStopped)
			return
		}
	}
}

// explainRefusal returns the reason why this node did not get the lease.
func (r *Runner) explainRefusal(ctx context.Context, sv *service) error {
	s, err := r.config.Leases.ServiceState(ctx, sv.Name)
	switch {
	case err != nil:
		return err
	case s.Paused:
		return errPaused
	case s.Running:
		return fmt.Errorf("node %s runs the service now", s.Node)
	}
	return errNotDue
}
