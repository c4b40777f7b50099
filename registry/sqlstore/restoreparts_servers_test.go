//go:build servers

package sqlstore

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
)

// smallLimit replaces the limits of 150 MB and 2 GB.
const smallLimit = 1 << 20

// openLimitedGalera opens an empty database on a server with a limit. The test must not run in parallel with others.
func openLimitedGalera(t *testing.T, variable string, value int) *DB {
	t.Helper()
	db := openDB(t, Config{URL: testenv.Galera(t).Database(t)[0]})
	before, err := db.readVariables(t.Context(), db.pool, variable)
	testkit.Must(t, err)
	testkit.Must(t, runStatements(t.Context(), db.pool, []string{fmt.Sprint("SET GLOBAL ", variable, " = ", value)}))
	t.Cleanup(func() {
		testkit.Must(t, runStatements(context.Background(), db.pool, []string{"SET GLOBAL " + variable + " = " + before[variable]}))
	})
	return db
}

// makeLargeBackup returns a backup with 300 expired holds, and with manifests of this size.
func makeLargeBackup(t *testing.T, size int) []byte {
	t.Helper()
	db := openSyncedDB(t, Config{URL: engines["sqlite"](t)})
	upload(t, db, "i1", "key")
	random, data := rand.NewChaCha8([32]byte{}), make([]byte, 16<<10)
	testkit.Must(t, db.write(t.Context(), "test", func(w *writer) error {
		for i := range size / len(data) {
			_, _ = random.Read(data)
			w.exec("INSERT INTO glimpse_manifest (content_key, segment, data) VALUES ('large', ?, ?)", i, data)
		}
		for i := range 300 {
			w.exec("INSERT INTO glimpse_holds (image_id, host, expires) VALUES ('i1', ?, 1)", fmt.Sprint("host", i))
		}
		return nil
	}))
	return backUp(t, db)
}

// checkRestored compares the records with those of a restore in one transaction.
func checkRestored(t *testing.T, db *DB, file []byte) {
	t.Helper()
	reference := openDB(t, Config{URL: engines["sqlite"](t)})
	_, err := reference.Restore(t.Context(), bytes.NewReader(file), false)
	testkit.Must(t, err)
	rowsOf := func(db *DB) []string {
		return slices.DeleteFunc(listRows(t, backUp(t, db)), func(row string) bool { return strings.HasPrefix(row, "{glimpse_holds ") })
	}
	if want, got := rowsOf(reference), rowsOf(db); !slices.Equal(want, got) {
		t.Errorf("%d rows, want %d: %.1000s", len(got), len(want), cmp.Diff(want, got))
	}
	held, err := queryStrings(t.Context(), db.pool, "SELECT host FROM glimpse_holds WHERE expires > "+db.dialect.currentTime()+" + ?",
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

func checkError(t *testing.T, what string, err error, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("%s: got %v, want %q", what, err, text)
		}
	}
}

// interruptRestore leaves what a killed process leaves: without a context, Restore sends no further statement.
func interruptRestore(t *testing.T, db *DB, file []byte) {
	t.Helper()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	_, err := db.Restore(ctx, &hookedFile{Reader: bytes.NewReader(file), halfway: func() error { interrupt(); return nil }}, false)
	checkError(t, "the restore", err, "interrupted", "half restored")
}

func TestLargeReplacementIsRefused(t *testing.T) {
	for _, c := range []struct {
		variable string
		value    int
	}{{galeraBytesLimit, smallLimit}, {galeraRowsLimit, 200}, {logBytesLimit, smallLimit}} {
		t.Run(c.variable, func(t *testing.T) {
			db, file := openLimitedGalera(t, c.variable, c.value), makeLargeBackup(t, 3*smallLimit)
			_, err := db.Restore(t.Context(), bytes.NewReader(file), true) // without records, there is nothing to keep
			testkit.Must(t, err)
			checkRestored(t, db, file)
			refusal := fmt.Sprint("the server has the limit ", c.variable, " = ", c.value)
			checkUnchanged(t, db, file, refusal)
			checkUnchanged(t, db, writeBackup(t, backupLine{Header: &backupHeader{Format: 1}}), refusal) // deleted rows count too
		})
	}
}

func TestReplacementNearTheLimitKeepsRecords(t *testing.T) {
	db := openLimitedGalera(t, galeraBytesLimit, smallLimit)
	testkit.Must(t, db.Sync(t.Context()))
	upload(t, db, "old", "old key")
	checkUnchanged(t, db, makeLargeBackup(t, smallLimit*9/10), fmt.Sprint("probably because of its limit ", galeraBytesLimit, " = ", smallLimit))
	file := makeLargeBackup(t, smallLimit/4)
	_, err := db.Restore(t.Context(), bytes.NewReader(file), true)
	testkit.Must(t, err)
	checkRestored(t, db, file)
}

