//go:build servers

package sqlstore

import (
	"log/slog"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
)

// ordinaryUser returns the URL of an account that has rights only in its database, like the one of Glance.
func ordinaryUser(t *testing.T, dsn string) string {
	limited, _ := limitedServer(t, dsn, 0)
	return limited
}

// The test is not parallel, because read_only affects the whole server.
func TestReadOnlyServer(t *testing.T) {
	for _, c := range []struct {
		name    string
		open    func(testing.TB) string
		on, off string
	}{
		{"mariadb", testenv.MariaDB, "SET GLOBAL read_only = 1", "SET GLOBAL read_only = 0"},
		{"mysql", testenv.MySQL, "SET GLOBAL super_read_only = 1", "SET GLOBAL read_only = 0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var log testkit.Log
			dsn := c.open(t)
			admin, db := openDB(t, Config{URL: dsn}), openDB(t, Config{URL: ordinaryUser(t, dsn), Log: slog.New(slog.NewTextHandler(&log, nil))})
			m := createImage(t, db, newQueuedImage())
			_, err := db.InitSetting(t.Context(), "secret", "first")
			testkit.Must(t, err)
			isReadOnly := func() bool { is, _ := db.ReadOnly(); return is }

			execAll(t, admin, c.on)
			defer execAll(t, admin, c.off)
			testkit.WaitUntil(t, "an idle node notices the change", isReadOnly)
			_, err = db.Create(t.Context(), newQueuedImage())
			if !registry.IsReadOnly(err) || !strings.Contains(err.Error(), "read-only") {
				t.Errorf("a write: %v", err)
			}
			checkKind(t, err, image.Unavailable)
			getImage(t, db, m.ID)
			if secret, err := db.InitSetting(t.Context(), "secret", "second"); secret != "first" {
				t.Errorf("an existing setting: %q, %v", secret, err)
			}
			if _, err := db.Optimize(t.Context()); !registry.IsReadOnly(err) || strings.Contains(err.Error(), "retryable") {
				t.Errorf("a change of the schema: %v", err)
			}
			if text := log.String(); strings.Count(text, "server is read-only") != 1 || strings.Contains(text, "bad connection") {
				t.Errorf("the log: %s", text)
			}
			checkRefusalEndsConnection(t, db)

			execAll(t, admin, c.off)
			testkit.WaitUntil(t, "an idle node notices the end", func() bool { return !isReadOnly() })
			createImage(t, db, newQueuedImage())
		})
	}
}

// A busy pool has no idle connections to close. Each one must leave the former primary after its own refusal.
func checkRefusalEndsConnection(t *testing.T, db *DB) {
	t.Helper()
	conn, err := db.pool.Conn(t.Context())
	testkit.Must(t, err)
	defer conn.Close()
	tx, err := conn.BeginTx(t.Context(), nil)
	testkit.Must(t, err)
	defer tx.Rollback()
	if _, err := tx.ExecContext(t.Context(), "UPDATE images SET min_disk = 1"); err == nil {
		t.Fatal("the server accepts a write")
	}
	if _, err := tx.ExecContext(t.Context(), "DO 1"); err == nil {
		t.Error("the connection is still open")
	}
}

func TestUserWhoMayWriteSeesNoReadOnlyServer(t *testing.T) {
	db := openSyncedDB(t, Config{URL: testenv.MariaDB(t)})
	execAll(t, db, "SET GLOBAL read_only = 1")
	defer execAll(t, db, "SET GLOBAL read_only = 0")
	testkit.Must(t, db.monitor.checkServer(t.Context()))
	if readOnly, _ := db.ReadOnly(); readOnly {
		t.Error("the server counts as read-only")
	}
}
