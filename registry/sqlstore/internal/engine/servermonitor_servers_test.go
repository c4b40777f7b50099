//go:build servers

package engine_test

import (
	"sync"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/sqltest"
)

// A server that hangs accepts connections and never answers. Without the watch each
// statement below takes the 30 seconds of its own timeout, which is more than the
// test may take in all.
func TestRequestsFailImmediatelyWhileDatabaseHangs(t *testing.T) {
	db := sqltest.OpenSynced(t, sqlstore.Config{URL: testenv.MariaDB(t)})
	m, err := db.Create(t.Context(), image.Image{ID: "i", Status: image.Queued, Visibility: image.Shared})
	testkit.Must(t, err)
	if m, err = db.Update(t.Context(), m.ID, func(m *image.Image) error { m.Status = image.Active; return nil }); err != nil {
		t.Fatal(err)
	}
	leases := registry.NewRecordCache(db, registry.RecordCacheConfig{OutageGrace: time.Hour})
	defer leases.Close()
	if _, err := leases.Get(t.Context(), m.ID); err != nil {
		t.Fatal(err)
	}
	if ok, _ := db.Reachable(); !ok {
		t.Fatal("unreachable at first")
	}

	resume := testenv.PauseMariaDB(t)
	paused := time.Now()
	var running sync.WaitGroup
	for range 20 { // more than there are connections
		running.Go(func() {
			if _, err := db.List(t.Context(), registry.Query{Admin: true, Limit: 1}); image.KindOf(err) != image.Unavailable {
				t.Errorf("a list that runs when the server hangs: %v", err)
			}
		})
	}
	running.Wait()
	ok, since := db.Reachable()
	if ok || since.Before(paused) {
		t.Errorf("reachable %v since %v, paused at %v", ok, since, paused)
	}
	for range 100 {
		if _, err := db.List(t.Context(), registry.Query{Admin: true, Limit: 1}); image.KindOf(err) != image.Unavailable {
			t.Fatalf("a list while the server hangs: %v", err)
		}
		if _, err := db.Update(t.Context(), m.ID, func(*image.Image) error { return nil }); image.KindOf(err) != image.Unavailable {
			t.Fatalf("a write while the server hangs: %v", err)
		}
		if got, err := leases.Get(t.Context(), m.ID); err != nil || got.ID != m.ID {
			t.Fatalf("a known record while the server hangs: %v", err)
		}
	}

	resume()
	testkit.WaitUntil(t, "the database is reachable", func() bool {
		ok, since = db.Reachable()
		return ok
	})
	if _, err := db.Get(t.Context(), m.ID); err != nil {
		t.Errorf("when the server is back: %v", err)
	}
	if since.Before(paused) {
		t.Errorf("reachable since %v, paused at %v", since, paused)
	}
}

func TestPoolWithBrokenConnectionsCloses(t *testing.T) {
	db := sqltest.Open(t, sqlstore.Config{URL: testenv.MariaDB(t)})
	db.Pool.StopProbes()
	testkit.Must(t, db.Ping(t.Context())) // leaves an idle connection
	db.Pool.BreakConnections()
	testkit.Must(t, db.Close())
}
