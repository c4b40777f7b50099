package sqlstore

import (
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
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
