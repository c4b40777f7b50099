package backends_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/bench/testkit"
)

// proxiedStore refuses reads above a number of connections.
type proxiedStore struct {
	backends.Store
	connections     chan struct{}
	latency         time.Duration
	opens, closings atomic.Int64
}

func newProxiedStore(connections int) (*proxiedStore, backends.Store) {
	p := &proxiedStore{connections: make(chan struct{}, connections), latency: time.Second}
	return p, backends.WithFallback(p, backends.NewFallback(backends.DefaultTimeout, func() { p.closings.Add(1) }))
}

func (p *proxiedStore) Open(context.Context, backends.Locator, string, int64, int64) (io.ReadCloser, error) {
	p.opens.Add(1)
	select {
	case p.connections <- struct{}{}:
		time.Sleep(p.latency)
		<-p.connections
		return http.NoBody, nil
	default:
		time.Sleep(time.Millisecond)
		return nil, backends.ErrUnavailable
	}
}

func readAtOnce(ctx context.Context, s backends.Store, object string, count int) error {
	errs := make([]error, count)
	var all sync.WaitGroup
	for i := range errs {
		all.Go(func() {
			r, err := s.Open(ctx, backends.NewLocator(object), "", int64(i), 1)
			if errs[i] = err; err == nil {
				r.Close()
			}
		})
		time.Sleep(time.Microsecond)
	}
	all.Wait()
	return errors.Join(errs...)
}

func TestLimitOfConnectionsFailsNoRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, s := newProxiedStore(10)
		for _, narrowTime := range []time.Duration{time.Minute, 2 * time.Minute} {
			large, began := make(chan error), time.Now()
			go func() { large <- readAtOnce(t.Context(), s, "large", 48) }()
			time.Sleep(100 * time.Millisecond)
			if err := readAtOnce(t.Context(), s, "small", 1); err != nil || time.Since(began) > 3*time.Second {
				t.Errorf("the other read ends after %v: %v", time.Since(began), err)
			}
			testkit.Must(t, <-large)
			time.Sleep(narrowTime - time.Since(began))
			wasNarrow := backends.FallbackOf(s).IsNarrow()
			if time.Sleep(time.Second); !wasNarrow || backends.FallbackOf(s).IsNarrow() {
				t.Errorf("the store is not narrow for %v", narrowTime)
			}
		}
	})
}

func TestFallbackHidesNoOutage(t *testing.T) {
	for reads, want := range map[int]int64{4: 4, 20: 40} {
		synctest.Test(t, func(t *testing.T) {
			p, s := newProxiedStore(0)
			err := readAtOnce(t.Context(), s, "a", reads)
			if err == nil || p.opens.Load() != want || backends.FallbackOf(s).IsNarrow() != (reads > 4) {
				t.Errorf("%d reads need %d requests: %v", reads, p.opens.Load(), err)
			}
		})
	}
}

// Any user can propose a URL whose server fails.
func TestProposedLocationNarrowsNoStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, s := newProxiedStore(0)
		extra, cancel := context.WithCancel(t.Context())
		defer backends.FallbackOf(s).AddExtra(cancel)()
		err := readAtOnce(backends.WithProposedLocation(t.Context()), s, "a", 1)
		if err == nil || p.opens.Load() != 1 || extra.Err() != nil || backends.FallbackOf(s).IsNarrow() {
			t.Errorf("after %d requests with %v, the extra request has %v", p.opens.Load(), err, extra.Err())
		}
	})
}

func TestOnlyUnusualWaitIsStall(t *testing.T) {
	for usual, want := range map[time.Duration]bool{time.Second: true, 10 * time.Second: false} {
		synctest.Test(t, func(t *testing.T) {
			p, s := newProxiedStore(10)
			p.latency = usual
			testkit.Must(t, readAtOnce(t.Context(), s, "a", 1))
			p.latency = 10 * time.Second
			extra, cancel := context.WithCancel(t.Context())
			end := backends.FallbackOf(s).AddExtra(cancel)
			testkit.Must(t, readAtOnce(t.Context(), s, "a", 1))
			if end(); (extra.Err() != nil) != want || (p.closings.Load() > 0) != want {
				t.Errorf("usually %v: %d closings, the extra request has %v", usual, p.closings.Load(), extra.Err())
			}
			if time.Sleep(3 * time.Second); p.closings.Load() == 0 {
				t.Error("the surplus of connections stays open")
			}
		})
	}
}

type postponingStore struct{ backends.Store }

func (postponingStore) Stat(context.Context, backends.Locator) (backends.Info, error) {
	return backends.Info{}, backends.NewBusyError(20*time.Second, backends.ErrUnavailable)
}

func TestFallbackDelaysNoFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, began := backends.NewFallback(backends.DefaultTimeout, func() {}), time.Now()
		defer f.AddExtra(func() {})()
		_, err := backends.WithFallback(postponingStore{}, f).Stat(t.Context(), backends.Locator{})
		if err == nil || time.Since(began) > 0 || !f.IsNarrow() {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}

func TestRepeatedReadsPassLongStreamsInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, s := newProxiedStore(1)
		for range 4 {
			r, err := s.Open(t.Context(), backends.NewLocator("a"), "", 0, 1)
			testkit.Must(t, err)
			defer r.Close()
		}
		began := time.Now()
		err := readAtOnce(t.Context(), s, "a", 3)
		if took := time.Since(began); err != nil || took > 3*backends.DefaultTimeout || p.opens.Load() != 4+3+2 {
			t.Errorf("%d requests in %v: %v", p.opens.Load(), took, err)
		}
	})
}

func TestEachNarrowTimeIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, s := newProxiedStore(10)
		var log strings.Builder
		backends.FallbackOf(s).Log = slog.New(slog.NewTextHandler(&log, nil))
		for want, reads := range []int{10, 48, 48} {
			testkit.Must(t, readAtOnce(t.Context(), s, "a", reads))
			if time.Sleep(time.Hour); strings.Count(log.String(), "duration=1m0s") != want {
				t.Errorf("want %d lines: %s", want, &log)
			}
		}
	})
}
