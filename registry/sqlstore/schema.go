package sqlstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pressly/goose/v3"
)

// Names of additional tables. All tables of Glimpse have the prefix.
const (
	tablePrefix   = "glimpse_"
	lockTable     = tablePrefix + "schema_lock"
	versionTable  = tablePrefix + "schema_version"
	creatingTable = tablePrefix + "creating" // exists while Glance's tables are being created
)

// identityVersion is the first version of the schema in which facts about locations have an identity.
const identityVersion = 17

// Sync creates or upgrades Glimpse's tables, and in an empty database also Glance's, with the indexes of Optimize. If
// several nodes call it, one works and the others wait. Sync does not wait for an index; see AddOwnIndexes.
func (db *DB) Sync(ctx context.Context) error {
	_, before, err := db.Version(ctx)
	if err == nil && before > 0 {
		current, err := db.isCurrent(ctx)
		if current || err != nil {
			return err
		}
	}
	if err == nil && isBeforeCleanLocations(before) {
		err = db.write(ctx, "keep credentials", func(w *writer) error { w.keepCredentials(); return nil })
	}
	if err == nil {
		err = db.changeSchema(ctx, "sync", func(pool *sql.DB) error {
			heads, err := db.listHeads(ctx, pool)
			if err != nil {
				return err
			}
			return db.createSchema(ctx, pool, heads)
		})
	}
	if err == nil && before > 0 && before < identityVersion {
		_, err = db.bindLocations(ctx)
	}
	return err
}

// isCurrent reports whether Sync has nothing to do. Without a lock, nodes that start together don't wait.
func (db *DB) isCurrent(ctx context.Context) (current bool, err error) {
	defer db.observe("check version")()
	pool, err := db.openSlowPool(db.address)
	if err != nil {
		return false, err
	}
	defer func() { err = db.wrap(ctx, "check version", errors.Join(err, pool.Close())) }()
	heads, err := db.listHeads(ctx, pool)
	if err != nil || len(heads) == 0 {
		return false, err
	}
	if err := db.acceptHeads(heads); err != nil {
		return false, err
	}
	p, err := db.newMigrations(ctx, pool)
	if err != nil {
		return false, err
	}
	pending, err := p.HasPending(ctx)
	return !pending, err
}

// createSchema creates or upgrades the schema, which has these revisions. The caller holds the schema lock.
func (db *DB) createSchema(ctx context.Context, pool *sql.DB, heads []string) error {
	fresh := len(heads) == 0
	if fresh {
		if err := db.createGlance(ctx, pool); err != nil {
			return db.markBlocked(ctx, "create the tables of Glance", err)
		}
	} else if err := db.acceptHeads(heads); err != nil {
		return err
	}
	p, err := db.newMigrations(ctx, pool)
	if err != nil {
		return err
	}
	applied, err := p.Up(ctx)
	if err != nil {
		return db.markBlocked(ctx, "create the tables of Glimpse", err)
	}
	if len(applied) > 0 { // of the nodes that start together, only one tries
		_, _ = db.addIndexes(ctx, pool, ownIndexes) // AddOwnIndexes tries again, and reports the error
	}
	if !fresh {
		return nil
	}
	_, err = db.addIndexes(ctx, pool, indexes)
	if blocked, ok := errors.AsType[*blockedError](err); ok {
		db.reportWait(blocked.Error() + ": run glimpse db optimize later")
		return nil
	}
	return err
}

func (db *DB) acceptHeads(heads []string) error {
	warnings, err := checkHeads(heads, db.config.AcceptSchema)
	for _, head := range warnings {
		db.config.Log.Warn("the database has a newer Glance schema than this version knows", "head", head)
	}
	return err
}

// createGlance creates Glance's tables without a transaction, as MySQL requires. A marker table shows that it has
// begun, and the revision comes last.
func (db *DB) createGlance(ctx context.Context, pool *sql.DB) error {
	names, err := db.listTables(ctx, pool)
	if err != nil {
		return err
	}
	if err := checkCreatable(names); err != nil {
		return err
	}
	steps := []string{"CREATE TABLE IF NOT EXISTS " + creatingTable + " (id int PRIMARY KEY)"}
	steps = append(steps, splitStatements(db.dialect.glanceSchema())...)
	steps = append(steps, "INSERT INTO alembic_version (version_num) VALUES ('"+newSchemaHead+"')", "DROP TABLE "+creatingTable)
	return runStatements(ctx, pool, steps)
}

func runStatements(ctx context.Context, pool *sql.DB, steps []string) error {
	for _, step := range steps {
		if _, err := pool.ExecContext(ctx, step); err != nil {
			return fmt.Errorf("%.60s: %w", step, err)
		}
	}
	return nil
}

