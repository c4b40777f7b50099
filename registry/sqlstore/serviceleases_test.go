package sqlstore

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/dbtest"
)

var serviceLeaseTests = testGroup{
	"a service runs on one node when it is due": func(t *testing.T, r testRegistry) {
		if s, err := r.ServiceState(t.Context(), "s"); err != nil || s != (registry.ServiceState{}) {
			t.Errorf("a service that has never run: %+v %v", s, err)
		}
		l := claimService(t, r, "s", "n1", time.Hour, false)
		checkNoClaim(t, r, "s", true)
		if s, err := r.ServiceState(t.Context(), "s"); err != nil || !s.Running || s.Node != "n1" || !s.LastRun.IsZero() {
			t.Errorf("a running service: %+v %v", s, err)
		}
		result := registry.ServiceResult{Took: 3 * time.Second, Report: registry.Report{Seen: 3, Done: 2, Kept: 1}, Error: "a\x00b\xff😀" + strings.Repeat("ä", 2000)}
		testkit.Must(t, r.FinishService(t.Context(), l, result, time.Hour))
		s, err := r.ServiceState(t.Context(), "s")
		if err != nil || s.Running || s.Took != result.Took || s.Report != result.Report || !strings.HasPrefix(s.Error, "a?b??ä") {
			t.Errorf("after a run: %+v %v", s, err)
		}
		if next, last := time.Until(s.NextRun), time.Since(s.LastRun); next < 50*time.Minute || next > time.Hour || last < 0 || last > 10*time.Minute {
			t.Errorf("the next run is in %s, the last one was %s ago", next, last)
		}
		checkNoClaim(t, r, "s", false) // not due
		if next := claimService(t, r, "s", "n2", time.Hour, true); next.Fence <= l.Fence {
			t.Errorf("fence %d after %d", next.Fence, l.Fence)
		}
		testkit.Must(t, r.FinishService(t.Context(), l, registry.ServiceResult{}, 0)) // n1 finishes again, late
		checkNoClaim(t, r, "s", true)
	},
	"a paused service gets no lease and loses its own": func(t *testing.T, r testRegistry) {
		l := claimService(t, r, "p", "n1", time.Hour, false)
		if ok, err := r.RenewService(t.Context(), l, time.Hour); err != nil || !ok {
			t.Error(ok, err)
		}
		testkit.Must(t, r.PauseService(t.Context(), "p", true))
		if ok, err := r.RenewService(t.Context(), l, time.Hour); err != nil || ok {
			t.Errorf("the lease of a paused service is renewed: %v", err)
		}
		testkit.Must(t, r.FinishService(t.Context(), l, registry.ServiceResult{}, 0))
		if s, err := r.ServiceState(t.Context(), "p"); err != nil || !s.Paused || s.Running {
			t.Errorf("%+v %v", s, err)
		}
		checkNoClaim(t, r, "p", true)
		testkit.Must(t, r.PauseService(t.Context(), "p", false))
		claimService(t, r, "p", "n2", time.Hour, false)
	},
	// A node writes without a pause while others take over its service, again and again.
	"no write of a former lease is committed": func(t *testing.T, r testRegistry) {
		for range 3 {
			old := claimService(t, r, "f", "n1", time.Microsecond, true)
			work := registry.WithServiceLease(t.Context(), old)
			testkit.Must(t, r.QueueImage(work, dbtest.NewQueuedImage().ID, time.Hour))
			var writing sync.WaitGroup
			var last error
			writing.Go(func() {
				for end := time.Now().Add(testkit.WaitLimit); last == nil && time.Now().Before(end); {
					time.Sleep(time.Millisecond) // SQLite has one writer at a time, and n2 needs a turn
					last = r.QueueImage(work, dbtest.NewQueuedImage().ID, time.Hour)
				}
			})
			claimService(t, r, "f", "n2", time.Microsecond, true)
			before, err := r.QueuedImages(t.Context())
			testkit.Must(t, err)
			writing.Wait()
			if !errors.Is(last, registry.ErrLeaseLost) {
				t.Errorf("the former node got %v", last)
			}
			if after, err := r.QueuedImages(t.Context()); err != nil || len(after) != len(before) {
				t.Errorf("the former node has committed %d writes after the end of its lease, %v", len(after)-len(before), err)
			}
		}
	},
}

func claimService(t *testing.T, r registry.Registry, name, node string, hold time.Duration, now bool) registry.ServiceLease {
	t.Helper()
	l, ok, err := r.ClaimService(t.Context(), name, node, hold, now)
	if err != nil || !ok {
		t.Fatalf("no lease for %s: %v", node, err)
	}
	return l
}

func checkNoClaim(t *testing.T, r registry.Registry, name string, now bool) {
	t.Helper()
	if l, ok, err := r.ClaimService(t.Context(), name, "other", time.Hour, now); err != nil || ok {
		t.Errorf("claimed %+v, %v", l, err)
	}
}
