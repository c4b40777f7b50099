package sqlstore

import (
	"testing"
	"testing/synctest"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore/internal/dbtest"
)

func TestMain(m *testing.M) { testenv.Main(m) }

// openDB opens without Sync.
func openDB(t *testing.T, cfg Config) *DB {
	t.Helper()
	db, err := Open(t.Context(), cfg)
	testkit.Must(t, err)
	t.Cleanup(func() {
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	})
	return db
}

func openSyncedDB(t *testing.T, cfg Config) *DB {
	t.Helper()
	db := openDB(t, cfg)
	testkit.Must(t, db.Sync(t.Context()))
	return db
}

// runWithVirtualClock gives the test a database on SQLite, whose clock moves only when the test sleeps.
func runWithVirtualClock(t *testing.T, test func(t *testing.T, db *DB)) {
	synctest.Test(t, func(t *testing.T) { test(t, openSyncedDB(t, Config{URL: dbtest.Engines["sqlite"](t)})) })
}
