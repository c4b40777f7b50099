package sqlstore

import (
	"errors"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/dbtest"
)

// startNode returns the database as a node sees it that has just started.
func startNode(t *testing.T, c Config, id string) *DB {
	t.Helper()
	db := openDB(t, c)
	testkit.Must(t, db.Owners.Join(t.Context(), id))
	return db
}

func sendBeat(t *testing.T, db *DB, id string) {
	t.Helper()
	testkit.Must(t, db.Nodes.SaveHeartbeat(t.Context(), registry.NodeRow{ID: id, Epoch: 1, TTL: time.Minute}))
}

func checkRefusal(t *testing.T, who string, db *DB, want error) {
	t.Helper()
	if err := db.Owners.CheckMember(t.Context()); !errors.Is(err, want) {
		t.Errorf("%s: %v, want %v", who, err, want)
	}
}

// Nodes of 0.2.0 have no row in the list.
func TestNewNodeMustMeetKnownNode(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		released := openSyncedDB(t, Config{URL: url})
		sendBeat(t, released, "released")
		db := startNode(t, Config{URL: url}, "new")
		sendBeat(t, db, "new")
		checkRefusal(t, "alone", db, registry.ErrCopiedDatabase)
		sendBeat(t, released, "released")
		checkRefusal(t, "with a node that the database knows", db, nil)
	})
}

// A single node sends no heartbeats.
func TestCopyOfSingleNodeIsNoticed(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		dbtest.Upload(t, openSyncedDB(t, Config{URL: url}).Registry, "a", "key") // by n1, which has 0.2.0
		run := func(node string, want error) *DB {
			t.Helper()
			db := startNode(t, Config{URL: url}, node)
			checkRefusal(t, node, db, want)
			if reason, err := db.Owners.CheckOwners(t.Context()); err != nil || !errors.Is(reason, want) {
				t.Errorf("%s: the reason for operators is %v, %v", node, reason, err)
			}
			return db
		}
		testkit.Must(t, run("copy", registry.ErrCopiedDatabase).Owners.Leave(t.Context()))
		testkit.Must(t, run("second copy", registry.ErrCopiedDatabase).Owners.Leave(t.Context()))
		testkit.Must(t, run("n1", nil).Owners.Leave(t.Context()))
		run("replaces n1", nil)
		run("third copy", registry.ErrCopiedDatabase)
	})
}

// The successor of a node may start at any moment of its stop.
func TestSuccessorOfStoppingNodesIsOwner(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		openSyncedDB(t, Config{URL: url})
		c := Config{URL: url}
		old := []*DB{startNode(t, c, "a"), startNode(t, c, "b")}
		for _, generation := range []string{"1", "2", "3", "4", "5"} {
			next := []*DB{openDB(t, c), openDB(t, c)}
			var wg sync.WaitGroup
			for i, id := range []string{"a", "b"} {
				for _, step := range []func() error{
					func() error { return old[i].Owners.Leave(t.Context()) }, func() error { return next[i].Owners.Join(t.Context(), id+generation) },
				} {
					wg.Go(func() {
						if err := step(); err != nil {
							t.Error(err)
						}
					})
				}
			}
			wg.Wait()
			_ = next[1].Owners.Attend(t.Context()) // it may be the only owner
			checkRefusal(t, "a"+generation, next[0], nil)
			checkRefusal(t, "b"+generation, next[1], nil)
			old = next
		}
	})
}

func TestCopyWithSlowClockIsNoticed(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		sendBeat(t, db, "original")
		dbtest.ExecAll(t, db.pool, "UPDATE glimpse_nodes SET beat = beat + 3600000000")
		checkRefusal(t, "copy", startNode(t, Config{URL: url}, "copy"), registry.ErrCopiedDatabase)
	})
}