func TestLargeBackupIsRestoredIntoGroup(t *testing.T) {
	t.Parallel()
	group := testenv.StartMySQLGroup(t, testenv.SinglePrimary, fmt.Sprint("--group-replication-transaction-size-limit=", smallLimit))
	db, file := openDB(t, Config{URL: group.Database(t)[0]}), makeLargeBackup(t, 3*smallLimit)
	interruptRestore(t, db, file)
	_, err := db.Restore(t.Context(), bytes.NewReader(file), false)
	testkit.Must(t, err)
	checkRestored(t, db, file)
	checkUnchanged(t, db, file, fmt.Sprint("the server has the limit ", groupBytesLimit, " = ", smallLimit))

	// With compression, only the server knows what fits.
	group.Servers[0].Exec(t, "SET GLOBAL binlog_transaction_compression = ON")
	db = openDB(t, Config{URL: db.config.URL})
	checkUnchanged(t, db, file, fmt.Sprint("probably because of its limit ", groupBytesLimit, " = ", smallLimit))
	for deleted := 1; deleted > 0; {
		deleted, err = db.runStatement(t.Context(), "test", "DELETE FROM glimpse_manifest LIMIT 32")
		testkit.Must(t, err)
	}
	lines := []backupLine{{Header: &backupHeader{Format: 1}}, {Table: &backupTable{"glimpse_setting", []string{"name", "value"}}}}
	for i := range 64 {
		lines = append(lines, backupLine{Row: []any{fmt.Sprint(i), strings.Repeat("x", smallLimit/32)}})
	}
	_, err = db.Restore(t.Context(), bytes.NewReader(writeBackup(t, lines...)), true)
	testkit.Must(t, err)
}

func TestInterruptedRestoreIsRefusedAndRepeated(t *testing.T) {
	db, file := openLimitedGalera(t, galeraBytesLimit, smallLimit), makeLargeBackup(t, 4*smallLimit)
	interruptRestore(t, db, file)

	_, err := db.Backup(t.Context(), io.Discard)
	checkError(t, "backup", err, "half restored")
	_, err = db.CheckSchema(t.Context())
	checkError(t, "check", err, "half restored")
	checkError(t, "a node", openDB(t, Config{URL: db.config.URL, AcceptSchema: incompleteMark}).Sync(t.Context()), "half restored")
	checkError(t, "a reading command", db.ReadEarlierSchema(t.Context()), "half restored")
	checkError(t, "a writing command", db.UpgradeEarlierSchema(t.Context()), "half restored")
	for _, commit := range []string{"5a96a975", "f6c6250a"} { // 0.3.0 and 0.4.0
		release := testenv.BuildRelease(t, commit)
		// The error of a release advises to accept the revision.
		for accepted, named := range map[string]string{"none": incompleteMark, incompleteMark: runMarkPrefix} {
			node := testenv.ReleasedGlimpse(t, release, "registry.url="+db.config.URL, "registry.accept_schema="+accepted)
			out, err := testenv.TryRun(t, nil, release.Binary, append([]string{"serve"}, node.Args()...)...)
			if err == nil || !strings.Contains(fmt.Sprint(out, err), named) {
				t.Errorf("%s accepts %s: %v: %s", commit, accepted, err, out)
			}
		}
	}

	interruptRestore(t, db, file)
	file = makeLargeBackup(t, 0) // the rows of the large one still need several parts
	_, err = db.Restore(t.Context(), bytes.NewReader(file), false)
	testkit.Must(t, err)
	checkRestored(t, db, file)
}

func TestFailedRestoreInPartsLeavesNoRecords(t *testing.T) {
	db, file := openLimitedGalera(t, galeraBytesLimit, smallLimit), makeLargeBackup(t, 4*smallLimit)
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
	db, file := openLimitedGalera(t, galeraBytesLimit, smallLimit), makeLargeBackup(t, 0)
	testkit.Must(t, db.Sync(t.Context()))
	paused := &partWriter{pool: db.pool}
	testkit.Must(t, paused.begin(t.Context(), db))
	paused.mark()
	testkit.Must(t, paused.Rollback())
	_, err := db.Restore(t.Context(), bytes.NewReader(file), false)
	testkit.Must(t, err)
	checkError(t, "the paused restore", paused.undo(), "another restore")
	checkRestored(t, db, file)
}
