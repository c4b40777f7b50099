package sqltest

import (
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/internal/schema"
)

// Parts is a registry on any engine, for the tests of the packages below sqlstore/internal.
type Parts struct {
	*sqlstore.DB
	Pool   *engine.Pool
	Schema *schema.Schema
	URL    string
}

// Open opens a registry until the end of the test, without Sync.
func Open(t *testing.T, cfg sqlstore.Config) *Parts {
	t.Helper()
	db, err := sqlstore.Open(t.Context(), cfg)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, db.Close()) })
	return &Parts{DB: db, Pool: db.Server.(*engine.Pool), Schema: db.Admin.(*schema.Schema), URL: cfg.URL}
}

// OpenSynced is Open with Sync.
func OpenSynced(t *testing.T, cfg sqlstore.Config) *Parts {
	t.Helper()
	db := Open(t, cfg)
	testkit.Must(t, db.Sync(t.Context()))
	return db
}
