package node

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/backends"
	"glimpse/proxy/origin"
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
func (n *Node) withProbe(id string, store backends.Store) backends.Store {
	s := &probedStore{store, new(atomic.Pointer[backends.Locator])}
	n.background = append(n.background, func(ctx context.Context) { s.probe(ctx, func() bool { return n.outages.has(id) }) })
	return s
}

// storeOutages counts the unavailable servers and folders of each store.
type storeOutages struct {
	counts sync.Map       // *atomic.Int64 by id
	reads  *origin.Source // nil on a node without stores
}

func (o *storeOutages) readFaults() []origin.Fault {
	if o.reads == nil {
		return nil
	}
	return o.reads.Faults()
}

func (o *storeOutages) count(id string) *atomic.Int64 {
	count, _ := o.counts.LoadOrStore(id, new(atomic.Int64))
	return count.(*atomic.Int64)
}

func (o *storeOutages) has(id string) bool { return o.count(id).Load() > 0 }

// countUnavailable returns a function that counts unavailable servers and folders.
func (n *Node) countUnavailable(id string) func(change int) {
	gauge := n.metrics.unavailable.WithLabelValues(id)
	return func(change int) {
		n.outages.count(id).Add(int64(change))
		gauge.Add(float64(change))
	}
}

// reportUnavailable returns a function that counts and logs unavailable servers.
func (n *Node) reportUnavailable(id string) func(change int) {
	count := n.countUnavailable(id)
	return func(change int) {
		count(change)
		if change > 0 {
			n.log.Error("a server of the store is skipped for a while after repeated errors", "store", id)
			return
		}
		n.log.Info("a server of the store works again", "store", id)
	}
}
