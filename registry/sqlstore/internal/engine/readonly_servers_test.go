//go:build servers

package engine_test

import (
	"log/slog"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/sqltest"
)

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
			admin, db := sqltest.Open(t, sqlstore.Config{URL: dsn}), sqltest.Open(t, sqlstore.Config{URL: dbtest.OrdinaryUser(t, dsn), Log: slog.New(slog.NewTextHandler(&log, nil))})
			m := dbtest.CreateImage(t, db, dbtest.NewQueuedImage())
			_, err := db.InitSetting(t.Context(), "secret", "first")
			testkit.Must(t, err)
			isReadOnly := func() bool { is, _ := db.ReadOnly(); return is }

			dbtest.ExecAll(t, admin.Pool, c.on)
			defer dbtest.ExecAll(t, admin.Pool, c.off)
			testkit.WaitUntil(t, "an idle node notices the change", isReadOnly)
			_, err = db.Create(t.Context(), dbtest.NewQueuedImage())
			if image.KindOf(err) != image.Unavailable || !registry.IsReadOnly(err) || !strings.Contains(err.Error(), "read-only") {
				t.Errorf("a write: %v", err)
			}
			dbtest.GetImage(t, db, m.ID)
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

			dbtest.ExecAll(t, admin.Pool, c.off)
			testkit.WaitUntil(t, "an idle node notices the end", func() bool { return !isReadOnly() })
			dbtest.CreateImage(t, db, dbtest.NewQueuedImage())
		})
	}
}

// A busy pool has no idle connections to close. Each one must leave the former primary after its own refusal.
func checkRefusalEndsConnection(t *testing.T, db *sqltest.Parts) {
	t.Helper()
	conn, err := db.Pool.Conn(t.Context())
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
	db := sqltest.OpenSynced(t, sqlstore.Config{URL: testenv.MariaDB(t)})
	dbtest.ExecAll(t, db.Pool, "SET GLOBAL read_only = 1")
	defer dbtest.ExecAll(t, db.Pool, "SET GLOBAL read_only = 0")
	testkit.Must(t, db.Pool.Probe(t.Context()))
	if readOnly, _ := db.ReadOnly(); readOnly {
		t.Error("the server counts as read-only")
	}
}
