//go:build servers

package testenv

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestMain(m *testing.M) {
	defer Stop()
	m.Run()
}

func TestDatabaseCopyKeepsNothingOfEarlierTest(t *testing.T) {
	var want map[string]tableState
	newCopy := MariaDBCopies(func(t testing.TB, dsn string) {
		check(t, runStatements(t.Context(), dsn, []string{
			"CREATE TABLE parent (id int PRIMARY KEY AUTO_INCREMENT)",
			"CREATE TABLE child (id int PRIMARY KEY, FOREIGN KEY (id) REFERENCES parent (id))",
			"CREATE TABLE setting (name varchar(9) PRIMARY KEY)",
			"INSERT INTO setting VALUES ('first')",
		}))
		var err error
		want, err = readTableStates(t.Context(), dsn)
		check(t, err)
	})
	for name, changes := range map[string][]string{
		"rows":          {"INSERT INTO parent VALUES (1)", "INSERT INTO child VALUES (1)", "UPDATE setting SET name = 'second'"},
		"next id":       {"INSERT INTO parent VALUES (NULL)", "DELETE FROM parent"},
		"column":        {"ALTER TABLE child ADD COLUMN more int"},
		"renamed table": {"RENAME TABLE parent TO other"},
		"trigger":       {"CREATE TRIGGER refuse BEFORE INSERT ON parent FOR EACH ROW SIGNAL SQLSTATE '45000'"},
	} {
		t.Run(name, func(t *testing.T) {
			var used string
			t.Run("earlier test", func(t *testing.T) {
				used = newCopy(t)
				check(t, runStatements(t.Context(), used, changes))
			})
			if dsn := newCopy(t); dsn != used {
				t.Fatal("the database was not used again")
			}
			expectPreparedDatabase(t, used, want)
		})
	}
	if first, second := newCopy(t), newCopy(t); first == second {
		t.Error("two running tests share a database")
	}
}

func expectPreparedDatabase(t *testing.T, dsn string, want map[string]tableState) {
	t.Helper()
	got, err := readTableStates(t.Context(), dsn)
	check(t, err)
	if d := cmp.Diff(want, got, cmp.AllowUnexported(tableState{})); d != "" {
		t.Error(d)
	}
	db, err := openDatabase(dsn)
	check(t, err)
	defer db.Close()
	if names, err := queryNames(t.Context(), db, "SELECT name FROM setting"); err != nil || len(names) != 1 || !names["first"] {
		t.Errorf("the settings are %v: %v", names, err)
	}
	if _, err := db.ExecContext(t.Context(), "INSERT INTO child VALUES (7)"); err == nil {
		t.Error("the foreign key is missing")
	}
	_, err = db.ExecContext(t.Context(), "INSERT INTO parent VALUES (NULL)")
	check(t, err)
}
