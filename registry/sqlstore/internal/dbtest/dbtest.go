package dbtest

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/internal/schema"
)

// Key is a metadata_encryption_key.
const Key = "0123456789abcdef0123456789abcdef"

// Engines create an empty database. A test that isn't about one of them uses RunOnEngines.
var Engines = map[string]func(t *testing.T) string{
	"sqlite":  func(t *testing.T) string { return "sqlite:" + filepath.Join(MemoryDir(t), "a b?%41.db") },
	"mariadb": func(t *testing.T) string { return testenv.MariaDB(t) },
	"mysql":   func(t *testing.T) string { return testenv.MySQL(t) },
}

// EngineNames adds MySQL to the engines of make test-servers. The tests of other packages leave it out, to save time.
func EngineNames() []string {
	names := testenv.Engines()
	if slices.Contains(names, "mariadb") {
		return append(names, "mysql")
	}
	return names
}

// MemoryDir returns a folder in memory, if possible. On a disk, most of the time would be spent waiting for writes.
func MemoryDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "glimpse-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// syncedCopies are much faster than the migrations on these servers.
var syncedCopies = map[string]func(testing.TB) string{"mariadb": testenv.MariaDBCopies(syncURL), "mysql": testenv.MySQLCopies(syncURL)}

func connect(t testing.TB, url string) *engine.Pool {
	pool, err := engine.Open(t.Context(), engine.Config{
		URL: url, MaxOpenConns: 8, Log: slog.New(slog.DiscardHandler), Observe: func(string, time.Duration) {},
	})
	testkit.Must(t, err)
	return pool
}

// newSchema returns a Schema that can't upgrade the records of an earlier version.
func newSchema(pool *engine.Pool) *schema.Schema {
	return schema.New(pool, schema.Config{Log: slog.New(slog.DiscardHandler)})
}

func syncURL(t testing.TB, url string) {
	pool := connect(t, url)
	testkit.Must(t, errors.Join(newSchema(pool).Sync(t.Context()), pool.Close()))
}

// OpenPool connects to a database until the end of the test, and creates its tables if it has none.
func OpenPool(t *testing.T, url string) (*engine.Pool, *schema.Schema) {
	pool := connect(t, url)
	t.Cleanup(func() { testkit.Must(t, pool.Close()) })
	tables := newSchema(pool)
	testkit.Must(t, tables.Sync(t.Context()))
	return pool, tables
}

// NewSyncedURL returns a database with all tables, and without records.
func NewSyncedURL(t *testing.T, name string) string {
	if newCopy := syncedCopies[name]; newCopy != nil {
		return newCopy(t)
	}
	url := Engines[name](t)
	syncURL(t, url)
	return url
}

// RunOnEngines gives the test a database of NewSyncedURL.
func RunOnEngines(t *testing.T, test func(t *testing.T, url string)) {
	for _, name := range EngineNames() {
		t.Run(name, func(t *testing.T) { test(t, NewSyncedURL(t, name)) })
	}
}

// RunWithoutTables is RunOnEngines for the tests of the first Sync.
func RunWithoutTables(t *testing.T, test func(t *testing.T, url string)) {
	for _, name := range EngineNames() {
		t.Run(name, func(t *testing.T) { test(t, Engines[name](t)) })
	}
}

// ResetSchema replaces Glimpse's tables by the empty ones of a version.
func ResetSchema(t *testing.T, pool *engine.Pool, version int64) {
	t.Helper()
	slow, err := pool.OpenSlowPool("")
	testkit.Must(t, err)
	defer slow.Close()
	tables, err := pool.ListTables(t.Context(), slow)
	testkit.Must(t, err)
	for _, table := range tables {
		if strings.HasPrefix(table, engine.TablePrefix) {
			testkit.Must(t, engine.RunStatements(t.Context(), slow, []string{"DROP TABLE " + table}))
		}
	}
	p, err := newSchema(pool).NewMigrations(t.Context(), slow)
	testkit.Must(t, err)
	_, err = p.UpTo(t.Context(), version)
	testkit.Must(t, err)
}

// ExecAll executes statements as another program would.
func ExecAll(t *testing.T, pool *engine.Pool, statements ...string) {
	t.Helper()
	testkit.Must(t, engine.RunStatements(t.Context(), pool.DB, statements))
}

// RunOnServers runs a test that mostly waits on both servers at the same time.
func RunOnServers(t *testing.T, test func(t *testing.T, url string)) {
	t.Parallel()
	for name, open := range map[string]func(testing.TB) string{"mariadb": testenv.MariaDB, "mysql": testenv.MySQL} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, open(t))
		})
	}
}
