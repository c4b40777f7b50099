package schema_test

import (
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/internal/schema"
	"glimpse/registry/sqlstore/sqltest"
)

// Released versions have no such indexes, and a start can end between two of them.
func TestMissingIndexesOfOwnTablesAreAdded(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := sqltest.OpenSynced(t, sqlstore.Config{URL: url})
		x := schema.OwnIndexes[1]
		testkit.Must(t, engine.RunStatements(t.Context(), db.Pool.DB, []string{db.Pool.Dialect.DropIndex(x.Table, x.Name)}))
		db.AddOwnIndexes(t.Context(), "n1")
		if missing, err := schema.FindMissingIndexes(db.Schema, t.Context(), db.Pool, schema.OwnIndexes); err != nil || len(missing) > 0 {
			t.Error(missing, err)
		}
	})
}

// Each attempt behind a dump delays requests, so their number must not grow with the nodes.
func TestNodesTakeTurnsToAddIndexes(t *testing.T) {
	db := sqltest.OpenSynced(t, sqlstore.Config{URL: dbtest.Engines["sqlite"](t)})
	x := schema.OwnIndexes[0]
	testkit.Must(t, engine.RunStatements(t.Context(), db.Pool.DB, []string{db.Pool.Dialect.DropIndex(x.Table, x.Name)}))
	_, _, err := db.ClaimService(t.Context(), schema.IndexerLease, "n1", time.Hour, true)
	testkit.Must(t, err)
	if done, err := schema.TakeIndexerTurn(db.Schema, t.Context(), "n2"); done || err != nil {
		t.Errorf("during the turn of another node: %v, %v", done, err)
	}
}
