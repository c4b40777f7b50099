package sqlstore

import (
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/dbtest"
)

// A service's lease makes every transaction fail after the lease is lost. So a poll that succeeds has begun none.
func TestPollsWithoutWorkBeginNoTransaction(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		openSyncedDB(t, Config{URL: url})
		db := startNode(t, Config{URL: url}, "node")
		sendBeat(t, db, "node")
		_, err := db.Events.ClaimTarget(t.Context(), "bus", "other", time.Hour)
		testkit.Must(t, err)
		_, err = db.Hashes.AddHashJob(t.Context(), "image", time.Hour)
		testkit.Must(t, err)
		testkit.Must(t, db.Caches.QueueImage(t.Context(), "image", 0, "other zone"))

		ctx := registry.WithServiceLease(t.Context(), registry.ServiceLease{Service: "lost", Fence: 1})
		testkit.Must(t, db.Owners.Attend(ctx))
		testkit.Must(t, db.Nodes.SaveHeartbeat(ctx, registry.NodeRow{ID: "node", Epoch: 1, TTL: time.Minute}))
		for name, poll := range map[string]func() (bool, error){
			"hashes": func() (ok bool, err error) { _, ok, err = db.Hashes.ClaimHashJob(ctx, time.Hour); return },
			"cache": func() (ok bool, err error) {
				_, ok, err = db.Caches.ClaimCacheJob(ctx, "zone", time.Hour)
				return
			},
			"events": func() (bool, error) { return db.Events.ClaimTarget(ctx, "bus", "node", time.Hour) },
			"imports": func() (bool, error) {
				return db.ImportTasks.HasDueImports(ctx, []string{"main"}, []string{"node"})
			},
		} {
			if ok, err := poll(); ok || err != nil {
				t.Errorf("%s: %t, %v", name, ok, err)
			}
		}
	})
}

// Nodes of 0.3.0 would take a node with a heartbeat and without a row in the list for an owner.
func TestHeartbeatAfterLoadedDumpListsNodeFirst(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		openSyncedDB(t, Config{URL: url})
		db := startNode(t, Config{URL: url}, "node")
		sendBeat(t, db, "node")
		dbtest.ExecAll(t, db.pool, "DELETE FROM glimpse_members WHERE node = 'node'")
		sendBeat(t, db, "node")
		if s, err := db.readStanding(t.Context(), db.pool, db.Owners.newUser("node")); err != nil || !s.runs ||
			s.confirmed {
			t.Errorf("%+v, %v", s, err)
		}
	})
}
