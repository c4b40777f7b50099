package sqlstore

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
)

var errUnclaimed = registry.ErrCopiedDatabase

// startCloud starts the first node of a new cloud, which then gets an image.
func startCloud(t *testing.T, c Config) *DB {
	t.Helper()
	openSyncedDB(t, c)
	db := startNode(t, c, "n1")
	checkRefusal(t, "a new cloud", db, nil)
	dbtest.Upload(t, db.Registry, "a", "key")
	return db
}

// startBorn starts a node that sees another creation time of the database, as after a dump at the same address.
func startBorn(t *testing.T, c Config, id string, born time.Time) *DB {
	t.Helper()
	db := openDB(t, c)
	db.birth = func(context.Context, engine.Querier) int64 { return born.UnixMicro() }
	testkit.Must(t, db.Owners.Join(t.Context(), id))
	return db
}

func claim(t *testing.T, db *DB) int {
	t.Helper()
	nodes, err := db.Owners.Claim(t.Context())
	testkit.Must(t, err)
	return nodes
}

// keepList returns a function that undoes all later changes of the list of owners.
func keepList(t *testing.T, db *DB) (undo func()) {
	t.Helper()
	for kept, table := range map[string]string{"kept_list": "glimpse_members", "kept_nodes": "glimpse_nodes"} {
		create := "CREATE TABLE " + kept + " LIKE " + table // a server may demand a primary key
		if _, isFile := SQLitePath(db.config.URL); isFile {
			create = "CREATE TABLE " + kept + " AS SELECT * FROM " + table + " LIMIT 0"
		}
		dbtest.ExecAll(t, db.pool, create, "INSERT INTO "+kept+" SELECT * FROM "+table)
	}
	return func() {
		dbtest.ExecAll(t, db.pool, "DELETE FROM glimpse_members", "INSERT INTO glimpse_members SELECT * FROM kept_list",
			"DELETE FROM glimpse_nodes", "INSERT INTO glimpse_nodes SELECT * FROM kept_nodes")
	}
}

func TestImagesOfAGlanceNeedAClaim(t *testing.T) {
	for _, isEarly := range []bool{false, true} {
		dbtest.RunOnEngines(t, func(t *testing.T, url string) {
			c := Config{URL: url}
			command := openSyncedDB(t, c)
			dbtest.Upload(t, command.Registry, "a", "key")
			dbtest.ExecAll(t, command.pool, "DELETE FROM glimpse_uploads")
			testkit.Must(t, command.Owners.Visit(t.Context(), "n1", true))
			checkRefusal(t, "a command", command, errUnclaimed)
			if isEarly {
				claim(t, openDB(t, Config{URL: url, Host: Host{ID: "another machine"}}))
				checkRefusal(t, "a command after the claim", command, nil)
				checkRefusal(t, "the first node after the claim", startNode(t, c, "n1"), nil)
				checkRefusal(t, "a second use of the claim", startNode(t, c, "n2"), errUnclaimed)
				return
			}
			testkit.Must(t, startNode(t, c, "n1").Owners.Leave(t.Context()))
			first, second := startNode(t, c, "n1"), startNode(t, c, "n2")
			sendBeat(t, first, "n1")
			checkRefusal(t, "after a restart", first, errUnclaimed)
			checkRefusal(t, "the second node", second, errUnclaimed)
			if n := claim(t, command); n != 2 {
				t.Errorf("%d nodes have waited", n)
			}
			checkRefusal(t, "after the claim", first, nil)
			checkRefusal(t, "the second node after a crash", startNode(t, c, "n2"), nil)
		})
	}
}

func TestKnownNodeDeletesOnlyAtItsPlace(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		c, clone := Config{URL: url, Host: Host{ID: "machine"}}, Config{URL: url, Host: Host{ID: "clone"}}
		db := startCloud(t, c)
		undo := keepList(t, db)
		checkRefusal(t, "after a crash and a failover", startBorn(t, c, "n1", time.Now().Add(time.Hour)), nil)

		command := openDB(t, clone)
		testkit.Must(t, command.Owners.Visit(t.Context(), "n1", true))
		checkRefusal(t, "a command on the clone", command, errUnclaimed)
		cloned := startNode(t, clone, "n1")
		sendBeat(t, cloned, "n1")
		checkRefusal(t, "the clone", cloned, errUnclaimed)
		checkRefusal(t, "back at its place", startNode(t, c, "n1"), nil)

		cloned = startNode(t, clone, "n1")
		claim(t, db)
		checkRefusal(t, "the clone after the claim", cloned, nil)
		checkRefusal(t, "at its former place", startNode(t, c, "n1"), errUnclaimed)
		undo()
		checkRefusal(t, "the running clone after another dump", cloned, errUnclaimed)
	})
}

