package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"

	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/access/identity"
	"glimpse/proxy/access/quota"
	"glimpse/registry/sqlstore"
)

// ServiceTest describes one test of another service by Check.
type ServiceTest struct {
	Result string // "tested", "failed", "not tested" or "warning"
	Text   string
}

// ServiceTests also lists the tests that were skipped, so that a check without errors promises no more than it has tried.
type ServiceTests []ServiceTest

// Record adds the result of a test and returns its error. done describes a test that has succeeded.
func (t *ServiceTests) Record(service, done string, err error) error {
	if err != nil {
		*t = append(*t, ServiceTest{"failed", service})
		return err
	}
	*t = append(*t, ServiceTest{"tested", service + ": " + done})
	return nil
}

// Skip adds a test that was not made.
func (t *ServiceTests) Skip(text string) { *t = append(*t, ServiceTest{"not tested", text}) }

// Warn adds a limit of a service that works.
func (t *ServiceTests) Warn(text string) { *t = append(*t, ServiceTest{"warning", text}) }

// skipOthers adds the services of the configuration for which no test exists.
func (t *ServiceTests) skipOthers(c config.Config) {
	if c.IsClustered() {
		t.Skip("the connections to other nodes")
	}
	if c.Notifications.TransportURL != "" || c.Notifications.WebhookURL != "" {
		t.Skip("the receivers of notifications")
	}
	if c.Tracing.Endpoint != "" {
		t.Skip("the receiver of traces")
	}
}

// checkServices tests the database, Keystone and every store. It continues after errors.
func (p Parts) checkServices(ctx context.Context, c config.Config, log *slog.Logger, tests *ServiceTests) error {
	defer tests.skipOthers(c)
	if c.Registry.Upstream != "" {
		return tests.Record("upstream service", "answers like an Image service", p.CheckUpstream(ctx, c, log))
	}
	open := p.OpenDatabase // only a start needs the right to create tables, and other checks work without it
	p.OpenDatabase = func(ctx context.Context, c config.Config, log *slog.Logger) (*sqlstore.DB, error) {
		db, err := open(ctx, c, log)
		if err != nil {
			return nil, err
		}
		if err := db.CheckMigrationRights(ctx); err != nil {
			return nil, errors.Join(err, db.Close())
		}
		return db, nil
	}
	return p.withDatabase(ctx, c, log, tests, func(db *sqlstore.DB, dbErr error) error {
		if dbErr != nil {
			dbErr = fmt.Errorf("registry.url: %w", dbErr)
		}
		checkLocationQuota(ctx, c, db, log, tests.Skip)
		errs := []error{dbErr, p.checkKeystone(ctx, c, log, tests)}
		if c.API.UseKeystoneLimits {
			errs = append(errs, tests.Record("Keystone's limits", "read them", checkKeystoneLimits(ctx, c)))
		}
		return errors.Join(append(errs, p.ConnectStores(ctx, c, db, log, tests))...)
	})
}

// withDatabase tests the database, and calls use with the result. The database is nil if Glimpse's tables are missing: the first
// start of a node creates them.
func (p Parts) withDatabase(
	ctx context.Context, c config.Config, log *slog.Logger, tests *ServiceTests, use func(*sqlstore.DB, error) error,
) (err error) {
	if path, ok := sqlstore.SQLitePath(c.Registry.URL.Reveal()); ok {
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			tests.Skip("database: the first start creates its file")
			return use(nil, nil)
		}
	}
	db, err := p.OpenDatabase(ctx, c, log)
	if err != nil {
		return use(nil, tests.Record("database", "", err))
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	if err := db.CheckBinaryLog(ctx); err != nil {
		return use(nil, tests.Record("database", "", err))
	}
	if synced, err := db.CheckSchema(ctx); err != nil || !synced {
		return use(nil, tests.Record("database", "connected; the first start creates the tables of Glimpse", err))
	}
	return use(db, tests.Record("database", "connected and checked the schema", db.ReadEarlierSchema(ctx)))
}

func (p Parts) checkKeystone(ctx context.Context, c config.Config, log *slog.Logger, tests *ServiceTests) error {
	auth, err := p.OpenAuth(ctx, c, log)
	if err != nil {
		return nil //nolint:nilerr // CheckMachine reports it
	}
	if k, ok := auth.(*identity.KeystoneAuth); ok {
		k.LookUp(ctx)
		if err = tests.Record("Keystone", "logged in as the service user", k.CheckLogin(ctx)); err != nil {
			err = fmt.Errorf("auth.keystone: %w", err)
		}
	}
	return errors.Join(err, auth.Close())
}

// checkKeystoneLimits reports whether the service user can read limits.
func checkKeystoneLimits(ctx context.Context, c config.Config) error {
	if !c.API.UseKeystoneLimits {
		return nil
	}
	limits, err := quota.NewKeystone(c.Auth.Keystone)
	if err != nil {
		return err
	}
	defer limits.Close()
	return limits.Check(ctx)
}
