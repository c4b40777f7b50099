package farstore

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/secret"
	"glimpse/registry/sqlstore/sqltest"
)

// twoWorkers lists the worker twice.
type twoWorkers struct{ oneWorker }

func (twoWorkers) StoreWorkers(context.Context, string) ([]registry.NodeRow, error) {
	return make([]registry.NodeRow, 2), nil
}

func TestReadGoesToNextWorker(t *testing.T) {
	const timeout = 30 * time.Second
	for name, c := range map[string]struct {
		sick          int32
		delay, within time.Duration
		fault, want   error
	}{
		"refuses":        {sick: 1, fault: backends.ErrUnavailable},
		"wrong key":      {sick: 1, fault: errors.New("access denied")},
		"silent":         {sick: 1, delay: timeout, within: readPatience, fault: backends.ErrUnavailable},
		"missing object": {sick: 1, fault: backends.ErrNotFound, want: backends.ErrNotFound},
		"down for all":   {sick: 2, delay: timeout, within: timeout + readPatience, fault: backends.ErrUnavailable, want: backends.ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var calls atomic.Int32
				s := newSites(t, nil, origin.Store{Backend: scriptedStore{stat: func(ctx context.Context, _ backends.Locator) (backends.Info, error) {
					if calls.Add(1) <= c.sick {
						return backends.Info{}, cmp.Or(pause.For(ctx, c.delay), c.fault)
					}
					return backends.Info{}, nil
				}}}, nil)
				s.store.(*Store).service.cfg.Registry = twoWorkers{}
				began := time.Now()
				_, err := s.store.Stat(t.Context(), anywhere)
				s.serving.Wait() // no worker keeps its call
				if !errors.Is(err, c.want) || errors.Is(err, errNoWorker) || time.Since(began) > c.within {
					t.Errorf("after %s: %v", time.Since(began), err)
				}
			})
		})
	}
}

// slowCheck fails after a minute.
type slowCheck struct{ Tasks }

func (slowCheck) CheckHere(context.Context, origin.Store) (CheckReport, error) {
	time.Sleep(time.Minute)
	return CheckReport{}, backends.ErrUnavailable
}

func TestOtherCallsStayWithTheirWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSites(t, nil, origin.Store{Backend: mem.New("far")}, nil)
		far := s.store.(*Store)
		far.service.cfg.Registry, s.worker.cfg.Tasks = twoWorkers{}, slowCheck{}
		if _, err := far.Check(t.Context()); !errors.Is(err, backends.ErrUnavailable) || len(s.conns) != 1 {
			t.Errorf("after %d calls: %v", len(s.conns), err)
		}
	})
}

type readOnlyDatabase struct{ Registry }

func (readOnlyDatabase) SaveLocator(context.Context, string, secret.Text) error {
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
