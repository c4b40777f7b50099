package storage

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/bench/testkit"
)

// awayStore has a server that answers only if up is set.
type awayStore struct {
	backends.Store
	up atomic.Bool
}

func (s *awayStore) Stat(context.Context, backends.Locator) (backends.Info, error) {
	if s.up.Load() {
		return backends.Info{}, nil
	}
	return backends.Info{}, backends.ErrUnavailable
}

func TestOutageOfStoreEndsWithoutClients(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		var open atomic.Int64
		server := &awayStore{}
		s := &probedStore{failed: new(atomic.Pointer[backends.Locator]), Store: backends.WithBreaker(server, backends.BreakerConfig{
			MaxFailures: 1, OnUnavailable: func(change int) { open.Add(int64(change)) },
		})}
		go s.probe(t.Context(), func() bool { return open.Load() > 0 })
		_, _ = s.Stat(t.Context(), backends.NewLocator("s3://host/bucket/a"))
		for _, want := range []int64{1, 0} {
			time.Sleep(time.Minute)
			if open.Load() != want {
				t.Errorf("%d servers are unavailable, want %d", open.Load(), want)
			}
			server.up.Store(true)
		}
	})
}
