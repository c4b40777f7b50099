package backends

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

// basicReads is the basic width for the reads of one object: the requests of one download without a scout.
const basicReads = 4

// FallbackOwner is a store that has a Fallback.
type FallbackOwner interface {
	Fallback() *Fallback
}

var _ FallbackOwner = (*fallbackStore)(nil)

// FallbackOf returns the Fallback of a store, or nil.
func FallbackOf(s Store) *Fallback {
	if d, ok := As[FallbackOwner](s); ok {
		return d.Fallback()
	}
	return nil
}

// WithFallback applies f, which may be nil, to Open, Stat and Delete. The driver applies f to its uploads.
func WithFallback(s Store, f *Fallback) Store {
	if f == nil {
		return s
	}
	return &fallbackStore{Store: s, f: f}
}

type fallbackStore struct {
	Store
	f       *Fallback
	latency atomic.Int64 // of the last answer
}

func (s *fallbackStore) Unwrap() Store       { return s.Store }
func (s *fallbackStore) Fallback() *Fallback { return s.f }

func (s *fallbackStore) read(ctx context.Context, c Call, fn func() error) (end func(error), err error) {
	c.isRead, c.usual = true, time.Duration(max(s.latency.Load(), 1))
	return s.f.start(ctx, &c, func() error {
		began := time.Now()
		err := fn()
		if err == nil {
			s.latency.Store(int64(time.Since(began)))
		}
		return err
	})
}

func (s *fallbackStore) Stat(ctx context.Context, at Locator) (info Info, err error) {
	end, err := s.read(ctx, Call{}, func() (err error) { info, err = s.Store.Stat(ctx, at); return err })
	if err == nil {
		end(nil)
	}
	return info, err
}

func (s *fallbackStore) Delete(ctx context.Context, at Locator) error {
	return s.f.Do(ctx, Call{isRead: true}, repeatableDelete(ctx, s.Store, at))
}

func (s *fallbackStore) Open(ctx context.Context, at Locator, validator string, off, n int64) (io.ReadCloser, error) {
	var r io.ReadCloser
	end, err := s.read(ctx, Call{transfer: at, width: basicReads, offset: off}, func() (err error) {
		r, err = s.Store.Open(ctx, at, validator, off, n)
		return err
	})
	if err != nil {
		return nil, err
	}
	return &fallbackReader{ReadCloser: r, end: end}, nil
}

// fallbackReader ends its call at the first error, because the caller may open the rest before Close.
type fallbackReader struct {
	io.ReadCloser
	end  func(error)
	once sync.Once
}

func (r *fallbackReader) Read(p []byte) (int, error) {
	n, err := r.ReadCloser.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		r.once.Do(func() { r.end(err) })
	}
	return n, err
}

func (r *fallbackReader) Close() error {
	defer r.once.Do(func() { r.end(nil) })
	return r.ReadCloser.Close()
}
