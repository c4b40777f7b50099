//go:build servers

package engine_test

import (
	"database/sql"
	"maps"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/sqltest"
)

// openWithoutTimers returns a pool in which only the test sends probes, and time ends no idle connection.
func openWithoutTimers(t *testing.T, url string) *engine.Pool {
	pool := sqltest.Open(t, sqlstore.Config{URL: url}).Pool
	pool.StopProbes()
	pool.SetConnMaxIdleTime(0)
	return pool
}

// useConnections holds n connections at the same time. It returns the number of SELECT statements so far for each id.
func useConnections(t *testing.T, pool *engine.Pool, n int) map[int]int {
	selects := map[int]int{}
	var held []*sql.Conn
	for range n {
		c, err := pool.Conn(t.Context())
		testkit.Must(t, err)
		held = append(held, c)
		var id, count int
		testkit.Must(t, c.QueryRowContext(t.Context(), "SELECT CONNECTION_ID()").Scan(&id))
		testkit.Must(t, c.QueryRowContext(t.Context(), "SHOW SESSION STATUS LIKE 'Com_select'").Scan(new(string), &count))
		selects[id] = count
	}
	for _, c := range held {
		testkit.Must(t, c.Close())
	}
	return selects
}

func TestRequestsReuseConnections(t *testing.T) {
	dbtest.RunOnServers(t, func(t *testing.T, url string) {
		pool, seen := openWithoutTimers(t, url), map[int]int{}
		for range 3 {
			maps.Copy(seen, useConnections(t, pool, 4))
		}
		if len(seen) != 4 {
			t.Errorf("%d connections", len(seen))
		}
	})
}

func TestProbesOfFarNodeKeepSparesOpen(t *testing.T) {
	dbtest.RunOnServers(t, func(t *testing.T, url string) {
		const distance = 5 * time.Millisecond
		proxy, dsn := dbtest.NewDatabaseProxy(t, url)
		proxy.Delay.Store(int64(distance))
		pool := openWithoutTimers(t, dsn)
		if pool.RoundTrip() < distance {
			t.Errorf("a round trip takes %v", pool.RoundTrip())
		}
		before := useConnections(t, pool, 6)
		for range 8 {
			testkit.Must(t, pool.Probe(t.Context()))
		}
		probed := 0
		for id, selects := range useConnections(t, pool, 6) {
			if selects > before[id]+1 {
				probed++
			}
		}
		if probed != 4 {
			t.Errorf("the probes have used %d connections", probed)
		}
	})
}

func TestReducedPoolGrowsWhenServerHasRoom(t *testing.T) {
	dbtest.RunOnServers(t, func(t *testing.T, url string) {
		pool := openWithoutTimers(t, url)
		pool.SetMaxOpenConns(3)
		useConnections(t, pool, 3)
		testkit.Must(t, pool.Probe(t.Context()))
		if size := pool.Stats().MaxOpenConnections; size != 4 {
			t.Errorf("the pool may have %d connections", size)
		}
	})
}

func TestCrowdedServerGetsConnectionsBack(t *testing.T) {
	dbtest.RunOnServers(t, func(t *testing.T, url string) {
		dsn, _ := dbtest.LimitedServer(t, url, 9)
		pool := openWithoutTimers(t, dsn)
		for _, step := range []struct{ used, kept int }{{3, 3}, {8, 2}} {
			useConnections(t, pool, step.used)
			testkit.Must(t, pool.Probe(t.Context()))
			if open := pool.Stats().OpenConnections; open != step.kept {
				t.Errorf("the node keeps %d of %d connections", open, step.used)
			}
		}
		useConnections(t, pool, 3)
		if open := pool.Stats().OpenConnections; open != 2 {
			t.Errorf("before its next probe, the node keeps %d connections again", open)
		}
	})
}
