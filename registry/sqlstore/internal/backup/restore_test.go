package backup

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/internal/schema"

	"github.com/go-sql-driver/mysql"
)

const (
	countMarks   = "SELECT COUNT(*) FROM alembic_version WHERE version_num LIKE 'glimpse%'"
	addMark      = "INSERT INTO alembic_version VALUES ('" + incompleteMark + "')"
	addOldRecord = "INSERT INTO glimpse_setting VALUES ('old', 'value')"
	listRecords  = "SELECT name FROM glimpse_setting"
)

// twoRowsInPart lets tests use parts on SQLite, which has no limits.
var twoRowsInPart = limitOf(galeraRowsLimit, 2*partsPerLimit)

func openArchiver(t *testing.T) *Archiver {
	pool, tables := dbtest.OpenPool(t, dbtest.Engines["sqlite"](t))
	return New(pool, tables, Config{AdaptRecords: func(*PartWriter, bool) {}})
}

// backupOfSettings returns the lines of a backup with settings of these names.
func backupOfSettings(names ...string) []backupLine {
	lines := []backupLine{{Header: &backupHeader{Format: 1}}, {Table: &backupTable{"glimpse_setting", []string{"name", "value"}}}}
	for _, name := range names {
		lines = append(lines, backupLine{Row: []any{name, ""}})
	}
	return lines
}

func fileOf(t *testing.T, lines []backupLine) *bytes.Reader {
	return bytes.NewReader(WriteBackup(t, lines...))
}

func TestOnlyDatabaseWithoutRecordsIsRestoredInParts(t *testing.T) {
	a := openArchiver(t)
	fullLog := limitOf(logBytesLimit, 100)
	fullLog.logsDeletedRows = true
	for _, c := range []struct {
		name, change                string
		limits                      transactionLimits
		size                        TransactionSize
		replace, inParts, isRefused bool
	}{
		{name: "small backup", limits: twoRowsInPart, size: TransactionSize{Rows: 2}},
		{name: "large backup", limits: twoRowsInPart, size: TransactionSize{Rows: 3}, inParts: true},
		{name: "records", change: addOldRecord, limits: twoRowsInPart, size: TransactionSize{Rows: 15}, replace: true},
		{name: "deleted rows count", limits: twoRowsInPart, size: TransactionSize{Rows: 16}, isRefused: true},
		{name: "deleted bytes are not logged", limits: limitOf(logBytesLimit, 100), size: TransactionSize{Bytes: 100}, replace: true},
		{name: "deleted bytes are logged", limits: fullLog, size: TransactionSize{Bytes: 100}, isRefused: true},
		{name: "half restored", change: addMark, limits: twoRowsInPart, inParts: true},
	} {
		dbtest.ExecAll(t, a.pool, engine.SplitStatements(c.change)...)
		p, err := a.fitIntoLimits(t.Context(), restorePlan{limits: c.limits, replace: true}, c.size)
		if c.isRefused {
			CheckError(t, c.name, err, "the server has the limit "+c.limits.String())
		} else if err != nil || p.replace != c.replace || p.inParts != c.inParts {
			t.Errorf("%s: %+v, %v", c.name, p, err)
		}
	}
	if p, err := a.planRestore(t.Context(), TransactionSize{1, maxPartBytes}, false); err != nil || p.inParts {
		t.Errorf("without limits: %+v, %v", p, err)
	}
}

func TestMarksStayUntilTheLastPart(t *testing.T) {
	a := openArchiver(t)
	a.config.AdaptRecords = func(w *PartWriter, _ bool) { // the pool sees only committed parts
		dbtest.CheckRows(t, a.pool, listRecords, "a b c d")
		// SQLite has a LIMIT only for SELECT. The value tells the parts from each other.
		w.ExecInParts(TransactionSize{Rows: 1}, "INSERT INTO glimpse_keep_rates SELECT name, (SELECT COUNT(*) FROM glimpse_keep_rates)"+
			" FROM glimpse_setting WHERE name NOT IN (SELECT site FROM glimpse_keep_rates)")
		dbtest.CheckRows(t, a.pool, "SELECT booked_until FROM glimpse_keep_rates", "0 0 2 2 4")
		dbtest.CheckRows(t, a.pool, countMarks, "2")
	}
	file := fileOf(t, backupOfSettings("a", "b", "c", "d", "e"))
	testkit.Must(t, a.restoreRecords(t.Context(), file, restorePlan{limits: twoRowsInPart, inParts: true}, &RestoreReport{}))
	dbtest.CheckRows(t, a.pool, listRecords, "a b c d e")
	dbtest.CheckRows(t, a.pool, countMarks, "0")
}

