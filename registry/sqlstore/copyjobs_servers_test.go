//go:build servers

package sqlstore

import (
	"sync"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/dbtest"
)

// Two transactions on different servers read the same jobs, and write different rows. One of them must see the result of the
// other. Otherwise a task could begin to wait for a job that has just ended.
func TestImportsChangeOneAfterTheOtherOnGalera(t *testing.T) {
	testImportsChangeOneAfterTheOther(t, testenv.Galera(t).Database(t))
}

func testImportsChangeOneAfterTheOther(t *testing.T, dsns []string) {
	servers := map[string]*DB{"a": openSyncedDB(t, Config{URL: dsns[0]}), "b": openDB(t, Config{URL: dsns[1]})}
	for range 20 {
		m := dbtest.CreateImage(t, servers["a"].Registry, dbtest.NewQueuedImage())
		updateImports(t, servers["a"].Registry, m.ID, func(x *registry.Imports) {
			x.Jobs = []*registry.CopyJob{{Store: "a", State: registry.CopyRequested}, {Store: "b", State: registry.CopyRequested}}
		})
		var reading, running sync.WaitGroup
		reading.Add(len(servers))
		for store, db := range servers {
			running.Go(func() {
				meet := sync.OnceFunc(func() { reading.Done(); reading.Wait() })
				defer meet()
				_, _, err := db.ImportTasks.UpdateImports(t.Context(), m.ID, func(x *registry.Imports) error {
					meet()
					x.Job(store).Attempts = x.Job("a").Attempts + x.Job("b").Attempts + 1
					return nil
				})
				if err != nil {
					t.Error(err)
				}
			})
		}
		running.Wait()
		_, _, err := servers["a"].ImportTasks.UpdateImports(t.Context(), m.ID, func(x *registry.Imports) error {
			if a, b := x.Job("a").Attempts, x.Job("b").Attempts; a+b != 3 {
				t.Errorf("the transactions have written %d and %d, want 1 and 2", a, b)
			}
			return nil
		})
		testkit.Must(t, err)
	}
}
