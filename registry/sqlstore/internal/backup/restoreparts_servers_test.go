//go:build servers

package backup_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/backup"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/sqltest"

	"github.com/google/go-cmp/cmp"
)

// smallLimit replaces the limits of 150 MB and 2 GB.
const smallLimit = 1 << 20

// openLimitedGalera opens an empty database on a server with a limit. The test must not run in parallel with others.
func openLimitedGalera(t *testing.T, variable string, value int) *sqltest.Parts {
	t.Helper()
	db := sqltest.Open(t, sqlstore.Config{URL: testenv.Galera(t).Database(t)[0]})
	before, err := db.Pool.ReadVariables(t.Context(), db.Pool, variable)
	testkit.Must(t, err)
	testkit.Must(t, engine.RunStatements(t.Context(), db.Pool.DB, []string{fmt.Sprint("SET GLOBAL ", variable, " = ", value)}))
	t.Cleanup(func() {
		testkit.Must(t, engine.RunStatements(context.Background(), db.Pool.DB, []string{"SET GLOBAL " + variable + " = " + before[variable]}))
	})
	return db
}

// makeLargeBackup returns a backup with 300 expired holds, and with manifests of this size.
func makeLargeBackup(t *testing.T, size int) []byte {
	t.Helper()
	db := sqltest.OpenSynced(t, sqlstore.Config{URL: dbtest.Engines["sqlite"](t)})
	dbtest.Upload(t, db, "i1", "key")
	random, data := rand.NewChaCha8([32]byte{}), make([]byte, 16<<10)
	testkit.Must(t, db.Pool.Write(t.Context(), "test", func(w *engine.Tx) error {
		for i := range size / len(data) {
			_, _ = random.Read(data)
			w.Exec("INSERT INTO glimpse_manifest (content_key, segment, data) VALUES ('large', ?, ?)", i, data)
		}
		for i := range 300 {
			w.Exec("INSERT INTO glimpse_holds (image_id, host, expires) VALUES ('i1', ?, 1)", fmt.Sprint("host", i))
		}
		return nil
	}))
	return backUp(t, db)
}

// checkRestored compares the records with those of a restore in one transaction.
func checkRestored(t *testing.T, db *sqltest.Parts, file []byte) {
	t.Helper()
	reference := sqltest.Open(t, sqlstore.Config{URL: dbtest.Engines["sqlite"](t)})
	_, err := reference.Restore(t.Context(), bytes.NewReader(file), false)
	testkit.Must(t, err)
	rowsOf := func(db *sqltest.Parts) []string {
		return slices.DeleteFunc(listRows(t, backUp(t, db)), func(row string) bool { return strings.HasPrefix(row, "{glimpse_holds ") })
	}
	if want, got := rowsOf(reference), rowsOf(db); !slices.Equal(want, got) {
		t.Errorf("%d rows, want %d: %.1000s", len(got), len(want), cmp.Diff(want, got))
	}
	held, err := engine.QueryStrings(t.Context(), db.Pool, "SELECT host FROM glimpse_holds WHERE expires > "+db.Pool.Dialect.CurrentTime()+" + ?",
		registry.HoldLife.Microseconds()/2)
	if err != nil || len(held) != 300 {
		t.Errorf("%d renewed holds: %v", len(held), err)
	}
	testkit.Must(t, db.Sync(t.Context()))
}

// hookedFile calls halfway in the middle of the second reading, which inserts the rows.
type hookedFile struct {
	*bytes.Reader
	halfway   func() error
	isRewound bool
}

func (f *hookedFile) Seek(offset int64, whence int) (int64, error) {
	f.isRewound = true
	return f.Reader.Seek(offset, whence)
}

func (f *hookedFile) Read(b []byte) (int, error) {
	if f.isRewound && int64(f.Len()) < f.Size()/2 {
		f.isRewound = false
		if err := f.halfway(); err != nil {
			return 0, err
		}
	}
	return f.Reader.Read(b)
}

// interruptRestore leaves what a killed process leaves: without a context, Restore sends no further statement.
func interruptRestore(t *testing.T, db *sqltest.Parts, file []byte) {
	t.Helper()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	_, err := db.Restore(ctx, &hookedFile{Reader: bytes.NewReader(file), halfway: func() error { interrupt(); return nil }}, false)
	backup.CheckError(t, "the restore", err, "interrupted", "half restored")
}

func TestLargeReplacementIsRefused(t *testing.T) {
	for _, c := range []struct {
		variable string
		value    int
	}{{backup.GaleraBytesLimit, smallLimit}, {backup.GaleraRowsLimit, 200}, {backup.LogBytesLimit, smallLimit}} {
		t.Run(c.variable, func(t *testing.T) {
			db, file := openLimitedGalera(t, c.variable, c.value), makeLargeBackup(t, 3*smallLimit)
			_, err := db.Restore(t.Context(), bytes.NewReader(file), true) // without records, there is nothing to keep
			testkit.Must(t, err)
			checkRestored(t, db, file)
			refusal := fmt.Sprint("the server has the limit ", c.variable, " = ", c.value)
			checkUnchanged(t, db, file, refusal)
			checkUnchanged(t, db, backup.WriteBackup(t, backup.Line{Header: &backup.Header{Format: 1}}), refusal) // deleted rows count too
		})
	}
}

