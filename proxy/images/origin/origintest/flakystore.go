// Package origintest provides images and a store that fails on demand, for the tests of several packages.
package origintest

import (
	"context"
	"io"
	"sync"

	"glimpse/backends"
	"glimpse/backends/mem"
)

// FlakyStore is a store in memory that fails on demand and counts its reads. Tests set the errors between requests.
type FlakyStore struct {
	*mem.Store
	OpenErr      error
	OpenFailures int // calls of Open that fail with OpenErr; 0: all
	StatErr      error
	DeleteErr    error
	ReadErr      error // ends each read after ReadLimit bytes
	ReadLimit    int64
	CorruptAt    int64 // the offset of a byte that reads return wrong; 0: none

	mu        sync.Mutex // of the counters
	Faults    int        // calls that failed
	Opens     int
	Stats     int
	BytesRead int64
	Offsets   []int64 // of the reads
}

// Open counts the call and fails if the test wants it.
func (s *FlakyStore) Open(ctx context.Context, at backends.Locator, validator string, off, n int64) (io.ReadCloser, error) {
	if backends.IsProbe(ctx) { // probes run in the background, so they would change the counts by chance
		return s.Store.Open(ctx, at, validator, off, n)
	}
	s.mu.Lock()
	s.Opens++
	s.Offsets = append(s.Offsets, off)
	fails := s.OpenErr != nil && (s.OpenFailures == 0 || s.Opens <= s.OpenFailures)
	if fails {
		s.Faults++
	}
	s.mu.Unlock()
	if fails {
		return nil, s.OpenErr
	}
	r, err := s.Store.Open(ctx, at, validator, off, n)
	if err != nil {
		return nil, err
	}
	return &flakyReader{ReadCloser: r, s: s, off: off}, nil
}

// Stat counts the call and fails if the test wants it.
func (s *FlakyStore) Stat(ctx context.Context, at backends.Locator) (backends.Info, error) {
	s.mu.Lock()
	s.Stats++
	if s.StatErr != nil {
		s.Faults++
	}
	s.mu.Unlock()
	if s.StatErr != nil {
		return backends.Info{}, s.StatErr
	}
	return s.Store.Stat(ctx, at)
}

// Delete fails if the test wants it.
func (s *FlakyStore) Delete(ctx context.Context, at backends.Locator) error {
	if s.DeleteErr != nil {
		s.Faults++
		return s.DeleteErr
	}
	return s.Store.Delete(ctx, at)
}

type flakyReader struct {
	io.ReadCloser
	s   *FlakyStore
	off int64
	got int64
}

func (r *flakyReader) Read(p []byte) (int, error) {
	if r.s.ReadErr != nil {
		if r.got >= r.s.ReadLimit {
			r.s.Faults++
			return 0, r.s.ReadErr
		}
		p = p[:min(int64(len(p)), r.s.ReadLimit-r.got)]
	}
	n, err := r.ReadCloser.Read(p)
	if i := r.s.CorruptAt - r.off - r.got; r.s.CorruptAt > 0 && i >= 0 && i < int64(n) {
		r.s.Faults++
		p[i]++
	}
	r.got += int64(n)
	r.s.BytesRead += int64(n)
	return n, err
}
