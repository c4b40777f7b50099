//go:build long

package engine_test

import (
	"sync"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/sqltest"
)

func TestFiftyFarNodesShareServerAfterBurst(t *testing.T) {
	limited, count := dbtest.LimitedServer(t, testenv.MariaDB(t), 151)
	proxy, dsn := dbtest.NewDatabaseProxy(t, limited)
	var pools []*engine.Pool
	for range 50 {
		pools = append(pools, sqltest.Open(t, sqlstore.Config{URL: dsn}).Pool)
	}
	proxy.Delay.Store(int64(20 * time.Millisecond))
	var requests sync.WaitGroup
	for i := range 8 * len(pools) {
		requests.Go(func() {
			for range 10 {
				if _, err := pools[i/8].ExecContext(t.Context(), "SELECT SLEEP(0.05)"); err != nil {
					t.Error(err)
				}
			}
		})
	}
	requests.Wait()
	end := time.Now()
	testkit.WaitUntil(t, "a quarter of the connections is free", func() bool { return count() <= 113 })
	t.Logf("%d connections, %v after the burst", count(), time.Since(end))
}
