package sqlstore

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestMain(m *testing.M) { testenv.Main(m) }

// key is a metadata_encryption_key.
const key = "0123456789abcdef0123456789abcdef"

// engines create an empty database. A test that isn't about one of them uses runOnEngines.
var engines = map[string]func(t *testing.T) string{
	"sqlite":  func(t *testing.T) string { return "sqlite:" + filepath.Join(memoryDir(t), "a b?%41.db") },
	"mariadb": func(t *testing.T) string { return testenv.MariaDB(t) },
	"mysql":   func(t *testing.T) string { return testenv.MySQL(t) },
}

// engineNames adds MySQL to the engines of make test-servers. The tests of other packages leave it out, to save time.
func engineNames() []string {
	names := testenv.Engines()
	if slices.Contains(names, "mariadb") {
		return append(names, "mysql")
	}
	return names
}

// memoryDir returns a folder in memory, if possible. On a disk, most of the time would be spent waiting for writes.
func memoryDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "glimpse-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// syncedCopies are much faster than the migrations on these servers.
var syncedCopies = map[string]func(testing.TB) string{"mariadb": testenv.MariaDBCopies(syncURL), "mysql": testenv.MySQLCopies(syncURL)}

func syncURL(t testing.TB, url string) {
	db, err := Open(t.Context(), Config{URL: url})
	testkit.Must(t, err)
	testkit.Must(t, errors.Join(db.Sync(t.Context()), db.Close()))
}

// newSyncedURL returns a database with all tables, and without records.
func newSyncedURL(t *testing.T, engine string) string {
	if newCopy := syncedCopies[engine]; newCopy != nil {
		return newCopy(t)
	}
	url := engines[engine](t)
	syncURL(t, url)
	return url
}

// runOnEngines gives the test a database of newSyncedURL.
func runOnEngines(t *testing.T, test func(t *testing.T, url string)) {
	for _, name := range engineNames() {
		t.Run(name, func(t *testing.T) { test(t, newSyncedURL(t, name)) })
	}
}

// runWithoutTables is runOnEngines for the tests of the first Sync.
func runWithoutTables(t *testing.T, test func(t *testing.T, url string)) {
	for _, name := range engineNames() {
		t.Run(name, func(t *testing.T) { test(t, engines[name](t)) })
	}
}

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
