package testenv

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"testing"
)

// MariaDBCopies returns a function like MariaDB. Each database is a copy of a template, and prepare fills this template once.
func MariaDBCopies(prepare func(t testing.TB, dsn string)) func(testing.TB) string {
	return databaseCopies(mariaDB, prepare)
}

// MySQLCopies is MariaDBCopies for MySQL.
func MySQLCopies(prepare func(t testing.TB, dsn string)) func(testing.TB) string {
	return databaseCopies(func(t testing.TB) *sqlServer { return sharedMySQL(t).server }, prepare)
}

func databaseCopies(server func(testing.TB) *sqlServer, prepare func(testing.TB, string)) func(testing.TB) string {
	template := shared(func(t testing.TB) *databaseTemplate {
		s := server(t)
		d := &databaseTemplate{server: s, name: s.createDatabase(t)}
		prepare(t, s.url(d.name))
		var err error
		d.tables, err = readTableStates(t.Context(), s.url(d.name))
		check(t, err)
		return d
	})
	return func(t testing.TB) string {
		t.Helper()
		return template(t).lendCopy(t)
	}
}

// databaseTemplate gives the copy of an ended test to the next test, and makes only the used tables again.
// A server needs seconds for a whole schema, and most tests use a few tables.
type databaseTemplate struct {
	server *sqlServer
	name   string
	tables map[string]tableState

	mu       sync.Mutex
	returned []string
}

type tableState struct {
	create     string // includes the indexes and the next id
	hasContent bool   // rows or triggers
}

func (d *databaseTemplate) lendCopy(t testing.TB) (dsn string) {
	t.Helper()
	name := d.takeReturned()
	if name == "" {
		name = d.server.createDatabase(t)
	}
	dsn = d.server.url(name)
	tables, err := readTableStates(t.Context(), dsn)
	check(t, err)
	check(t, runStatements(t.Context(), dsn, d.repairs(tables)))
	t.Cleanup(func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		if !t.Failed() { // a failed test can leave a transaction open
			d.returned = append(d.returned, name)
		}
	})
	return dsn
}

func (d *databaseTemplate) takeReturned() (name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.returned) > 0 {
		name, d.returned = d.returned[0], d.returned[1:]
	}
	return name
}

// repairs returns the statements that make a database with these tables equal to the template.
func (d *databaseTemplate) repairs(tables map[string]tableState) []string {
	stays := func(name string) bool { return tables[name] == d.tables[name] && !tables[name].hasContent }
	statements := []string{"SET foreign_key_checks = 0"} // the order of the tables does not matter then
	for name := range tables {
		if !stays(name) {
			statements = append(statements, "DROP TABLE `"+name+"`")
		}
	}
	for name, table := range d.tables {
		if !stays(name) {
			statements = append(statements, table.create, fmt.Sprintf("INSERT INTO `%s` SELECT * FROM %s.`%[1]s`", name, d.name))
		}
	}
	return statements
}

func readTableStates(ctx context.Context, dsn string) (map[string]tableState, error) {
	db, err := openDatabase(dsn)
	if err != nil {
		return nil, err
	}
	defer db.Close()
	names, err := queryNames(ctx, db, "SHOW TABLES")
	if err != nil {
		return nil, err
	}
	withTriggers, err := queryNames(ctx, db, "SELECT event_object_table FROM information_schema.triggers WHERE event_object_schema = DATABASE()")
	if err != nil {
		return nil, err
	}
	tables := map[string]tableState{}
	for name := range names {
		var create string
		var hasRows bool
		if err := errors.Join(
			db.QueryRowContext(ctx, "SHOW CREATE TABLE `"+name+"`").Scan(&name, &create),
			db.QueryRowContext(ctx, "SELECT EXISTS (SELECT 1 FROM `"+name+"`)").Scan(&hasRows),
		); err != nil {
			return nil, err
		}
		tables[name] = tableState{create, hasRows || withTriggers[name]}
	}
	return tables, nil
}

func queryNames(ctx context.Context, db *sql.DB, query string) (map[string]bool, error) {
	rows, err := db.QueryContext(ctx, query)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	names := map[string]bool{}
	for rows.Next() {
		var name string
		if err := rows.Scan(&name); err != nil {
			return nil, err
		}
		names[name] = true
	}
	return names, rows.Err()
}
