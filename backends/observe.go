package backends

import (
	"context"
	"io"

	"glimpse/registry/base/meter"
)

// Observer receives the events of a store, also several at once. All fields may be nil.
type Observer struct {
	Opened func()                     // a read has begun
	Read   func(bytes int, p Purpose) // data has arrived
}

// Purpose is the reason for a read. It is a label in metrics.
type Purpose string

// Values of Purpose.
const (
	PurposeFetch Purpose = "fill"
	PurposeAudit Purpose = "audit"
)

type purposeKey struct{}

// WithPurpose sets the purpose of the reads under ctx. The default is PurposeFetch.
func WithPurpose(ctx context.Context, p Purpose) context.Context {
	return context.WithValue(ctx, purposeKey{}, p)
}

// PurposeOf returns the purpose of the reads under ctx.
func PurposeOf(ctx context.Context) Purpose {
	if p, ok := ctx.Value(purposeKey{}).(Purpose); ok {
		return p
	}
	return PurposeFetch
}

type skippedKey struct{}

// WithSkippedData shows the progress of a long Open: w gets the data before the offset, if the server can't omit it.
func WithSkippedData(ctx context.Context, w io.Writer) context.Context {
	return context.WithValue(ctx, skippedKey{}, w)
}

// SkippedData returns the writer of WithSkippedData, or io.Discard.
func SkippedData(ctx context.Context) io.Writer {
	if w, ok := ctx.Value(skippedKey{}).(io.Writer); ok {
		return w
	}
	return io.Discard
}

// Observe reports the reads from s to an observer.
func Observe(s Store, o Observer) Store { return observedStore{s, o} }

type observedStore struct {
	Store
	o Observer
}

func (s observedStore) Unwrap() Store { return s.Store }

func (s observedStore) Stat(ctx context.Context, at Locator) (Info, error) {
	defer meter.Begin(ctx, meter.Store).End()
	return s.Store.Stat(ctx, at)
}

func (s observedStore) Open(ctx context.Context, at Locator, validator string, off, n int64) (io.ReadCloser, error) {
	defer meter.Begin(ctx, meter.Store).End()
	r, err := s.Store.Open(ctx, at, validator, off, n)
	if err != nil {
		return nil, err
	}
	if s.o.Opened != nil {
		s.o.Opened()
	}
	if s.o.Read == nil {
		return r, nil
	}
	return countedReader{r, s.o.Read, PurposeOf(ctx), meter.Of(ctx)}, nil
}

type countedReader struct {
	io.ReadCloser
	count   func(int, Purpose)
	purpose Purpose
	meter   *meter.Meter
}

func (r countedReader) Read(p []byte) (int, error) {
	wait := r.meter.Begin(meter.Store)
	n, err := r.ReadCloser.Read(p)
	wait.End()
	if n > 0 {
		r.meter.AddBytes(meter.FromStore, int64(n))
		r.count(n, r.purpose)
	}
	return n, err
}