func TestRunningOwnerVouchesForAnotherPlace(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		owner := startCloud(t, Config{URL: url})
		for _, host := range []string{"a new node", "the node has moved"} {
			c := Config{URL: url, Host: Host{ID: host}}
			db := startNode(t, c, "n2")
			checkRefusal(t, host, db, errUnclaimed)
			testkit.Must(t, owner.Owners.Attend(t.Context()))
			checkRefusal(t, host, db, nil)
			checkRefusal(t, host+", after a crash", startNode(t, c, "n2"), nil)
		}
	})
}

func TestNewNodeFollowsCleanStopOnlyInTheSameDatabase(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		c := Config{URL: url}
		db := startCloud(t, c)
		testkit.Must(t, db.Owners.Leave(t.Context()))
		undo := keepList(t, db)
		checkRefusal(t, "a new container", startNode(t, c, "new"), nil)
		undo()
		checkRefusal(t, "a dump at the same address", startBorn(t, c, "new", time.Now().Add(-time.Hour)), errUnclaimed)
		undo()
		checkRefusal(t, "a snapshot on another machine", startNode(t, Config{URL: url, Host: Host{ID: "x"}}, "new"), errUnclaimed)
	})
}

func TestOnlyItsDeploymentReplacesKilledNode(t *testing.T) {
	for host, want := range map[Host]error{{"release", true}: nil, {"", false}: errUnclaimed} {
		dbtest.RunOnEngines(t, func(t *testing.T, url string) {
			c := Config{URL: url, Host: host}
			testkit.Must(t, startCloud(t, c).Owners.Leave(t.Context()))
			undo := keepList(t, startNode(t, c, "killed"))
			checkRefusal(t, "the next container", startNode(t, c, "new"), want)
			undo()
			c.Host = Host{"test release", true}
			checkRefusal(t, "another release with a copy of the volume", startNode(t, c, "killed"), errUnclaimed)
		})
	}
}

// Earlier versions write no row that has a space in its name, except the seal.
func TestUpgradeNeedsNoClaimUnlessOnACopy(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		c := Config{URL: url}
		db := startCloud(t, c)
		testkit.Must(t, db.Owners.Leave(t.Context()))
		dbtest.ExecAll(t, db.pool, "DELETE FROM glimpse_members WHERE NOT ("+isNode+" OR "+isSeal+")")
		undo := keepList(t, db)
		for _, id := range []string{"n1", "new"} {
			checkRefusal(t, id, startBorn(t, c, id, time.Now().Add(-time.Hour)), nil)
			undo()
			checkRefusal(t, id+" on a copy", startBorn(t, c, id, time.Now().Add(time.Hour)), errUnclaimed)
			undo()
		}
		checkRefusal(t, "with the real birth", startNode(t, c, "n1"), nil)
	})
}

func TestImagesFromADumpOfGlanceNeedAClaim(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		c := Config{URL: url}
		db := startCloud(t, c)
		checkRefusal(t, "with its own image", db, nil)
		dbtest.ExecAll(t, db.pool, "UPDATE images SET created_at = '2020-01-01 00:00:00'")
		checkRefusal(t, "with an older image", db, errUnclaimed)
		db = startNode(t, c, "n1")
		if reason, err := db.Owners.CheckOwners(t.Context()); err != nil || !errors.Is(reason, errUnclaimed) {
			t.Errorf("the reason after a restart is %v, %v", reason, err)
		}
		claim(t, db)
		checkRefusal(t, "after the claim", db, nil)
	})
}

