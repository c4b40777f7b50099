package testenv

import (
	"context"
	"database/sql"
	"fmt"
	"net/url"
	"testing"
)

// GlanceDB creates the tables of InstalledGlance in an empty database.
func GlanceDB(t testing.TB, dsn string) {
	t.Helper()
	InstalledGlance.CreateTables(t, dsn)
}

// CreateTables creates Glance's tables in an empty database. It runs glance-manage only once in the test process,
// because the migrations take seconds, and then copies the tables.
func (r *GlanceRelease) CreateTables(t testing.TB, dsn string) {
	t.Helper()
	r.need(t)
	r.lock.Lock()
	defer r.lock.Unlock()
	if r.tables != nil {
		check(t, runStatements(t.Context(), dsn, r.tables))
		return
	}
	r.manage(t, dsn, "db_sync")
	var err error
	r.tables, err = readTables(t.Context(), dsn)
	check(t, err)
}

// openDatabase opens a database whose URL comes from MariaDB or Galera.
func openDatabase(dsn string) (*sql.DB, error) {
	u, err := url.Parse(dsn)
	if err != nil {
		return nil, err
	}
	password, _ := u.User.Password()
	return sql.Open("mysql", fmt.Sprintf("%s:%s@tcp(%s)%s", u.User.Username(), password, u.Host, u.Path))
}

func runStatements(ctx context.Context, dsn string, statements []string) error {
	db, err := openDatabase(dsn)
	if err != nil {
		return err
	}
	defer db.Close()
	c, err := db.Conn(ctx) // the first statement changes only its connection
	if err != nil {
		return err
	}
	defer c.Close()
	for _, s := range statements {
		if _, err := c.ExecContext(ctx, s); err != nil {
			return fmt.Errorf("%s: %w", s, err)
		}
	}
	return nil
}

// readTables returns the statements that create the tables of a database, and the version of its schema. All other
// tables of a new database are empty.
func readTables(ctx context.Context, dsn string) ([]string, error) {
	db, err := openDatabase(dsn)
	if err != nil {
		return nil, err
	}
	defer db.Close()
	tables, err := readTableStates(ctx, dsn)
	if err != nil {
		return nil, err
	}
	statements := []string{"SET foreign_key_checks = 0"} // the order of the tables does not matter then
	for _, table := range tables {
		statements = append(statements, table.create)
	}
	var version string
	if err := db.QueryRowContext(ctx, "SELECT version_num FROM alembic_version").Scan(&version); err != nil {
		return nil, err
	}
	return append(statements, fmt.Sprintf("INSERT INTO alembic_version VALUES ('%s')", version)), nil
}