func TestReplacementNearTheLimitKeepsRecords(t *testing.T) {
	db := openLimitedGalera(t, backup.GaleraBytesLimit, smallLimit)
	testkit.Must(t, db.Sync(t.Context()))
	dbtest.Upload(t, db, "old", "old key")
	checkUnchanged(t, db, makeLargeBackup(t, smallLimit*9/10), fmt.Sprint("probably because of its limit ", backup.GaleraBytesLimit, " = ", smallLimit))
	file := makeLargeBackup(t, smallLimit/4)
	_, err := db.Restore(t.Context(), bytes.NewReader(file), true)
	testkit.Must(t, err)
	checkRestored(t, db, file)
}

func TestLargeBackupIsRestoredIntoGroup(t *testing.T) {
	t.Parallel()
	group := testenv.StartMySQLGroup(t, testenv.SinglePrimary, fmt.Sprint("--group-replication-transaction-size-limit=", smallLimit))
	db, file := sqltest.Open(t, sqlstore.Config{URL: group.Database(t)[0]}), makeLargeBackup(t, 3*smallLimit)
	interruptRestore(t, db, file)
	_, err := db.Restore(t.Context(), bytes.NewReader(file), false)
	testkit.Must(t, err)
	checkRestored(t, db, file)
	checkUnchanged(t, db, file, fmt.Sprint("the server has the limit ", backup.GroupBytesLimit, " = ", smallLimit))

	// With compression, only the server knows what fits.
	group.Servers[0].Exec(t, "SET GLOBAL binlog_transaction_compression = ON")
	db = sqltest.Open(t, sqlstore.Config{URL: db.URL})
	checkUnchanged(t, db, file, fmt.Sprint("probably because of its limit ", backup.GroupBytesLimit, " = ", smallLimit))
	for deleted := true; deleted; {
		deleted, err = db.Pool.TryUpdate(t.Context(), "test", "DELETE FROM glimpse_manifest LIMIT 32")
		testkit.Must(t, err)
	}
	lines := []backup.Line{{Header: &backup.Header{Format: 1}}, {Table: &backup.Table{Name: "glimpse_setting", Columns: []string{"name", "value"}}}}
	for i := range 64 {
		lines = append(lines, backup.Line{Row: []any{fmt.Sprint(i), strings.Repeat("x", smallLimit/32)}})
	}
	_, err = db.Restore(t.Context(), bytes.NewReader(backup.WriteBackup(t, lines...)), true)
	testkit.Must(t, err)
}

func TestInterruptedRestoreIsRefusedAndRepeated(t *testing.T) {
	db, file := openLimitedGalera(t, backup.GaleraBytesLimit, smallLimit), makeLargeBackup(t, 4*smallLimit)
	interruptRestore(t, db, file)

	_, err := db.Backup(t.Context(), io.Discard)
	backup.CheckError(t, "backup", err, "half restored")
	_, err = db.CheckSchema(t.Context())
	backup.CheckError(t, "check", err, "half restored")
	backup.CheckError(t, "a node", sqltest.Open(t, sqlstore.Config{URL: db.URL, AcceptSchema: backup.IncompleteMark}).Sync(t.Context()), "half restored")
	backup.CheckError(t, "a reading command", db.ReadEarlierSchema(t.Context()), "half restored")
	backup.CheckError(t, "a writing command", db.UpgradeEarlierSchema(t.Context()), "half restored")

	interruptRestore(t, db, file)
	file = makeLargeBackup(t, 0) // the rows of the large one still need several parts
	_, err = db.Restore(t.Context(), bytes.NewReader(file), false)
	testkit.Must(t, err)
	checkRestored(t, db, file)
}

func TestFailedRestoreInPartsLeavesNoRecords(t *testing.T) {
	db, file := openLimitedGalera(t, backup.GaleraBytesLimit, smallLimit), makeLargeBackup(t, 4*smallLimit)
	_, err := db.Restore(t.Context(), &hookedFile{Reader: bytes.NewReader(file), halfway: func() error { return io.ErrClosedPipe }}, false)
	if image.KindOf(err) != image.Invalid || strings.Contains(err.Error(), "half restored") {
		t.Error(err)
	}
	if rows := listRows(t, backUp(t, db)); len(rows) > 0 {
		t.Errorf("%d rows are left", len(rows))
	}
}

// A restore pauses between two parts, loses the schema lock, and continues after another restore.
func TestOvertakenRestoreStops(t *testing.T) {
	db, file := openLimitedGalera(t, backup.GaleraBytesLimit, smallLimit), makeLargeBackup(t, 0)
	testkit.Must(t, db.Sync(t.Context()))
	undo := backup.PauseRestore(t, db.Backups)
	_, err := db.Restore(t.Context(), bytes.NewReader(file), false)
	testkit.Must(t, err)
	backup.CheckError(t, "the paused restore", undo(), "another restore")
	checkRestored(t, db, file)
}
