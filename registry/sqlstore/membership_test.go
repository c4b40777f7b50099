package sqlstore

import (
	"errors"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
)

// Nodes of a released version have no row in glimpse_members.
func TestNewNodeMustMeetKnownNode(t *testing.T) {
	runOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		beat := func(id string) {
			t.Helper()
			testkit.Must(t, db.SaveHeartbeat(t.Context(), registry.NodeRow{ID: id, Epoch: 1, TTL: time.Minute}))
		}
		beat("released")
		testkit.Must(t, db.Join(t.Context(), "new"))
		beat("new")
		if err := db.CheckMember(t.Context()); !errors.Is(err, registry.ErrCopiedDatabase) {
			t.Errorf("alone: %v", err)
		}
		beat("released")
		if err := db.CheckMember(t.Context()); err != nil {
			t.Errorf("with a node that the database knows: %v", err)
		}
	})
}

// A single node sends no heartbeats.
func TestCopyOfSingleNodeIsNoticed(t *testing.T) {
	runOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		join := func(node string, want error) {
			t.Helper()
			testkit.Must(t, db.Join(t.Context(), node))
			if err := db.CheckMember(t.Context()); !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", node, err, want)
			}
		}
		upload(t, db, "a", "key") // by n1, which has an earlier version
		join("copy", registry.ErrCopiedDatabase)
		testkit.Must(t, db.Leave(t.Context()))
		join("second copy", registry.ErrCopiedDatabase)
		join("n1", nil)
		testkit.Must(t, db.Leave(t.Context()))
		join("replaces n1", nil)
		join("third copy", registry.ErrCopiedDatabase)
	})
}

// A new node may see no heartbeat of the node that it replaces.
func TestLeavingNodeConfirmsItsSuccessor(t *testing.T) {
	runOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		for _, node := range []string{"old", "new", "old"} {
			testkit.Must(t, db.Join(t.Context(), node))
			if node == "new" {
				testkit.Must(t, db.SaveHeartbeat(t.Context(), registry.NodeRow{ID: node, Epoch: 1, TTL: time.Minute}))
			}
		}
		if err := errors.Join(db.Leave(t.Context()), db.Join(t.Context(), "new"), db.CheckMember(t.Context())); err != nil {
			t.Error(err)
		}
	})
}

func TestCopyWithSlowClockIsNoticed(t *testing.T) {
	runOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		testkit.Must(t, db.SaveHeartbeat(t.Context(), registry.NodeRow{ID: "original", Epoch: 1, TTL: time.Minute}))
		if _, err := db.pool.Exec("UPDATE glimpse_nodes SET beat = beat + 3600000000"); err != nil {
			t.Fatal(err)
		}
		testkit.Must(t, db.Join(t.Context(), "copy"))
		if err := db.CheckMember(t.Context()); !errors.Is(err, registry.ErrCopiedDatabase) {
			t.Error(err)
		}
	})
}
