package engine

import (
	"io/fs"
	"regexp"
	"testing"

	"glimpse/bench/testkit"
)

// Commands can't read an earlier schema whose tables lack columns or rows, and a backup of a later one would not fit.
func TestMigrationsOnlyAddTables(t *testing.T) {
	comment := regexp.MustCompile(`(?m)^\s*--.*\n?`)
	allowed := regexp.MustCompile(`^(CREATE TABLE IF NOT EXISTS glimpse_\w+ \(|CREATE (UNIQUE )?INDEX |$)`)
	counters := regexp.MustCompile(`^INSERT (OR )?IGNORE INTO glimpse_cache_counters .* \('reports', 0\);?$`) // released
	for _, engine := range []string{"mysql", "sqlite"} {
		files, err := fs.Sub(migrationFiles, "migrations/"+engine)
		testkit.Must(t, err)
		statements, err := ReadStatements(files)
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
