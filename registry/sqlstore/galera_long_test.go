//go:build long

package sqlstore

import (
	"errors"
	"io"
	"net"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/delegate/delegatetest"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
)

// Each operation uses another server of a Galera cluster than the one before. Every write
// must be visible immediately, and conflicting transactions must be repeated.
func TestConformanceOnGalera(t *testing.T) {
	testConformanceOnServers(t, testenv.Galera(t).Database)
}

// The far node and its delegate use different servers.
func TestFarNodeConformsOnGalera(t *testing.T) {
	galera := testenv.Galera(t)
	testConformance(t, func(t *testing.T, lease time.Duration) testRegistry {
		dsns := galera.Database(t)
		near := openSyncedDB(t, Config{URL: dsns[0], UploadLease: lease, EventTargets: dbtest.EventTargets})
		far := openSyncedDB(t, Config{URL: dsns[1], UploadLease: lease, EventTargets: dbtest.EventTargets})
		var c delegatetest.Cluster
		c.Start(t, "near", near.Uploads, 0).Wrap(near.Registry)
		return withOtherParts(c.Start(t, "far", far.Uploads, delegatetest.Far).Wrap(far.Registry), far)
	})
}

func TestConformanceOnSeveralPrimaries(t *testing.T) {
	testConformanceOnServers(t, testenv.StartMySQLGroup(t, testenv.SeveralPrimaries, "--group-replication-member-expel-timeout=3600").Database)
}

func testConformanceOnServers(t *testing.T, newDatabase func(testing.TB) []string) {
	testConformance(t, func(t *testing.T, lease time.Duration) testRegistry {
		db := openSyncedDB(t, Config{URL: startRotatingProxy(t, newDatabase(t)), UploadLease: lease, EventTargets: dbtest.EventTargets})
		db.pool.SetMaxIdleConns(-1) // a new connection for each operation
		return withOtherParts(db.Registry, db)
	})
}

// startRotatingProxy returns the address of a proxy that connects to each server in turn.
func startRotatingProxy(t *testing.T, dsns []string) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := 0; ; i++ {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { proxyConnection(c, hostOf(t, dsns[i%len(dsns)])) })
		}
	})
	t.Cleanup(func() { ln.Close(); wg.Wait() })
	return strings.Replace(dsns[0], hostOf(t, dsns[0]), ln.Addr().String(), 1)
}

func hostOf(t *testing.T, dsn string) string {
	u, err := url.Parse(dsn)
	if err != nil {
		t.Error(err)
		return ""
	}
	return u.Host
}

// proxyConnection forwards data between a connection and a server.
func proxyConnection(c net.Conn, to string) {
	defer c.Close()
	s, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	defer s.Close()
	var wg sync.WaitGroup
	wg.Go(func() { _, _ = io.Copy(s, c); s.Close() })
	_, _ = io.Copy(c, s)
	c.Close()
	wg.Wait()
}

func TestGaleraWithoutQuorumIsNamed(t *testing.T) {
	cluster := testenv.Galera(t)
	db := openSyncedDB(t, Config{URL: cluster.Database(t)[0]})
	m := dbtest.CreateImage(t, db.Registry, dbtest.NewQueuedImage())
	resume := func() { cluster.Resume(1); cluster.Resume(2) }
	defer resume()
	cluster.Pause(1)
	cluster.Pause(2)
	testkit.WaitUntil(t, "an idle node misses the quorum", db.LacksQuorum)
	get := func() error { _, err := db.Images.Get(t.Context(), m.ID); return err }
	if err := get(); !errors.Is(err, engine.ErrNoQuorum) {
		t.Errorf("a read: %v", err)
	}
	resume()
	testkit.Must(t, registry.OutlastOutage(t.Context(), get))
}
