package sqltest

import (
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/internal/schema"
)

// Joined has the methods of all parts of a database, so that a test can pass it wherever a part is needed.
type Joined struct {
	registry.Registry
	allParts
}

// allParts lies one level below Registry, so the methods that both have are not ambiguous.
type allParts struct {
	*sqlstore.DB
	*sqlstore.Images
	*sqlstore.Uploads
	*sqlstore.ImportTasks
	*sqlstore.Deletions
	*sqlstore.Keeping
	*sqlstore.Audits
	*sqlstore.Inventory
	*sqlstore.Caches
	*sqlstore.Nodes
	*sqlstore.Owners
	*sqlstore.Questions
	*sqlstore.Settings
	*sqlstore.Events
	*sqlstore.Purger
	registry.Metadefs
}

// JoinParts joins the parts of a database.
func JoinParts(db *sqlstore.DB) Joined {
	return Joined{db.Registry, allParts{
		db, db.Images, db.Uploads, db.ImportTasks, db.Deletions, db.Keeping, db.Audits, db.Inventory, db.Caches,
		db.Nodes, db.Owners, db.Questions, db.Settings, db.Events, db.Purger, db.Metadefs,
	}}
}

// Parts is a registry on any engine, for the tests of the packages below sqlstore/internal.
type Parts struct {
	Joined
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
	pool, tables := db.Server.(*engine.Pool), db.Admin.(*schema.Schema)
	return &Parts{Joined: JoinParts(db), Pool: pool, Schema: tables, URL: cfg.URL}
}

// OpenSynced is Open with Sync.
func OpenSynced(t *testing.T, cfg sqlstore.Config) *Parts {
	t.Helper()
	db := Open(t, cfg)
	testkit.Must(t, db.Sync(t.Context()))
	return db
}
