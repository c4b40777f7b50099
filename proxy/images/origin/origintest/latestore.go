package origintest

import (
	"context"
	"io"
	"sync"
	"time"

	"glimpse/backends"
	"glimpse/registry/base/pause"
)

// LateStore answers each read after a second, and counts the reads that wait. It is for tests in virtual time.
type LateStore struct {
	backends.Store

	mu            sync.Mutex
	running, most int
}

// Unwrap implements backends.Decorator.
func (s *LateStore) Unwrap() backends.Store { return s.Store }

// Open waits, and then opens the object.
func (s *LateStore) Open(ctx context.Context, at backends.Locator, v string, off, n int64) (io.ReadCloser, error) {
	s.addRunning(1)
	defer s.addRunning(-1)
	if err := pause.For(ctx, time.Second); err != nil {
		return nil, err
	}
	return s.Store.Open(ctx, at, v, off, n)
}

func (s *LateStore) addRunning(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running += n
	s.most = max(s.most, s.running)
}

// TakeMost returns the largest number of reads that have waited at the same time since the last call.
func (s *LateStore) TakeMost() (most int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	most, s.most = s.most, 0
	return most
}
