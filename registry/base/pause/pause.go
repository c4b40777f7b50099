// Package pause delays a goroutine: for a fixed or a growing time, until the first of several answers, until a
// background service may continue, or until a transfer has its turn.
// All packages may import it.
package pause

import (
	"context"
	"io"
	"time"
)

// Every calls fn after each interval until ctx ends. stop also ends the calls, and waits for a running one.
func Every(ctx context.Context, interval time.Duration, fn func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		t := time.NewTicker(interval)
		defer t.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-t.C:
				fn(ctx)
			}
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// For returns nil after the duration, or the cause of the end of ctx if that comes first.
func For(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return context.Cause(ctx)
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Until returns nil when done is closed or delivers a value, or the cause of the end of ctx if that comes first.
func Until(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Wake lets the receiver of c continue. c has a buffer of one element, so several calls can cause one wake-up, but none
// is lost.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Limiter delays a background service, so that it keeps its limits. periodic.Limiter implements it.
type Limiter interface {
	// WaitBytes waits until n more bytes may be read or written.
	WaitBytes(ctx context.Context, n int64) error
	// WaitRequest waits until one more request may be sent to the database, a store or another node.
	WaitRequest(ctx context.Context) error
}

type limiterKey struct{}

// WithLimiter makes ForBytes and ForRequest wait for l.
func WithLimiter(ctx context.Context, l Limiter) context.Context {
	return context.WithValue(ctx, limiterKey{}, l)
}

// HasLimiter reports whether ForBytes may wait.
func HasLimiter(ctx context.Context) bool { return ctx.Value(limiterKey{}) != nil }

// ForBytes waits until the periodic service that works with ctx may read or write n more bytes, or returns the cause
// of the end of ctx. Other work does not wait. Don't hold a lock, a transaction or a buffer meanwhile.
func ForBytes(ctx context.Context, n int64) error {
	if l, ok := ctx.Value(limiterKey{}).(Limiter); ok {
		return l.WaitBytes(ctx, n)
	}
	return context.Cause(ctx)
}

// ForRequest is ForBytes for one request to the database, an image store or another node.
func ForRequest(ctx context.Context) error {
	if l, ok := ctx.Value(limiterKey{}).(Limiter); ok {
		return l.WaitRequest(ctx)
	}
	return context.Cause(ctx)
}

// NewWriter returns a writer that calls ForBytes before each Write to w.
func NewWriter(ctx context.Context, w io.Writer) io.Writer { return limitedWriter{ctx, w} }

type limitedWriter struct {
	ctx context.Context
	w   io.Writer
}

func (l limitedWriter) Write(b []byte) (int, error) {
	if err := ForBytes(l.ctx, int64(len(b))); err != nil {
		return 0, err
	}
	return l.w.Write(b)
}

// Outlive returns a context that ends some time after its parent, or with release.
func Outlive(parent context.Context, d time.Duration) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(parent))
	stop := context.AfterFunc(parent, func() {
		_ = For(ctx, d) // release ends the wait
		cancel()
	})
	return ctx, func() {
		stop()
		cancel()
	}
}