func TestOnlyRestoreAcceptsHalfRestoredDatabase(t *testing.T) {
	a := openArchiver(t)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	a.config.AdaptRecords = func(*PartWriter, bool) { interrupt() }
	err := a.restoreRecords(ctx, fileOf(t, backupOfSettings("a", "b", "c")), restorePlan{limits: twoRowsInPart, inParts: true}, &RestoreReport{})
	CheckError(t, "restore", err, "interrupted", "half restored")
	_, err = a.Backup(t.Context(), io.Discard)
	CheckError(t, "backup", err, "half restored")
	_, err = a.Restore(t.Context(), fileOf(t, backupOfSettings("new")), false)
	testkit.Must(t, err)
	dbtest.CheckRows(t, a.pool, listRecords, "new")
	dbtest.CheckRows(t, a.pool, countMarks, "0")
}

func TestRestoreWritesOnlyWithItsOwnMark(t *testing.T) {
	a := openArchiver(t)
	undo := PauseRestore(t, a)
	dbtest.ExecAll(t, a.pool, "DELETE FROM alembic_version WHERE version_num LIKE 'glimpse%'", addOldRecord)
	PauseRestore(t, a)
	CheckError(t, "the first restore", undo(), "another restore")
	dbtest.CheckRows(t, a.pool, listRecords, "old")
	dbtest.CheckRows(t, a.pool, countMarks, "2")
}

func TestRestoreChecksBeforeSchemaAndInTransaction(t *testing.T) {
	a := openArchiver(t)
	dbtest.ResetSchema(t, a.pool, 3)
	dbtest.ExecAll(t, a.pool, addOldRecord)
	_, err := a.Restore(t.Context(), fileOf(t, backupOfSettings("new")), false)
	CheckError(t, "the plan", err, "contains records")
	_, err = a.Restore(t.Context(), fileOf(t, append(backupOfSettings(), backupLine{Row: []any{1, 2}})), true)
	CheckError(t, "a wrong value", err, "damaged")
	_, err = a.Restore(t.Context(), bytes.NewReader(append(WriteBackup(t, backupOfSettings()...), "more data"...)), true)
	CheckError(t, "a wrong end", err, "damaged")
	dbtest.CheckRows(t, a.pool, "SELECT MAX(version_id) FROM "+schema.VersionTable, "3")
	for _, inParts := range []bool{false, true} { // the record has arrived after the plan
		err := a.restoreRecords(t.Context(), fileOf(t, backupOfSettings("new")), restorePlan{inParts: inParts}, &RestoreReport{})
		if image.KindOf(err) != image.Conflict || strings.Contains(err.Error(), "half restored") {
			t.Errorf("in parts: %v: %v", inParts, err)
		}
		dbtest.CheckRows(t, a.pool, listRecords, "old")
		dbtest.CheckRows(t, a.pool, countMarks, "0")
	}
}

func TestReplacementKeepsRecordsAfterAnyError(t *testing.T) {
	a := openArchiver(t)
	dbtest.ExecAll(t, a.pool, addOldRecord)
	later := backupLine{Table: &backupTable{"glimpse_later", []string{"id"}}}
	newest, err := a.newestSchema(t.Context())
	testkit.Must(t, err)
	for _, c := range []struct {
		lines []backupLine
		want  string
	}{
		{[]backupLine{{Header: &backupHeader{Format: backupFormat + 1}}}, "newer version"},
		{[]backupLine{{Header: &backupHeader{GlimpseSchema: newest + 1}}}, "newer version"},
		{[]backupLine{{Header: &backupHeader{GlimpseSchema: newest}}, later, {Row: []any{"1"}}}, "lacks the table glimpse_later"},
		{[]backupLine{{Header: &backupHeader{}}, {Row: []any{}}}, "wrong number of values"},
		{append(backupOfSettings(), backupLine{Row: []any{"a"}}), "wrong number of values"},
		{append(backupOfSettings(), backupLine{Row: []any{"a", "b", "c"}}), "wrong number of values"},
		{append(backupOfSettings(), backupLine{Row: []any{"a", map[string]any{"base64": "?"}}}), "damaged"},
		{append(backupOfSettings(), backupLine{Row: []any{"a", nil}}), "table glimpse_setting: "},
		{append(backupOfSettings("a", "a"), later), "equal"},
		{backupOfSettings(slices.Repeat([]string{"a"}, loadRows)...), "equal"},
	} {
		_, err := a.Restore(t.Context(), fileOf(t, c.lines), true)
		CheckError(t, "restore", err, c.want)
		dbtest.CheckRows(t, a.pool, listRecords, "old")
	}
	plan := restorePlan{limits: twoRowsInPart, replace: true}
	CheckError(t, "the second reading", a.restoreRecords(t.Context(), strings.NewReader(""), plan, &RestoreReport{}), "damaged")
	for want, adapt := range map[string]string{
		"nowhere": "DELETE FROM nowhere",
		"FOREIGN KEY": "PRAGMA defer_foreign_keys = 1;" + // until the commit
			" INSERT INTO image_tags (image_id, value, created_at, deleted) VALUES ('missing', '', '', 0)",
	} {
		a.config.AdaptRecords = func(w *PartWriter, _ bool) { w.NextPart(); w.Exec(adapt) }
		CheckError(t, adapt, a.restoreRecords(t.Context(), fileOf(t, backupOfSettings("a", "b", "c")), plan, &RestoreReport{}), want)
		dbtest.CheckRows(t, a.pool, listRecords, "old")
	}
}

