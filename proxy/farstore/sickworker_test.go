package farstore

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/proxy/origin"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

// twoWorkers lists the worker twice.
type twoWorkers struct{ oneWorker }

func (twoWorkers) StoreWorkers(context.Context, string) ([]registry.NodeRow, error) {
	return make([]registry.NodeRow, 2), nil
}

func TestReadGoesToNextWorker(t *testing.T) {
	for first, want := range map[error]error{backends.ErrUnavailable: nil, backends.ErrNotFound: backends.ErrNotFound} {
		var calls atomic.Int32
		s := newSites(t, nil, origin.Store{Backend: scriptedStore{stat: func(context.Context, backends.Locator) (backends.Info, error) {
			if calls.Add(1) == 1 {
				return backends.Info{}, first
			}
			return backends.Info{}, nil
		}}}, nil)
		s.store.(*Store).service.cfg.Registry = twoWorkers{}
		if _, err := s.store.Stat(t.Context(), anywhere); !errors.Is(err, want) {
			t.Errorf("after %v: %v", first, err)
		}
	}
}

type readOnlyDatabase struct{ Registry }

func (readOnlyDatabase) SaveLocator(context.Context, string, image.Secret) error {
	return &registry.DatabaseOutage{Err: errors.New("read-only"), ReadOnly: true}
}

func TestWorkerWithReadOnlyDatabaseDeclines(t *testing.T) {
	s := newSites(t, sqltest.New(t, 0), origin.Store{Backend: mem.New("far")}, nil)
	s.worker.cfg.Registry = readOnlyDatabase{s.db}
	up := s.beginUpload("far", "caller")
	if _, err := s.store.Create(t.Context(), up.ImageID+"-"+up.Token, 1); !errors.Is(err, errNoWorker) {
		t.Error(err)
	}
}
