//go:build servers

package engine_test

import (
	"sync"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/sqltest"
)

// The server allows fewer connections than the node may open.
func TestRequestsShareConnectionsOfFullServer(t *testing.T) {
	dbtest.RunOnServers(t, testRequestsShareConnectionsOfFullServer)
}

func testRequestsShareConnectionsOfFullServer(t *testing.T, url string) {
	dsn, _ := dbtest.LimitedServer(t, url, 3)
	db := sqltest.Open(t, sqlstore.Config{URL: dsn})
	var requests sync.WaitGroup
	for range 50 {
		requests.Go(func() {
			for range 5 {
				if _, err := db.Get(t.Context(), "4a5f2c1e-0000-4000-8000-000000000001"); image.KindOf(err) != image.NotFound {
					t.Error(err)
				}
			}
		})
	}
	requests.Wait()
	if most := db.Pool.Stats().MaxOpenConnections; most > 3 {
		t.Errorf("the pool may have %d connections", most)
	}
}

// 100 nodes must fit into the 151 connections that MariaDB allows by default.
func TestIdleNodeNeedsOneConnection(t *testing.T) {
	dbtest.RunOnServers(t, testIdleNodeNeedsOneConnection)
}

func testIdleNodeNeedsOneConnection(t *testing.T, url string) {
	dsn, count := dbtest.LimitedServer(t, url, 5)
	db := sqltest.Open(t, sqlstore.Config{URL: dsn})
	var requests sync.WaitGroup
	for range 4 {
		requests.Go(func() {
			if _, err := db.Pool.ExecContext(t.Context(), "SELECT SLEEP(0.1)"); err != nil {
				t.Error(err)
			}
		})
	}
	requests.Wait()
	testkit.WaitUntil(t, "the node has one connection", func() bool { return db.Pool.Stats().OpenConnections == 1 && count() == 1 })
}

func TestNodeWaitsForFirstConnection(t *testing.T) {
	dbtest.RunOnServers(t, testNodeWaitsForFirstConnection)
}

func testNodeWaitsForFirstConnection(t *testing.T, url string) {
	dsn, _ := dbtest.LimitedServer(t, url, 1)
	other := sqltest.Open(t, sqlstore.Config{URL: dsn})
	closed := make(chan error, 1)
	time.AfterFunc(100*time.Millisecond, func() { closed <- other.Close() })
	db := sqltest.Open(t, sqlstore.Config{URL: dsn})
	if _, err := db.Get(t.Context(), "4a5f2c1e-0000-4000-8000-000000000001"); image.KindOf(err) != image.NotFound {
		t.Error(err)
	}
	if err := <-closed; err != nil {
		t.Error(err)
	}
}
