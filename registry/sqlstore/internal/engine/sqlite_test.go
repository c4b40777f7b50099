package engine_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/sqltest"
)

func TestSQLiteFilesAreReadableByTheirOwnerOnly(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0))
	check := func(t *testing.T, path string, want int) {
		t.Helper()
		files, err := filepath.Glob(path + "*")
		if err != nil || len(files) != want {
			t.Errorf("%q, want %d files (%v)", files, want, err)
		}
		for _, file := range files {
			if st, err := os.Stat(file); err != nil || st.Mode().Perm() != 0o600 {
				t.Errorf("%s: %v (%v)", file, st.Mode(), err)
			}
		}
	}
	t.Run("new", func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "r.db")
		pool, err := engine.OpenSQLite(path)
		testkit.Must(t, err)
		defer pool.Close()
		check(t, path, 1) // before SQLite opens it
		db := sqltest.OpenSynced(t, sqlstore.Config{URL: "sqlite:" + path})
		if _, err := db.InitSetting(t.Context(), "a", "b"); err != nil {
			t.Fatal(err)
		}
		check(t, path, 4) // with the lock, the log and its index
	})
	t.Run("of an earlier version", func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "r.db")
		for _, suffix := range []string{"", "-wal", "-shm", "-journal"} {
			testkit.Must(t, os.WriteFile(path+suffix, nil, 0o644))
		}
		testkit.Must(t, engine.MakePrivate(path))
		check(t, path, 4)
	})
	t.Run("a folder", func(t *testing.T) {
		if err := engine.MakePrivate(t.TempDir()); err == nil {
			t.Error("a folder is no database")
		}
	})
}

func TestBusyWriterOfSQLiteStarvesNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool, err := engine.Open(t.Context(), engine.Config{
			URL: "sqlite:" + filepath.Join(t.TempDir(), "r.db"), MaxOpenConns: 4,
			Log: slog.Default(), Observe: func(string, time.Duration) {},
		})
		testkit.Must(t, err)
		defer pool.Close()
		var order []string
		write := func(name string, meanwhile func()) {
			err := pool.Write(t.Context(), name, func(*engine.Tx) error {
				meanwhile()
				order = append(order, name)
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		}
		var other sync.WaitGroup
		write("busy", func() {
			other.Go(func() { write("other", func() {}) })
			synctest.Wait()
		})
		write("busy", func() {})
		if other.Wait(); !slices.Equal(order, []string{"busy", "other", "busy"}) {
			t.Errorf("order of the transactions: %v", order)
		}
	})
}
