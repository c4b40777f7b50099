package sqlstore

import (
	"bytes"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"

	"github.com/google/go-cmp/cmp"
)

// releasedSchemas are those of 0.1.0 to 0.5.0.
var releasedSchemas = []int64{3, 15, 17, 18, 21}

// resetSchema replaces Glimpse's tables by the empty ones of a version.
func resetSchema(t *testing.T, db *DB, version int64) {
	t.Helper()
	pool, err := db.openSlowPool(db.address)
	testkit.Must(t, err)
	defer pool.Close()
	tables, err := db.listTables(t.Context(), pool)
	testkit.Must(t, err)
	for _, table := range tables {
		if strings.HasPrefix(table, tablePrefix) {
			testkit.Must(t, runStatements(t.Context(), pool, []string{"DROP TABLE " + table}))
		}
	}
	p, err := db.newMigrations(t.Context(), pool)
	testkit.Must(t, err)
	_, err = p.UpTo(t.Context(), version)
	testkit.Must(t, err)
}

// Commands can't read an earlier schema whose tables lack columns or rows, and a backup of a later one would not fit.
func TestMigrationsOnlyAddTables(t *testing.T) {
	comment := regexp.MustCompile(`(?m)^\s*--.*\n?`)
	allowed := regexp.MustCompile(`^(CREATE TABLE IF NOT EXISTS glimpse_\w+ \(|CREATE (UNIQUE )?INDEX |$)`)
	counters := regexp.MustCompile(`^INSERT (OR )?IGNORE INTO glimpse_cache_counters .* \('reports', 0\);?$`) // released
	for _, engine := range []string{"mysql", "sqlite"} {
		files, err := fs.Sub(migrationFiles, "migrations/"+engine)
		testkit.Must(t, err)
		statements, err := readStatements(files)
		if err != nil || len(statements) == 0 {
			t.Fatal(statements, err)
		}
		for _, s := range statements {
			if s = comment.ReplaceAllString(s, ""); !allowed.MatchString(s) && !counters.MatchString(s) {
				t.Errorf("%s: put new data into a new table instead of this statement: %s", engine, s)
			}
		}
	}
}

func TestEarlierSchemaIsReadUnchangedAndUpgradedForWrites(t *testing.T) {
	runOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		upload(t, db, "i1", "key")
		listTables := func() []string {
			names, err := db.listBackupTables(t.Context(), db.pool)
			testkit.Must(t, err)
			return names
		}
		current := listTables()
		for _, version := range releasedSchemas {
			resetSchema(t, db, version)
			before := listTables()
			reader := openDB(t, Config{URL: url})
			testkit.Must(t, reader.ReadEarlierSchema(t.Context()))
			for range 2 { // the second transaction has a new connection
				tx, err := reader.pool.BeginTx(t.Context(), nil)
				testkit.Must(t, err)
				for _, table := range current {
					if _, err := queryStrings(t.Context(), tx, "SELECT COUNT(*) FROM "+table); err != nil {
						t.Errorf("schema %d: %v", version, err)
					}
				}
				testkit.Must(t, tx.Rollback())
				reader.pool.SetMaxIdleConns(0)
			}
			if m, err := reader.Get(t.Context(), "i1"); err != nil || len(m.Locations) != 1 {
				t.Errorf("schema %d: %v, %v", version, m, err)
			}
			if d := cmp.Diff(before, listTables()); d != "" {
				t.Errorf("reading has changed schema %d: %s", version, d)
			}
			testkit.Must(t, db.UpgradeEarlierSchema(t.Context()))
			if d := cmp.Diff(current, listTables()); d != "" {
				t.Errorf("after the upgrade of schema %d: %s", version, d)
			}
		}
	})
}

func TestCommandsAddNoTablesToDatabaseOfGlance(t *testing.T) {
	db := openSyncedDB(t, Config{URL: engines["sqlite"](t)})
	testkit.Must(t, db.RemoveSchema(t.Context()))
	testkit.Must(t, db.UpgradeEarlierSchema(t.Context()))
	if _, version, err := db.Version(t.Context()); version != 0 || err != nil {
		t.Errorf("schema %d, %v", version, err)
	}
}

// After the way back from an upgrade, the database still has the tables of the later version.
func TestBackupOfLaterVersionsDatabaseIsRestored(t *testing.T) {
	later := []string{
		"CREATE TABLE glimpse_later (id int PRIMARY KEY)",
		"INSERT INTO " + versionTable + " (version_id, is_applied) VALUES (9999, 1)",
	}
	runOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		fillTables(t, db)
		known := listRows(t, backUp(t, db))
		testkit.Must(t, runStatements(t.Context(), db.pool, append(later, "INSERT INTO glimpse_later VALUES (1), (2)")))
		file := backUp(t, db)

		empty := openDB(t, Config{URL: engines["sqlite"](t)})
		r, err := empty.Restore(t.Context(), bytes.NewReader(file), false)
		if err != nil || r.LaterRows != 2 {
			t.Fatalf("%+v, %v", r, err)
		}
		restored := listRows(t, backUp(t, empty))
		if lost := slices.DeleteFunc(known, func(row string) bool { return slices.Contains(restored, row) }); len(lost) > 0 {
			t.Errorf("lost rows: %q", lost)
		}

		r, err = db.Restore(t.Context(), bytes.NewReader(file), true)
		testkit.Must(t, err)
		if ids, err := queryStrings(t.Context(), db.pool, "SELECT id FROM glimpse_later"); len(ids) != 2 || r.LaterRows != 0 {
			t.Errorf("a database with the table has the rows %v: %+v, %v", ids, r, err)
		}
	})
}

// Only the tables of Glimpse can belong to a later version.
func TestBackupOfLaterVersionsDatabaseKeepsTablesOfGlance(t *testing.T) {
	db := openSyncedDB(t, Config{URL: engines["sqlite"](t)})
	header := backupLine{Header: &backupHeader{Format: 1, GlimpseSchema: 9999, WriterSchema: 17}}
	table := backupLine{Table: &backupTable{"new_in_glance", []string{"id"}}}
	checkUnchanged(t, db, writeBackup(t, header, table, backupLine{Row: []any{"1"}}), "the database lacks the table new_in_glance")
	header.Header.WriterSchema = 9999
	checkUnchanged(t, db, writeBackup(t, header), "newer version")
}
