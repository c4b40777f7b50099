package notifications

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/periodic"
)

const (
	batchSize  = 100
	batchBytes = 4 << 20
	// claimTime is the time for which a node has a target. Another node takes over after it if the node fails.
	claimTime = 30 * time.Second
	// claimMargin covers delays between the clocks of node and database.
	claimMargin = 5 * time.Second
	// minDelay and maxDelay are the times between two attempts to reach a target.
	minDelay = time.Second
	maxDelay = 30 * time.Second

	maxRefused = 1000
	lateTime   = time.Minute
)

// Target receives events, such as a message broker.
type Target interface {
	Name() string
	// Deliver sends events in their order. It returns how many the target has accepted, beginning with the first.
	// skipped of them will never be accepted.
	Deliver(ctx context.Context, events []registry.Event) (done, skipped int, err error)
	Close()
}

// Relay delivers stored events to a target. One goroutine uses it.
type Relay struct {
	Events registry.Events
	Target Target
	Node   string
	Most   int64 // maximum number of stored events
	Poll   time.Duration
	Log    *slog.Logger
	// Observe reports the results. It may be nil.
	Observe func(target string, queued, delivered, dropped int64)

	claimed    time.Time // end of the claim by the clock of this node; zero: none
	queued     int64
	wait       time.Duration // until the next run
	retryDelay time.Duration // wait after the next error

	// refused has the subjects whose first event the target has refused. Each pass tries one of them again.
	refused   []string
	failure   error // of the last delivery
	failedRow int64 // of the event that has met failure
	isLate    atomic.Bool
}

// IsLate reports whether the events that this node sends now have waited too long. Any goroutine may call it.
func (d *Relay) IsLate() bool { return d.isLate.Load() }

// Register adds the delivery of events to r. run delivers them until ctx ends.
func (d *Relay) Register(ctx context.Context, r *periodic.Runner) (run func()) {
	if d.Observe == nil {
		d.Observe = func(string, int64, int64, int64) {}
	}
	d.retryDelay = minDelay
	repeat := r.Register(ctx, periodic.Service{Name: d.Target.Name() + "-events", Interval: d.Poll, Pass: d.deliverAll, Delay: func() time.Duration { return d.wait }})
	return func() {
		repeat()
		d.release(ctx)
		d.Target.Close()
	}
}

// deliverAll delivers the waiting events.
func (d *Relay) deliverAll(ctx context.Context) (r registry.Report, err error) {
	defer d.isLate.Store(false)
	// A pass goes on after one repeated refusal. So a target that refuses all events still gets its pauses.
	isRetry, end := len(d.refused) > 0, time.Now().Add(maxDelay)
	if isRetry {
		d.refused = d.refused[1:]
	}
	var refusal error
	for done, more := 0, true; more && err == nil && ctx.Err() == nil && (!isRetry || time.Now().Before(end)); {
		if done, more, err = d.deliver(ctx); err == nil && done > 0 {
			d.retryDelay = minDelay
		}
		r.Seen += done
		r.Done += done
		//mutate:replace TestTargetThatRefusesAllEventsGetsPauses && refusal == nil => && len(d.refused) < 100
		if isRetry && refusal == nil && mayConcernOneEvent(err) {
			refusal, err = err, nil
		}
	}
	switch err = cmp.Or(err, refusal); {
	case err != nil || ctx.Err() != nil:
		d.release(ctx) // another node may reach the target
		d.wait, d.retryDelay = d.retryDelay, pause.Double(d.retryDelay, minDelay, maxDelay)
		r.Kept = int(max(d.queued, 0))
	case d.claimed.IsZero(): // another node delivers
		d.wait, err = claimTime/3, d.lastingFailure(ctx)
	default:
		d.wait = d.Poll
	}
	if err != nil {
		err = fmt.Errorf("events can't be delivered: they wait in the database: %w", err)
	}
	return r, err
}

// lastingFailure returns the last failure until its event has left the queue. Another node's attempt is no success yet.
func (d *Relay) lastingFailure(ctx context.Context) error {
	if d.failure != nil {
		oldest, err := d.Events.NextEvents(ctx, d.Target.Name(), 1, batchBytes)
		if err == nil && (len(oldest) == 0 || oldest[0].Row > d.failedRow) {
			d.failure = nil
		}
	}
	return d.failure
}

func (d *Relay) release(ctx context.Context) {
	if d.claimed.IsZero() {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), claimMargin)
	defer cancel()
	_, _ = d.Events.ClaimTarget(ctx, d.Target.Name(), d.Node, 0) // without an answer, the claim expires
	d.claimed = time.Time{}
}

// deliver delivers one batch if this node has or gets the claim.
func (d *Relay) deliver(ctx context.Context) (done int, more bool, err error) {
	if time.Until(d.claimed) < claimTime/2 {
		begin := time.Now()
		ok, err := d.Events.ClaimTarget(ctx, d.Target.Name(), d.Node, claimTime)
		if err != nil || !ok {
			d.claimed = time.Time{}
			return 0, false, err
		}
		d.claimed = begin.Add(claimTime - claimMargin)
		if err := d.trim(ctx); err != nil {
			return 0, false, err
		}
	}
	ctx, cancel := context.WithDeadline(ctx, d.claimed)
	defer cancel()
	if err := pause.ForRequest(ctx); err != nil {
		return 0, false, err
	}
	events, err := d.Events.NextEvents(ctx, d.Target.Name(), batchSize, batchBytes, d.refused...)
	for err == nil && len(events) == 0 && len(d.refused) > 0 {
		d.refused = d.refused[1:]
		events, err = d.Events.NextEvents(ctx, d.Target.Name(), batchSize, batchBytes, d.refused...)
	}
	if err != nil || len(events) == 0 {
		return 0, false, err
	}
	d.isLate.Store(time.Since(events[0].Time) > lateTime)
	done, skipped, err := d.Target.Deliver(ctx, events)
	if err != nil && done < len(events) {
		d.failure, d.failedRow = err, events[done].Row
		//mutate:false TestRefusedEventDelaysOnlyItsImage
		if mayConcernOneEvent(err) && len(d.refused) < maxRefused {
			d.refused = append(d.refused, events[done].Subject)
		}
	}
	if skipped > 0 {
		d.Log.WarnContext(ctx, "the target refuses some events, and they are dropped", "events", skipped)
	}
	d.queued -= int64(done)
	d.Observe(d.Target.Name(), max(d.queued, 0), int64(done-skipped), int64(skipped))
	// The removal must not fail because the client of the target took all the time.
	after, stop := context.WithTimeout(context.WithoutCancel(ctx), claimMargin)
	defer stop()
	err = cmp.Or(err, d.Events.RemoveEvents(after, d.Target.Name(), events[:done]))
	return done, true, err
}

func (d *Relay) trim(ctx context.Context) error {
	queued, dropped, err := d.Events.TrimEvents(ctx, d.Target.Name(), d.Most)
	if err != nil {
		return err
	}
	if dropped > 0 {
		d.Log.ErrorContext(ctx, "too many events wait for the target: the oldest are dropped", "events", dropped)
	}
	d.queued = queued
	d.Observe(d.Target.Name(), queued, 0, dropped)
	return nil
}
