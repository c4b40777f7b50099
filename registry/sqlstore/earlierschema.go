package sqlstore

import (
	"cmp"
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
)

// A command can be newer than the schema, because the first upgraded node has not started yet. Migrations only add
// tables, so such a schema is the current one without some tables.

// tableDefinition matches the statement of a migration that creates a table.
var tableDefinition = regexp.MustCompile(`(?s)CREATE TABLE IF NOT EXISTS (\w+) (\(.*)`)

// ReadEarlierSchema lets a command read the schema of an earlier version without a change of the database. Each
// connection gets an empty temporary table for each missing one. Writes to these tables are lost.
// No other goroutine may use db during the call.
func (db *DB) ReadEarlierSchema(ctx context.Context) error {
	missing, err := db.findMissingTables(ctx)
	if err != nil || len(missing) == 0 {
		return err
	}
	if err := db.Close(); err != nil {
		return err
	}
	db.monitor = nil
	for _, definition := range missing {
		db.address.setup += "CREATE TEMPORARY TABLE " + definition + ";\n"
	}
	if err := db.connect(); err != nil {
		return err
	}
	if err := db.pool.PingContext(ctx); err != nil {
		return fmt.Errorf("the database has the schema of an earlier version, for which this command needs temporary tables: %w. "+
			"Allow them, or run glimpse db sync", err)
	}
	return nil
}

// UpgradeEarlierSchema is Sync for a command that writes. It does not create Glimpse's tables in a database without them.
func (db *DB) UpgradeEarlierSchema(ctx context.Context) error {
	missing, err := db.findMissingTables(ctx)
	if err != nil || len(missing) == 0 {
		return err
	}
	return db.Sync(ctx)
}

// findMissingTables returns name and columns of each table that Sync would add to those of an earlier version.
// It refuses a half-restored database, in which commands would miss records.
func (db *DB) findMissingTables(ctx context.Context) (missing []string, err error) {
	defer func() { err = db.wrap(ctx, "missing tables", err) }()
	existing, err := db.listTables(ctx, db.pool)
	if err != nil || !slices.Contains(existing, versionTable) {
		return nil, err
	}
	heads, err := db.listHeads(ctx, db.pool)
	if err := cmp.Or(err, refuseHalfRestored(heads)); err != nil {
		return nil, err
	}
	files, err := db.dialect.migrations(ctx, db.pool)
	if err != nil {
		return nil, err
	}
	statements, err := readStatements(files)
	for _, s := range statements {
		if m := tableDefinition.FindStringSubmatch(s); m != nil && !slices.Contains(existing, m[1]) {
			missing = append(missing, m[1]+" "+m[2])
		}
	}
	return missing, err
}

// readStatements returns the statements of all migrations.
func readStatements(migrations fs.FS) (all []string, err error) {
	names, err := fs.Glob(migrations, "*.sql")
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		script, err := fs.ReadFile(migrations, name)
		if err != nil {
			return nil, err
		}
		all = append(all, splitStatements(string(script))...)
	}
	return all, nil
}

// setupConnector runs a script in each new connection.
type setupConnector struct {
	driver.Connector
	script string
}

func (c setupConnector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	for _, s := range splitStatements(c.script) {
		if _, err := conn.(driver.ExecerContext).ExecContext(ctx, s, nil); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
	}
	return conn, nil
}