// A dump of 0.2.0 replaces the settings, but not the list.
func TestListOfOtherDatabaseDoesNotCount(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		admin := openSyncedDB(t, Config{URL: url})
		dbtest.ExecAll(t, admin.pool, "INSERT INTO glimpse_setting (name, value) VALUES ('secret', 'of the empty database')")
		db := startNode(t, Config{URL: url}, "first")
		checkRefusal(t, "before the load", db, nil)
		dbtest.ExecAll(t, admin.pool, "UPDATE glimpse_setting SET value = 'of the original'")
		checkRefusal(t, "after the load", db, registry.ErrCopiedDatabase)
		testkit.Must(t, db.Owners.Leave(t.Context()))
		db = startNode(t, Config{URL: url}, "first")
		checkRefusal(t, "after a restart", db, registry.ErrCopiedDatabase)
		_, err := admin.Owners.Claim(t.Context())
		testkit.Must(t, err)
		checkRefusal(t, "after the claim", db, nil)
	})
}

// The list names only a node that has stopped, or an owner with a new heartbeat. But it belongs to another database.
func TestCommandDoesNotTrustListOfOtherDatabase(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		command := openSyncedDB(t, Config{URL: url})
		dbtest.ExecAll(t, command.pool, "INSERT INTO glimpse_setting (name, value) VALUES ('secret', 'of the empty database')")
		db := startNode(t, Config{URL: url}, "first")
		testkit.Must(t, db.Owners.Leave(t.Context()))
		testkit.Must(t, command.Owners.Visit(t.Context(), "elsewhere", true))
		checkRefusal(t, "before the load", command, nil)
		dbtest.ExecAll(t, command.pool, "UPDATE glimpse_setting SET value = 'of the original'")
		checkRefusal(t, "after the load", command, registry.ErrCopiedDatabase)
		sendBeat(t, db, "first")
		checkRefusal(t, "after a heartbeat", command, registry.ErrCopiedDatabase)
	})
}

func TestCommandsAreNoMembers(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		visit := func(node string) *DB {
			db := openSyncedDB(t, Config{URL: url})
			testkit.Must(t, db.Owners.Visit(t.Context(), node, true))
			return db
		}
		first := visit("n1")
		checkRefusal(t, "a command in a new cloud", first, nil)
		dbtest.Upload(t, first.Registry, "a", "key") // by n1, as glimpse store copy does
		checkRefusal(t, "a command with the folder of no node", first, registry.ErrCopiedDatabase)
		claim(t, first)
		db := startNode(t, Config{URL: url}, "node")
		checkRefusal(t, "the first node", db, nil)
		checkRefusal(t, "a command with the folder of an owner", visit("node"), nil)
		other := visit("elsewhere")
		checkRefusal(t, "a command on another machine", other, registry.ErrCopiedDatabase)
		sendBeat(t, db, "node")
		checkRefusal(t, "the same after a heartbeat", other, nil)
	})
}

// The deletions of a trial are recorded. They must not follow when somebody starts a node without the setting.
func TestTrialDoesNotBecomeOwner(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		glance := openSyncedDB(t, Config{URL: url})
		dbtest.Upload(t, glance.Registry, "a", "key")
		dbtest.ExecAll(t, glance.pool, "DELETE FROM glimpse_uploads")
		trial := startNode(t, Config{URL: url, Trial: true}, "trial")
		checkRefusal(t, "trial", trial, registry.ErrTrial)
		testkit.Must(t, trial.Owners.Leave(t.Context()))
		checkRefusal(t, "the same node without the setting", startNode(t, Config{URL: url}, "trial"), registry.ErrCopiedDatabase)
		checkRefusal(t, "another node", startNode(t, Config{URL: url}, "other"), registry.ErrCopiedDatabase)
	})
}

// Any other new node would replace the stopped one.
func TestTrialDoesNotReplaceStoppedNode(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		c := Config{URL: url}
		testkit.Must(t, startCloud(t, c).Owners.Leave(t.Context()))
		testkit.Must(t, startNode(t, Config{URL: url, Trial: true}, "trial").Owners.Leave(t.Context()))
		checkRefusal(t, "the same node without the setting", startNode(t, c, "trial"), errUnclaimed)
	})
}
