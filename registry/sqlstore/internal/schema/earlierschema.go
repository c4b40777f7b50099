package schema

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"glimpse/registry/sqlstore/internal/engine"
)

// A command can be newer than the schema, because the first upgraded node has not started yet. Migrations only add
// tables, so such a schema is the current one without some tables.

// tableDefinition matches the statement of a migration that creates a table.
var tableDefinition = regexp.MustCompile(`(?s)CREATE TABLE IF NOT EXISTS (\w+) (\(.*)`)

// ReadEarlierSchema lets a command read the schema of an earlier version without a change of the database. Each
// connection gets an empty temporary table for each missing one. Writes to these tables are lost.
// No other goroutine may use the database during the call.
func (s *Schema) ReadEarlierSchema(ctx context.Context) error {
	missing, err := s.findMissingTables(ctx)
	if err != nil || len(missing) == 0 {
		return err
	}
	var setup strings.Builder
	for _, definition := range missing {
		setup.WriteString("CREATE TEMPORARY TABLE " + definition + ";\n")
	}
	if err := s.pool.Reconnect(setup.String()); err != nil {
		return err
	}
	if err := s.pool.PingContext(ctx); err != nil {
		return fmt.Errorf("the database has the schema of an earlier version, for which this command needs temporary tables: %w. "+
			"Allow them, or run glimpse db sync", err)
	}
	return nil
}

// UpgradeEarlierSchema is Sync for a command that writes. It does not create Glimpse's tables in a database without them.
func (s *Schema) UpgradeEarlierSchema(ctx context.Context) error {
	missing, err := s.findMissingTables(ctx)
	if err != nil || len(missing) == 0 {
		return err
	}
	return s.Sync(ctx)
}

// findMissingTables returns name and columns of each table that Sync would add to those of an earlier version.
// It refuses a half-restored database, in which commands would miss records.
func (s *Schema) findMissingTables(ctx context.Context) (missing []string, err error) {
	defer func() { err = s.pool.Wrap(ctx, "missing tables", err) }()
	existing, err := s.pool.ListTables(ctx, s.pool)
	if err != nil || !slices.Contains(existing, VersionTable) {
		return nil, err
	}
	heads, err := s.ListHeads(ctx, s.pool)
	if err := cmp.Or(err, RefuseHalfRestored(heads)); err != nil {
		return nil, err
	}
	files, err := s.pool.Dialect.Migrations(ctx, s.pool.DB)
	if err != nil {
		return nil, err
	}
	statements, err := engine.ReadStatements(files)
	for _, statement := range statements {
		if m := tableDefinition.FindStringSubmatch(statement); m != nil && !slices.Contains(existing, m[1]) {
			missing = append(missing, m[1]+" "+m[2])
		}
	}
	return missing, err
}
