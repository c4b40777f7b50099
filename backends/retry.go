package backends

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"glimpse/registry/base/pause"

	"github.com/cenkalti/backoff/v5"
)

// Retries configures the retries of calls that end with ErrUnavailable.
type Retries struct {
	Max     int           // number of retries; 0: none
	Initial time.Duration // delay before the first retry; 0: 100 ms; it grows each time
	Within  time.Duration // time after the first attempt in which a retry may begin; 0: 1 min
	MaxWait time.Duration // longest delay that a server can request; 0: 30 s
	// Patience is the time for which a call is repeated after ErrSlowDown, without counting for Max; 0: DefaultTimeout.
	Patience time.Duration
}

// Retry repeats Open, Stat and Delete if the store is unavailable. An interrupted read
// resumes at the same byte, and has no limit of retries while it makes progress. To resume,
// a read needs a validator: without it, the rest could belong to another version.
//
// Create and the calls of a Writer are not repeated, because a failed Commit may have
// succeeded on the server. Calls that a circuit breaker refuses are not repeated either.
func Retry(s Store, r Retries) Store { return retryingStore{s, r.withDefaults()} }

// withDefaults fills in the default delays. MaxWait is short, because clients wait for the result.
func (r Retries) withDefaults() Retries {
	return Retries{
		Max: r.Max, Initial: cmp.Or(r.Initial, 100*time.Millisecond), Patience: cmp.Or(r.Patience, DefaultTimeout),
		Within: cmp.Or(r.Within, time.Minute), MaxWait: cmp.Or(r.MaxWait, 30*time.Second),
	}
}

type retryingStore struct {
	Store
	retries Retries
}

func (s retryingStore) Unwrap() Store { return s.Store }

// WithoutRetries returns s without the repetitions of Retry, for callers that can read another copy instead. All other
// decorators still apply. The wish travels in the context of each call, so no decorator needs code for it.
func WithoutRetries(s Store) Store { return onceStore{s} }

type onceKey struct{}

// SkipsRetries reports whether a call comes through WithoutRetries.
func SkipsRetries(ctx context.Context) bool { return ctx.Value(onceKey{}) != nil }

func skipRetries(ctx context.Context) context.Context { return context.WithValue(ctx, onceKey{}, true) }

type onceStore struct{ Store }

func (s onceStore) Unwrap() Store { return s.Store }

func (s onceStore) Open(ctx context.Context, at Locator, validator string, off, n int64) (io.ReadCloser, error) {
	return s.Store.Open(skipRetries(ctx), at, validator, off, n)
}

func (s onceStore) Stat(ctx context.Context, at Locator) (Info, error) {
	return s.Store.Stat(skipRetries(ctx), at)
}

func (s onceStore) Create(ctx context.Context, key string, size int64) (Writer, error) {
	return s.Store.Create(skipRetries(ctx), key, size)
}

func (s onceStore) Delete(ctx context.Context, at Locator) error {
	return s.Store.Delete(skipRetries(ctx), at)
}

// serverBackOff returns the delay before each retry.
type serverBackOff struct {
	*backoff.ExponentialBackOff
	ctx       context.Context
	requested time.Duration // delay that the last response requested
}

// NextBackOff adds a random delay to the requested one, so that callers don't retry together, unless ctx ends before.
func (p *serverBackOff) NextBackOff() time.Duration {
	d := p.ExponentialBackOff.NextBackOff() + p.requested
	if end, ok := p.ctx.Deadline(); ok && time.Until(end) <= d {
		return backoff.Stop
	}
	return d
}

// Call repeats fn while it returns ErrUnavailable, after the delay that the server requests, if not over
// MaxWait.
func (r Retries) Call[T any](ctx context.Context, fn func() (T, error)) (T, error) {
	r = r.withDefaults()
	p := &serverBackOff{ExponentialBackOff: backoff.NewExponentialBackOff(), ctx: ctx}
	p.InitialInterval = r.Initial
	var slow slowDown
	return backoff.Retry(ctx, func() (T, error) {
		v, err := fn()
		for ; errors.Is(err, ErrSlowDown); v, err = fn() {
			if !slow.wait(ctx, err, r.Patience) {
				return v, backoff.Permanent(err)
			}
		}
		p.requested = RetryDelay(err)
		if err != nil && (!errors.Is(err, ErrUnavailable) || errors.Is(err, ErrCircuitOpen) || p.requested > r.MaxWait) {
			return v, backoff.Permanent(err)
		}
		return v, err
	}, backoff.WithBackOff(p), backoff.WithMaxTries(uint(max(r.Max, 0))+1), backoff.WithMaxElapsedTime(r.Within))
}