// A rehearsal of a recovery can have the ids of the original nodes, and their address of the database.
func TestRestoredDatabaseNeedsClaimAlsoForItsNodes(t *testing.T) {
	for name, prepare := range map[string]func(*testing.T, Config) *DB{
		"running owner": startCloud,
		"stopped owner": func(t *testing.T, c Config) *DB {
			db := startCloud(t, c)
			testkit.Must(t, db.Owners.Leave(t.Context()))
			return db
		},
		"claim": func(t *testing.T, c Config) *DB {
			db := openSyncedDB(t, c)
			dbtest.Upload(t, db.Registry, "a", "key")
			claim(t, db)
			return db
		},
		"no list of owners": func(t *testing.T, c Config) *DB {
			db := openSyncedDB(t, c)
			dbtest.Upload(t, db.Registry, "a", "key") // by n1
			return db
		},
	} {
		t.Run(name, func(t *testing.T) {
			dbtest.RunOnEngines(t, func(t *testing.T, url string) {
				c := Config{URL: url}
				db := prepare(t, c)
				var backup bytes.Buffer
				_, err := db.Backup(t.Context(), &backup)
				testkit.Must(t, err)
				testkit.Must(t, db.Owners.Leave(t.Context()))
				_, err = db.Restore(t.Context(), bytes.NewReader(backup.Bytes()), true)
				testkit.Must(t, err)
				db = startNode(t, c, "n1")
				checkRefusal(t, "after the restore", db, errUnclaimed)
				claim(t, db)
				checkRefusal(t, "after the claim", db, nil)
			})
		})
	}
}

func TestSeatsLeaveWithTheirNodes(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		c := Config{URL: url}
		testkit.Must(t, startCloud(t, c).Owners.Leave(t.Context()))
		db := startNode(t, c, "n2")
		dbtest.ExecAll(t, db.pool, "UPDATE glimpse_members SET since = -1 WHERE node = 'n1'")
		testkit.Must(t, db.Owners.Leave(t.Context()))
		seats, err := engine.QueryStrings(t.Context(), db.pool, "SELECT node FROM glimpse_members WHERE "+isSeat)
		if err != nil || len(seats) != 1 || !strings.HasPrefix(seats[0], "n2 ") {
			t.Errorf("%q, %v", seats, err)
		}
	})
}

func TestPlaceIsTheDatabaseAndNotItsURL(t *testing.T) {
	dir := t.TempDir()
	testkit.Must(t, os.Symlink(dir, filepath.Join(dir, "link")))
	t.Chdir(dir)
	var places []string
	for _, same := range [][]string{
		{"mysql://a:old@127.0.0.1:3306/glance", "mysql+pymysql://b:new@127.0.0.1/glance?charset=utf8"},
		{"mysql://a:old@127.0.0.1/copy"},
		{"mysql://a:old@127.0.0.1:3307/glance"},
		{"sqlite:db", "sqlite:" + dir + "/db", "sqlite:///link/db"},
		{"sqlite:copy"},
	} {
		for i, url := range same {
			place := openDB(t, Config{URL: url, Held: strings.HasPrefix(url, "mysql")}).Owners.newUser("n1").place
			if i == 0 && slices.Contains(places, place) || i > 0 && place != places[len(places)-1] {
				t.Errorf("%s has the place %s among %v", url, place, places)
			}
			places = append(places, place)
		}
	}
}

func TestKeptKeysAreListedUnlessInUse(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db, ctx := openSyncedDB(t, Config{URL: url}), t.Context()
		for id, status := range map[string]image.Status{"deleted": image.Deleted, "restored": image.Queued} {
			properties := map[string]string{"cinder_encryption_key_id": "KEY of " + id}
			_, err := db.Images.Create(ctx, image.Image{
				ID: id, Status: image.Queued, Visibility: image.Private, Owner: new("p"), Properties: properties,
			})
			testkit.Must(t, errors.Join(err, db.Deletions.NoteKeptKey(ctx, id, "key of "+id)))
			if status == image.Deleted {
				_, err = db.Images.Update(ctx, id, func(m *image.Image) error { return m.SetStatus(status) })
				testkit.Must(t, err)
			}
		}
		keys, err := db.Deletions.KeptKeys(ctx)
		if err != nil || !slices.Equal(keys, []KeptKey{{"key of deleted", "deleted", "p"}}) {
			t.Fatalf("%v, %v", keys, err)
		}
		testkit.Must(t, db.Deletions.ForgetKeptKey(ctx, keys[0]))
		if keys, err := db.Deletions.KeptKeys(ctx); err != nil || len(keys) > 0 {
			t.Errorf("the second list: %v, %v", keys, err)
		}
	})
}
