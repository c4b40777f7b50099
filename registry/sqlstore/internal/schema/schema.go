package schema

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"time"

	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/engine"

	"github.com/pressly/goose/v3"
)

// Admin is the part of a Schema that nodes and commands use.
type Admin interface {
	Sync(ctx context.Context) error
	Version(ctx context.Context) (glanceHeads []string, glimpse int64, err error)
	CheckSchema(ctx context.Context) (synced bool, err error)
	CheckMigrationRights(ctx context.Context) error
	ReadEarlierSchema(ctx context.Context) error
	UpgradeEarlierSchema(ctx context.Context) error
	Optimize(ctx context.Context) (added []string, err error)
	NeedsOptimize(ctx context.Context, minImages int) (bool, error)
	TryOwnIndexes(ctx context.Context) error
	AddOwnIndexes(ctx context.Context, node string)
	RemoveSchema(ctx context.Context) error
	ReportWaitsTo(w io.Writer)
}

// Config configures a Schema.
type Config struct {
	AcceptSchema string // unknown revision of Glance's schema that is accepted
	Log          *slog.Logger

	// KeepCredentials runs before the upgrade of a version whose nodes write credentials into locations.
	KeepCredentials func(ctx context.Context) error
	// BindLocations runs after the upgrade of a version in which facts about locations have no identity.
	BindLocations func(ctx context.Context) (removed int, err error)
	// ClaimService gives one node the next attempt of AddOwnIndexes.
	ClaimService func(ctx context.Context, name, node string, hold time.Duration, now bool) (registry.ServiceLease, bool, error)
}

// Schema reads and changes the tables and indexes of one database.
type Schema struct {
	pool         *engine.Pool
	config       Config
	pauses       schemaPauses
	knownIndexes knownIndexes
	waits        io.Writer // see ReportWaitsTo
}

// New returns the Schema of a database, and sends no statement.
func New(pool *engine.Pool, cfg Config) *Schema {
	return &Schema{pool: pool, config: cfg, pauses: defaultPauses}
}

// Names of additional tables. All tables of Glimpse have the prefix.
const (
	VersionTable  = engine.TablePrefix + "schema_version"
	CreatingTable = engine.TablePrefix + "creating" // exists while Glance's tables are being created
)

// cleanLocationsVersion is the first version of the schema whose nodes leave the credentials out of new locations.
const cleanLocationsVersion = 16

// identityVersion is the first version of the schema in which facts about locations have an identity.
const identityVersion = 17

// Sync creates or upgrades Glimpse's tables, and in an empty database also Glance's, with the indexes of Optimize. If
// several nodes call it, one works and the others wait. Sync does not wait for an index; see AddOwnIndexes.
func (s *Schema) Sync(ctx context.Context) error {
	_, before, err := s.Version(ctx)
	if err == nil && before > 0 {
		current, err := s.isCurrent(ctx)
		if current || err != nil {
			return err
		}
	}
	if err == nil && IsBeforeCleanLocations(before) {
		err = s.config.KeepCredentials(ctx)
	}
	if err == nil {
		err = s.Change(ctx, "sync", func(pool *sql.DB) error {
			heads, err := s.ListHeads(ctx, pool)
			if err != nil {
				return err
			}
			return s.Create(ctx, pool, heads)
		})
	}
	if err == nil && before > 0 && before < identityVersion {
		_, err = s.config.BindLocations(ctx)
	}
	return addRemedy(err)
}

// isCurrent reports whether Sync has nothing to do. Without a lock, nodes that start together don't wait.
func (s *Schema) isCurrent(ctx context.Context) (current bool, err error) {
	defer s.pool.Observe("check version")()
	pool, err := s.pool.OpenSlowPool("")
	if err != nil {
		return false, err
	}
	defer func() { err = s.pool.Wrap(ctx, "check version", errors.Join(err, pool.Close())) }()
	heads, err := s.ListHeads(ctx, pool)
	if err != nil || len(heads) == 0 {
		return false, err
	}
	if err := s.acceptHeads(heads); err != nil {
		return false, err
	}
	p, err := s.NewMigrations(ctx, pool)
	if err != nil {
		return false, err
	}
	pending, err := p.HasPending(ctx)
	return !pending, err
}

// Create creates or upgrades the schema, which has these revisions. The caller holds the schema lock.
func (s *Schema) Create(ctx context.Context, pool *sql.DB, heads []string) error {
	fresh := len(heads) == 0
	if fresh {
		if err := s.createGlance(ctx, pool); err != nil {
			return s.markBlocked(ctx, "create the tables of Glance", err)
		}
	} else if err := s.acceptHeads(heads); err != nil {
		return err
	}
	p, err := s.NewMigrations(ctx, pool)
	if err != nil {
		return err
	}
	applied, err := p.Up(ctx)
	if err != nil {
		return s.markBlocked(ctx, "create the tables of Glimpse", err)
	}
	if len(applied) > 0 { // of the nodes that start together, only one tries
		_, _ = s.addIndexes(ctx, pool, ownIndexes) // AddOwnIndexes tries again, and reports the error
	}
	if !fresh {
		return nil
	}
	_, err = s.addIndexes(ctx, pool, Indexes)
	if blocked, ok := errors.AsType[*blockedError](err); ok {
		s.reportWait(blocked.Error() + ": run glimpse db optimize later")
		return nil
	}
	return err
}