func (s retryingStore) Stat(ctx context.Context, at Locator) (Info, error) {
	if SkipsRetries(ctx) {
		return s.Store.Stat(ctx, at)
	}
	return s.retries.Call(ctx, func() (Info, error) { return s.Store.Stat(ctx, at) })
}

func (s retryingStore) Delete(ctx context.Context, at Locator) error {
	if SkipsRetries(ctx) {
		return s.Store.Delete(ctx, at)
	}
	remove := repeatableDelete(ctx, s.Store, at)
	_, err := s.retries.Call(ctx, func() (struct{}, error) { return struct{}{}, remove() })
	return err
}

func repeatableDelete(ctx context.Context, s Store, at Locator) func() error {
	first := true
	return func() error {
		err := s.Delete(ctx, at)
		if !first && errors.Is(err, ErrNotFound) {
			err = nil // an earlier attempt has removed the object, but its response was lost
		}
		first = false
		return err
	}
}

func (s retryingStore) Open(ctx context.Context, at Locator, validator string, off, n int64) (io.ReadCloser, error) {
	if SkipsRetries(ctx) {
		return s.Store.Open(ctx, at, validator, off, n)
	}
	open := func(off, n int64) (io.ReadCloser, error) {
		return s.retries.Call(ctx, func() (io.ReadCloser, error) { return s.Store.Open(ctx, at, validator, off, n) })
	}
	r, err := open(off, n)
	if err != nil || validator == "" || !s.Caps().Ranged {
		return r, err
	}
	return &resumingReader{ReadCloser: r, ctx: ctx, open: open, off: off, remaining: n, retries: s.retries, triesLeft: s.retries.Max}, nil
}

// minProgress is the number of bytes after which a broken connection is replaced at once.
const minProgress = 64 << 10

// resumingReader survives broken connections. Only failures in a row without data count as retries, because some
// servers and proxies close each connection after a megabyte or a minute.
type resumingReader struct {
	io.ReadCloser
	ctx            context.Context
	open           func(off, n int64) (io.ReadCloser, error)
	off, remaining int64 // of the next byte; remaining is -1 for a read to the end
	retries        Retries
	triesLeft      int // that are left
	received       int // bytes from the current connection
	slow           slowDown
}

func (r *resumingReader) Read(p []byte) (int, error) {
	n, err := r.ReadCloser.Read(p)
	r.off += int64(n)
	r.received += n
	if r.remaining >= 0 {
		r.remaining -= int64(n)
	}
	if err == nil || errors.Is(err, ErrCircuitOpen) || !errors.Is(err, ErrUnavailable) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return n, err
	}
	if r.received > 0 {
		r.triesLeft, r.slow = r.retries.Max, slowDown{}
	}
	if !r.waitBeforeReopen(err) {
		return n, err
	}
	next, oerr := r.open(r.off, r.remaining)
	if errors.Is(oerr, ErrSlowDown) {
		err = oerr
	}
	if oerr != nil {
		return n, err
	}
	r.ReadCloser.Close()
	r.ReadCloser, r.received = next, 0
	return n, nil
}

// waitBeforeReopen delays requests to a server that sends little per connection. false: the read ends with err.
func (r *resumingReader) waitBeforeReopen(err error) bool {
	if errors.Is(err, ErrSlowDown) { // a driver can send further requests during a read
		return r.slow.wait(r.ctx, err, r.retries.Patience)
	}
	if r.triesLeft--; r.triesLeft < 0 {
		return false
	}
	if r.received == 0 || r.received >= minProgress {
		return r.ctx.Err() == nil
	}
	return pause.For(r.ctx, r.retries.Initial) == nil
}

// NewBusyError returns an ErrUnavailable with the time after which a retry is accepted, as in Retry-After.
func NewBusyError(after time.Duration, err error) error { return &busyError{after, err} }

// RetryDelay returns the requested delay of the first busy error in the chain of err, or 0.
func RetryDelay(err error) time.Duration {
	if b, ok := errors.AsType[*busyError](err); ok {
		return b.after
	}
	return 0
}

type busyError struct {
	after time.Duration
	err   error
}

func (b *busyError) Error() string   { return b.err.Error() }
func (b *busyError) Unwrap() []error { return []error{ErrUnavailable, b.err} }
