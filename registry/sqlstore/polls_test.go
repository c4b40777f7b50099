package sqlstore

import (
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
)

// A service's lease makes every transaction fail after the lease is lost. So a poll that succeeds has begun none.
func TestPollsWithoutWorkBeginNoTransaction(t *testing.T) {
	runOnEngines(t, func(t *testing.T, url string) {
		openSyncedDB(t, Config{URL: url})
		db := startNode(t, Config{URL: url}, "node")
		sendBeat(t, db, "node")
		_, err := db.ClaimTarget(t.Context(), "bus", "other", time.Hour)
		testkit.Must(t, err)
		_, err = db.AddHashJob(t.Context(), "image", time.Hour)
		testkit.Must(t, err)
		testkit.Must(t, db.QueueImage(t.Context(), "image", 0, "other zone"))

		ctx := registry.WithServiceLease(t.Context(), registry.ServiceLease{Service: "lost", Fence: 1})
		testkit.Must(t, db.Attend(ctx))
		testkit.Must(t, db.SaveHeartbeat(ctx, registry.NodeRow{ID: "node", Epoch: 1, TTL: time.Minute}))
		for name, poll := range map[string]func() (bool, error){
			"hashes":  func() (ok bool, err error) { _, ok, err = db.ClaimHashJob(ctx, time.Hour); return },
			"cache":   func() (ok bool, err error) { _, ok, err = db.ClaimCacheJob(ctx, "zone", time.Hour); return },
			"events":  func() (bool, error) { return db.ClaimTarget(ctx, "bus", "node", time.Hour) },
			"imports": func() (bool, error) { return db.HasDueImports(ctx, []string{"main"}, []string{"node"}) },
		} {
			if ok, err := poll(); ok || err != nil {
				t.Errorf("%s: %t, %v", name, ok, err)
			}
		}
	})
}

func TestAnswersReplaceSomeProbes(t *testing.T) {
	var p probeTurns
	for i, turn := range []struct{ answered, inDoubt, want bool }{
		{false, false, true},
		{true, true, true},
		{true, false, false},
		{true, false, false},
		{true, false, true},
		{true, false, false},
		{false, false, true},
	} {
		received := p.received
		if turn.answered {
			received++
		}
		if got := p.isDue(received, turn.inDoubt); got != turn.want {
			t.Errorf("turn %d: probe %t", i, got)
		}
	}
}

// Nodes of 0.3.0 would take a node with a heartbeat and without a row in the list for an owner.
func TestHeartbeatAfterLoadedDumpListsNodeFirst(t *testing.T) {
	runOnEngines(t, func(t *testing.T, url string) {
		openSyncedDB(t, Config{URL: url})
		db := startNode(t, Config{URL: url}, "node")
		sendBeat(t, db, "node")
		execAll(t, db, "DELETE FROM glimpse_members WHERE node = 'node'")
		sendBeat(t, db, "node")
		if s, err := db.readStanding(t.Context(), db.pool, "node"); err != nil || !s.runs || s.confirmed {
			t.Errorf("%+v, %v", s, err)
		}
	})
}
