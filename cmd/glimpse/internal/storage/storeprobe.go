package storage

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/backends"
	"glimpse/registry/pause"
)

const (
	storeProbeInterval = 10 * time.Second
	storeProbeTimeout  = 30 * time.Second
)

// probedStore remembers the last location whose server did not answer. Only a successful request ends the outage of a store,
// and a node whose clients read from the cache may send none for days.
type probedStore struct {
	backends.Store
	failed *atomic.Pointer[backends.Locator]
}

func (s *probedStore) Unwrap() backends.Store { return s.Store }

// WithoutRetries lets a reader turn to another copy at once.
func (s *probedStore) WithoutRetries() backends.Store {
	return &probedStore{backends.WithoutRetries(s.Store), s.failed}
}

func (s *probedStore) note(ctx context.Context, at backends.Locator, err error) {
	if errors.Is(err, backends.ErrUnavailable) && !backends.IsProposedLocation(ctx) {
		s.failed.Store(&at)
	}
}

func (s *probedStore) Open(ctx context.Context, at backends.Locator, validator string, off, n int64) (io.ReadCloser, error) {
	r, err := s.Store.Open(ctx, at, validator, off, n)
	s.note(ctx, at, err)
	return r, err
}

func (s *probedStore) Stat(ctx context.Context, at backends.Locator) (backends.Info, error) {
	info, err := s.Store.Stat(ctx, at)
	s.note(ctx, at, err)
	return info, err
}

func (s *probedStore) Delete(ctx context.Context, at backends.Locator) error {
	err := s.Store.Delete(ctx, at)
	s.note(ctx, at, err)
	return err
}

// probe asks for the last failed location until its server answers, as long as the store counts as unavailable.
func (s *probedStore) probe(ctx context.Context, isUnavailable func() bool) {
	for pause.For(ctx, storeProbeInterval) == nil {
		at := s.failed.Load()
		if at == nil || !isUnavailable() {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, storeProbeTimeout)
		if _, err := s.Store.Stat(limited, *at); !errors.Is(err, backends.ErrUnavailable) && limited.Err() == nil {
			s.failed.CompareAndSwap(at, nil)
		}
		cancel()
	}
}

// withProbe returns a store whose outage ends without requests of clients.
func (s *Stores) withProbe(id string, store backends.Store) backends.Store {
	p := &probedStore{store, new(atomic.Pointer[backends.Locator])}
	s.Background(func(ctx context.Context) { p.probe(ctx, func() bool { return s.outages.has(id) }) })
	return p
}

// storeOutages counts the unavailable servers and folders of each store.
type storeOutages struct {
	counts sync.Map // *atomic.Int64 by id
}

func (o *storeOutages) count(id string) *atomic.Int64 {
	count, _ := o.counts.LoadOrStore(id, new(atomic.Int64))
	return count.(*atomic.Int64)
}

func (o *storeOutages) has(id string) bool { return o.count(id).Load() > 0 }

// countUnavailable returns a function that counts unavailable servers and folders.
func (s *Stores) countUnavailable(id string) func(change int) {
	observe := s.ObserveOutages(id)
	return func(change int) {
		s.outages.count(id).Add(int64(change))
		observe(float64(change))
	}
}

// reportUnavailable returns a function that counts and logs unavailable servers.
func (s *Stores) reportUnavailable(id string) func(change int) {
	count := s.countUnavailable(id)
	return func(change int) {
		count(change)
		if change > 0 {
			s.Log.Error("a server of the store is skipped for a while after repeated errors", "store", id)
			return
		}
		s.Log.Info("a server of the store works again", "store", id)
	}
}