func TestFailedQueryIsNoEmptyDatabase(t *testing.T) {
	a := openArchiver(t)
	dbtest.FailEachQuery(t, a.pool, func(q engine.Querier) error { return a.checkRestorable(t.Context(), q, false) })
	dbtest.ExecAll(t, a.pool, "INSERT INTO glimpse_setting VALUES ('a', ''), ('b', 'long'), ('c', '')")
	dbtest.FailEachQuery(t, a.pool, func(q engine.Querier) error {
		all, largest, err := measureTable(t.Context(), q, "glimpse_setting")
		if err == nil && (all != TransactionSize{3, 11} || largest != TransactionSize{1, 7}) {
			t.Errorf("all rows: %v, the largest one: %v", all, largest)
		}
		return err
	})
}

func TestErrorNamesLimitOnlyIfItMayBeTheCause(t *testing.T) {
	a := openArchiver(t)
	for _, c := range []struct {
		plan   restorePlan
		number uint16
		want   string
	}{
		{restorePlan{limits: twoRowsInPart, replace: true}, 1197, "--replace needs one transaction"},
		{restorePlan{limits: twoRowsInPart}, 3100, "Its limit is wsrep_max_ws_rows = 16"},
		{restorePlan{limits: twoRowsInPart}, 1064, "sqlstore: restore"},
		{restorePlan{}, 1197, "sqlstore: restore"},
	} {
		CheckError(t, fmt.Sprint(c.number), a.explainFailedRestore(t.Context(), c.plan, &mysql.MySQLError{Number: c.number}), c.want)
	}
}

func TestIncompleteBackupIsAnError(t *testing.T) {
	a := openArchiver(t)
	reader, closed := io.Pipe()
	reader.Close()
	_, err := a.Backup(t.Context(), closed)
	CheckError(t, "a closed file", err, "can't be written")
	// The database fails at the second row.
	dbtest.ExecAll(t, a.pool, "CREATE TABLE broken (a text)", "INSERT INTO broken VALUES ('1'), ('{')", "ALTER TABLE broken ADD b AS (json(a))")
	_, err = a.Backup(t.Context(), io.Discard)
	CheckError(t, "an unreadable row", err, "malformed JSON")
	dbtest.ExecAll(t, a.pool, "DELETE FROM alembic_version")
	_, err = a.Backup(t.Context(), io.Discard)
	CheckError(t, "another database", err, "no image tables")
}

// Servers refuse a statement that is too large.
func TestStatementsOfRestoreAreLimited(t *testing.T) {
	a := openArchiver(t)
	for size, rows := range map[int]int{1: loadRows, loadBytes / 2: 2} {
		w := &PartWriter{archiver: a, pool: a.pool.DB}
		testkit.Must(t, w.begin(t.Context()))
		loader, err := w.newTableLoader(*backupOfSettings()[1].Table, []string{"glimpse_setting"}, &RestoreReport{})
		testkit.Must(t, err)
		for i := range rows + 1 {
			testkit.Must(t, loader.add([]any{fmt.Sprint(i), strings.Repeat("x", size)}))
		}
		if got := w.Value("SELECT COUNT(*) FROM glimpse_setting").Int(); got != int64(rows) {
			t.Errorf("a statement has %d rows of %d bytes, want %d", got, size, rows)
		}
		testkit.Must(t, w.Rollback())
	}
}

func TestOnlyOldBackupsKeepCredentials(t *testing.T) {
	a := openArchiver(t)
	for version, want := range map[int64]bool{0: false, 15: true, 16: false} {
		got := !want
		a.config.AdaptRecords = func(_ *PartWriter, keepsCredentials bool) { got = keepsCredentials }
		_, err := a.Restore(t.Context(), fileOf(t, []backupLine{{Header: &backupHeader{GlimpseSchema: version}}}), false)
		if err != nil || got != want {
			t.Errorf("schema %d: %v, %v", version, got, err)
		}
	}
}
