//go:build servers

package engine_test

import (
	"context"
	"database/sql/driver"
	"errors"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/sqltest"
)

// A proxy keeps the node's connections while the database has no server. Nodes must treat the errors of
// the proxy like a server that does not answer.
func TestOutageBehindProxy(t *testing.T) {
	proxy, dsn := dbtest.NewDatabaseProxy(t, testenv.MariaDB(t))
	db := sqltest.OpenSynced(t, sqlstore.Config{URL: dsn})
	m, err := db.Create(t.Context(), image.Image{ID: "i", Status: image.Queued, Visibility: image.Shared})
	testkit.Must(t, err)
	if m, err = db.Update(t.Context(), m.ID, func(m *image.Image) error { m.Status = image.Active; return nil }); err != nil {
		t.Fatal(err)
	}
	records := registry.NewRecordCache(db, registry.RecordCacheConfig{OutageGrace: time.Hour})
	defer records.Close()
	if _, err := records.Get(t.Context(), m.ID); err != nil {
		t.Fatal(err)
	}
	for _, number := range []uint32{2013, 9001, 9002} {
		proxy.Away.Store(number)
		if _, err := records.Get(t.Context(), m.ID); err != nil {
			t.Errorf("%d: a known record: %v", number, err)
		}
		tries := 0
		ctx, cancel := context.WithCancel(t.Context())
		err := registry.OutlastOutage(ctx, func() error {
			_, err := db.Update(t.Context(), m.ID, func(m *image.Image) error { m.MinDisk++; return nil })
			var outage *registry.DatabaseOutage
			if tries++; tries == 1 && !errors.As(err, &outage) {
				t.Errorf("%d: a write: %v", number, err)
			}
			proxy.Away.Store(0)
			if tries == 2 {
				cancel() // no third try
			}
			return err
		})
		cancel()
		if err != nil {
			t.Errorf("%d: after %d tries: %v", number, tries, err)
		}
	}
}

// Behind a proxy, the other connections of the pool lead to the same failed server.
func TestOutageClosesIdleConnections(t *testing.T) {
	db := sqltest.Open(t, sqlstore.Config{URL: testenv.MariaDB(t)})
	db.Pool.StopProbes() // a probe would use the connection
	testkit.Must(t, db.Ping(t.Context()))
	before := db.Pool.Stats().Idle
	err := db.Pool.Wrap(t.Context(), "get", driver.ErrBadConn)
	if after := db.Pool.Stats().Idle; before == 0 || after != 0 {
		t.Errorf("%d idle connections before the error, and %d after it: %v", before, after, err)
	}
}