// splitStatements splits a script of Glimpse at its semicolons.
func splitStatements(script string) []string {
	var all []string
	for s := range strings.SplitSeq(script, ";\n") {
		if s = strings.TrimSpace(s); s != "" {
			all = append(all, s)
		}
	}
	return all
}

func (db *DB) newMigrations(ctx context.Context, pool *sql.DB) (*goose.Provider, error) {
	files, err := db.dialect.migrations(ctx, pool)
	if err != nil {
		return nil, err
	}
	// Some commits contained version 17 without version 16.
	//mutate:replace TestMissingMigrationIsApplied goose.WithAllowOutofOrder(true) => goose.WithAllowOutofOrder(false)
	return goose.NewProvider(db.dialect.gooseDialect(), pool, files, goose.WithTableName(versionTable), goose.WithAllowOutofOrder(true),
		goose.WithDisableGlobalRegistry(true), goose.WithLogger(goose.NopLogger()))
}

// Version returns the revisions of Glance's schema, and the version of Glimpse's tables (0: none).
func (db *DB) Version(ctx context.Context) (glanceHeads []string, glimpse int64, err error) {
	defer db.observe("version")()
	glanceHeads, glimpse, err = db.queryVersion(ctx, db.pool)
	return glanceHeads, glimpse, db.wrap(ctx, "version", err)
}

func (db *DB) queryVersion(ctx context.Context, q querier) (glanceHeads []string, glimpse int64, err error) {
	if glanceHeads, err = db.listHeads(ctx, q); err != nil {
		return nil, 0, err
	}
	names, err := db.listTables(ctx, q)
	if err != nil || !slices.Contains(names, versionTable) {
		return glanceHeads, 0, err
	}
	err = q.QueryRowContext(ctx, "SELECT COALESCE(MAX(version_id), 0) FROM "+versionTable+" WHERE is_applied = 1").Scan(&glimpse)
	return glanceHeads, glimpse, err
}

func (db *DB) listHeads(ctx context.Context, q querier) ([]string, error) {
	names, err := db.listTables(ctx, q)
	if err != nil || !slices.Contains(names, "alembic_version") {
		return nil, err
	}
	return queryStrings(ctx, q, "SELECT version_num FROM alembic_version ORDER BY version_num")
}

func (db *DB) listTables(ctx context.Context, q querier) ([]string, error) {
	return queryStrings(ctx, q, db.dialect.tablesQuery())
}

// newSchemaHead is the schema of Glance from Wallaby to 2023.2, which every later one can upgrade.
const newSchemaHead = "wallaby_contract01"

// knownHeads are those of Glance from Zed to 2026.2. All have the same tables for Glimpse.
var knownHeads = []string{
	"wallaby_expand01", "wallaby_contract01", "xena_expand01", "xena_contract01", "yoga_expand01", "yoga_contract01",
	"zed_expand01", "zed_contract01", "2023_1_expand01", "2023_1_contract01", "2024_1_expand01", "2024_1_contract01",
}

// checkHeads warns of unknown expand revisions, which only add columns or tables. A contract revision may have
// removed some, so an unknown one is an error unless it is accept.
func checkHeads(heads []string, accept string) (warnings []string, err error) {
	if err := refuseHalfRestored(heads); err != nil {
		return nil, err
	}
	for _, head := range heads {
		switch {
		case slices.Contains(knownHeads, head), head == accept:
		case strings.Contains(head, "_expand"):
			warnings = append(warnings, head)
		default:
			return nil, fmt.Errorf("sqlstore: the database has Glance's schema %q, which is not one that this version knows "+
				"(known: %s to %s); to use it anyway, set registry.accept_schema to that name", head, knownHeads[1], knownHeads[len(knownHeads)-1])
		}
	}
	return warnings, nil
}

// CheckSchema returns an error if Sync would refuse the schema. synced: Glimpse's tables exist.
func (db *DB) CheckSchema(ctx context.Context) (synced bool, err error) {
	defer db.observe("check schema")()
	names, err := db.listTables(ctx, db.pool)
	if err != nil {
		return false, db.wrap(ctx, "check schema", err)
	}
	heads, err := db.listHeads(ctx, db.pool)
	if err != nil {
		return false, db.wrap(ctx, "check schema", err)
	}
	if len(heads) == 0 {
		err = checkCreatable(names)
	} else {
		err = db.acceptHeads(heads)
	}
	return slices.Contains(names, versionTable), err
}

// checkCreatable returns an error if Glance's tables can't be created beside others.
func checkCreatable(names []string) error {
	if !slices.Contains(names, creatingTable) && (slices.Contains(names, "images") || slices.Contains(names, "migrate_version")) {
		return errors.New("sqlstore: the database has image tables of an old Glance without alembic_version: run glance-manage db sync first")
	}
	return nil
}
