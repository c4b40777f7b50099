// Package sqltest gives tests a registry on SQLite: a copy of an empty database, which takes a millisecond. Upload
// leases follow the virtual clock of testing/synctest.
package sqltest

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore"
)

// Store is a registry on SQLite.
type Store struct {
	Joined
	t    *testing.T
	path string
}

// New opens an empty registry for the test. Upload leases expire after uploadLease (0: the default).
func New(t *testing.T, uploadLease time.Duration) *Store {
	t.Helper()
	path := filepath.Join(MemoryDir(t), "registry.db")
	testkit.Must(t, CreateDatabase(path))
	return open(t, path, uploadLease)
}

// Copy returns a copy of the database.
func (s *Store) Copy() *Store {
	s.t.Helper()
	path := filepath.Join(MemoryDir(s.t), "copy.db")
	s.Exec("VACUUM INTO '" + path + "'")
	return open(s.t, path, 0)
}

func open(t *testing.T, path string, uploadLease time.Duration) *Store {
	t.Helper()
	db, err := sqlstore.Open(t.Context(), sqlstore.Config{URL: "sqlite:" + path, UploadLease: uploadLease, EventTargets: []string{"one", "two"}})
	testkit.Must(t, err)
	t.Cleanup(func() {
		if err := errors.Join(checkLocks(path), db.Close()); err != nil {
			t.Error(err)
		}
	})
	return &Store{Joined: JoinParts(db), t: t, path: path}
}

// MemoryDir creates a folder for the test, in memory if possible: write transactions wait for a disk.
func MemoryDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "glimpse-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// CreateDatabase creates the file of an empty registry.
func CreateDatabase(path string) error {
	b, err := emptyDatabase()
	if err != nil {
		return err
	}
	return os.WriteFile(path, b, 0o600)
}

// emptyDatabase returns the content of the file of an empty registry.
var emptyDatabase = sync.OnceValues(func() (_ []byte, err error) {
	dir, err := os.MkdirTemp("", "glimpse-schema-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	path := filepath.Join(dir, "registry.db")
	ctx := context.Background()
	db, err := sqlstore.Open(ctx, sqlstore.Config{URL: "sqlite:" + path})
	if err != nil {
		return nil, err
	}
	if err := errors.Join(db.Sync(ctx), db.Close()); err != nil {
		return nil, err
	}
	return os.ReadFile(path)
})

// ExpireUploadLeases ends the leases of all uploads and import tasks, for the reaper.
func (s *Store) ExpireUploadLeases() {
	s.t.Helper()
	testkit.Must(s.t, ExpireUploadLeases(s.path))
}

// PassDays makes the objects that stay in their stores for some days look old enough for the reaper.
func (s *Store) PassDays() {
	s.t.Helper()
	testkit.Must(s.t, PassDays(s.path))
}

// PassDays does the same for the registry in the given file.
func PassDays(path string) error {
	return execute(path, "UPDATE glimpse_kept_objects SET complete_since = MIN(complete_since, 1), unused_since = MIN(unused_since, 1)")
}

// Exec changes the database as another program would.
func (s *Store) Exec(statements ...string) {
	s.t.Helper()
	testkit.Must(s.t, execute(s.path, statements...))
}

// ExpireUploadLeases does the same for the registry in the given file.
func ExpireUploadLeases(path string) error {
	return execute(path, "UPDATE glimpse_uploads SET lease_until = 0", "UPDATE glimpse_tasks SET lease_until = 0",
		"UPDATE glimpse_copy_jobs SET due = due - 3600000000")
}

func execute(path string, statements ...string) error {
	// SQLite has no queue for its lock, and the services of a test may write almost without a gap.
	db, err := sql.Open("sqlite", path+"?_pragma=busy_timeout(120000)")
	if err != nil {
		return err
	}
	for _, s := range statements {
		_, serr := db.ExecContext(context.Background(), s)
		err = errors.Join(err, serr)
	}
	return errors.Join(err, db.Close())
}
