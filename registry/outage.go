package registry

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// DatabaseOutage is in an Unavailable error if the database does not answer. The operation may have succeeded.
type DatabaseOutage struct {
	Err      error
	ReadOnly bool // the server answers, and has refused a write
}

func (o *DatabaseOutage) Error() string { return o.Err.Error() }
func (o *DatabaseOutage) Unwrap() error { return o.Err }

// IsReadOnly reports whether a write has failed because the database server is read-only.
func IsReadOnly(err error) bool {
	outage, ok := errors.AsType[*DatabaseOutage](err)
	return ok && outage.ReadOnly
}

// maxOutagePause is the longest time between two calls of fn in OutlastOutage.
const maxOutagePause = time.Second

// OutlastOutage repeats fn until the database answers or ctx ends. It returns the last result. A deadline of ctx
// that ends a call counts as an outage too, so that a caller with more time can continue to wait.
func OutlastOutage(ctx context.Context, fn func() error) error {
	backoff := pause.Backoff{First: 10 * time.Millisecond, Max: maxOutagePause}
	for {
		err := fn()
		_, isOutage := errors.AsType[*DatabaseOutage](err)
		if !isOutage && errors.Is(err, context.DeadlineExceeded) && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return image.Wrap(image.Unavailable, &DatabaseOutage{Err: err}, "The image registry did not answer in time.")
		}
		if !isOutage || backoff.Wait(ctx) != nil {
			return err
		}
	}
}

type staleKey struct{}

// WithStaleCallback makes Get call fn with the age of a record that is outdated, because the database does not
// answer.
func WithStaleCallback(ctx context.Context, fn func(age time.Duration)) context.Context {
	return context.WithValue(ctx, staleKey{}, fn)
}

func callStaleCallback(ctx context.Context, age time.Duration) {
	if fn, ok := ctx.Value(staleKey{}).(func(time.Duration)); ok {
		fn(age)
	}
}

// outageSettled is the time without outdated records after which an outage is over. So one that comes and goes counts
// once.
const outageSettled = 5 * time.Second

// outageLog writes a line at the first outdated record, and one when the database answers again.
type outageLog struct {
	log   *slog.Logger
	grace time.Duration

	mu          sync.Mutex
	since, last time.Time   // first and last outdated answer
	answers     int         // 0: no outage
	check       *time.Timer // runs end when the outage may have settled; nil: none is set
}

// noteOutdated notes an answer with an outdated record.
func (o *outageLog) noteOutdated(cause error) {
	now := time.Now()
	o.mu.Lock()
	begins := o.answers == 0
	if begins {
		o.since = now
	}
	o.last = now
	o.answers++
	o.mu.Unlock()
	if begins {
		o.log.Warn("serving image records that may be out of date, because the database does not answer",
			"for_at_most", o.grace, "error", cause)
	}
}

// noteCurrent notes that the database has answered.
func (o *outageLog) noteCurrent() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.answers > 0 && o.check == nil {
		o.check = time.AfterFunc(outageSettled-time.Since(o.last), o.end)
	}
}

// end ends the outage unless there was an outdated answer in the meantime.
func (o *outageLog) end() {
	o.mu.Lock()
	answers, duration := o.answers, o.last.Sub(o.since)
	over := o.check != nil && time.Since(o.last) >= outageSettled
	o.check = nil
	if over {
		o.answers = 0
	}
	o.mu.Unlock()
	if over {
		o.log.Info("image records are up to date again", "outdated_answers", answers, "duration", duration)
	}
}

// close stops the timer.
func (o *outageLog) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.check != nil {
		o.check.Stop()
		o.check = nil
	}
}