func (s *Schema) acceptHeads(heads []string) error {
	warnings, err := checkHeads(heads, s.config.AcceptSchema)
	for _, head := range warnings {
		s.config.Log.Warn("the database has a newer Glance schema than this version knows", "head", head)
	}
	return err
}

// createGlance creates Glance's tables without a transaction, as MySQL requires. A marker table shows that it has
// begun, and the revision comes last.
func (s *Schema) createGlance(ctx context.Context, pool *sql.DB) error {
	names, err := s.pool.ListTables(ctx, pool)
	if err != nil {
		return err
	}
	if err := checkCreatable(names); err != nil {
		return err
	}
	steps := []string{"CREATE TABLE IF NOT EXISTS " + CreatingTable + " (id int PRIMARY KEY)"}
	steps = append(steps, engine.SplitStatements(s.pool.Dialect.GlanceSchema())...)
	steps = append(steps, "INSERT INTO alembic_version (version_num) VALUES ('"+newSchemaHead+"')", "DROP TABLE "+CreatingTable)
	return engine.RunStatements(ctx, pool, steps)
}

// NewMigrations returns the migrations of Glimpse's tables.
func (s *Schema) NewMigrations(ctx context.Context, pool *sql.DB) (*goose.Provider, error) {
	files, err := s.pool.Dialect.Migrations(ctx, pool)
	if err != nil {
		return nil, err
	}
	// Some commits contained version 17 without version 16.
	//mutate:replace TestMissingMigrationIsApplied goose.WithAllowOutofOrder(true) => goose.WithAllowOutofOrder(false)
	return goose.NewProvider(s.pool.Dialect.GooseDialect(), pool, files, goose.WithTableName(VersionTable), goose.WithAllowOutofOrder(true),
		goose.WithDisableGlobalRegistry(true), goose.WithLogger(goose.NopLogger()))
}

// Version returns the revisions of Glance's schema, and the version of Glimpse's tables (0: none).
func (s *Schema) Version(ctx context.Context) (glanceHeads []string, glimpse int64, err error) {
	defer s.pool.Observe("version")()
	glanceHeads, glimpse, err = s.QueryVersion(ctx, s.pool)
	return glanceHeads, glimpse, s.pool.Wrap(ctx, "version", err)
}

// QueryVersion is Version for a transaction.
func (s *Schema) QueryVersion(ctx context.Context, q engine.Querier) (glanceHeads []string, glimpse int64, err error) {
	if glanceHeads, err = s.ListHeads(ctx, q); err != nil {
		return nil, 0, err
	}
	names, err := s.pool.ListTables(ctx, q)
	if err != nil || !slices.Contains(names, VersionTable) {
		return glanceHeads, 0, err
	}
	err = q.QueryRowContext(ctx, "SELECT COALESCE(MAX(version_id), 0) FROM "+VersionTable+" WHERE is_applied = 1").Scan(&glimpse)
	return glanceHeads, glimpse, err
}

// ListHeads returns the revisions of Glance's schema.
func (s *Schema) ListHeads(ctx context.Context, q engine.Querier) ([]string, error) {
	names, err := s.pool.ListTables(ctx, q)
	if err != nil || !slices.Contains(names, "alembic_version") {
		return nil, err
	}
	return engine.QueryStrings(ctx, q, "SELECT version_num FROM alembic_version ORDER BY version_num")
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
	//mutate:false TestHalfRestoredSchemaIsRefused
	if err := RefuseHalfRestored(heads); err != nil {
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
func (s *Schema) CheckSchema(ctx context.Context) (synced bool, err error) {
	defer s.pool.Observe("check schema")()
	names, err := s.pool.ListTables(ctx, s.pool)
	if err != nil {
		return false, s.pool.Wrap(ctx, "check schema", err)
	}
	heads, err := s.ListHeads(ctx, s.pool)
	if err != nil {
		return false, s.pool.Wrap(ctx, "check schema", err)
	}
	if len(heads) == 0 {
		err = checkCreatable(names)
	} else {
		err = s.acceptHeads(heads)
	}
	return slices.Contains(names, VersionTable), err
}

// checkCreatable returns an error if Glance's tables can't be created beside others.
func checkCreatable(names []string) error {
	if !slices.Contains(names, CreatingTable) && (slices.Contains(names, "images") || slices.Contains(names, "migrate_version")) {
		return errors.New("sqlstore: the database has image tables of an old Glance without alembic_version: run glance-manage db sync first")
	}
	return nil
}

// IsBeforeCleanLocations reports whether the nodes of a version of the schema write credentials into locations.
func IsBeforeCleanLocations(version int64) bool {
	return version > 0 && version < cleanLocationsVersion
}
