package schema_test

import (
	"slices"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/sqltest"

	"github.com/google/go-cmp/cmp"
)

// releasedSchemas are those of 0.1.0 to 0.7.0, which differ from the current one.
var releasedSchemas = []int64{3, 15, 17, 18, 21, 22}

func TestEarlierSchemaIsReadUnchangedAndUpgradedForWrites(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := sqltest.OpenSynced(t, sqlstore.Config{URL: url})
		dbtest.Upload(t, db, "i1", "key")
		listTables := func() []string {
			names, err := db.Pool.ListTables(t.Context(), db.Pool)
			testkit.Must(t, err)
			slices.Sort(names)
			return slices.DeleteFunc(names, func(name string) bool { return name == engine.LockTable }) // no migration creates it
		}
		current := listTables()
		for _, version := range releasedSchemas {
			dbtest.ResetSchema(t, db.Pool, version)
			before := listTables()
			reader := sqltest.Open(t, sqlstore.Config{URL: url})
			testkit.Must(t, reader.ReadEarlierSchema(t.Context()))
			for range 2 { // the second transaction has a new connection
				tx, err := reader.Pool.BeginTx(t.Context(), nil)
				testkit.Must(t, err)
				for _, table := range current {
					if _, err := engine.QueryStrings(t.Context(), tx, "SELECT COUNT(*) FROM "+table); err != nil {
						t.Errorf("schema %d: %v", version, err)
					}
				}
				testkit.Must(t, tx.Rollback())
				reader.Pool.SetMaxIdleConns(0)
			}
			if m, err := reader.Get(t.Context(), "i1"); err != nil || len(m.Locations) != 1 {
				t.Errorf("schema %d: %v, %v", version, m, err)
			}
			if d := cmp.Diff(before, listTables()); d != "" {
				t.Errorf("reading has changed schema %d: %s", version, d)
			}
			testkit.Must(t, db.UpgradeEarlierSchema(t.Context()))
			if d := cmp.Diff(current, listTables()); d != "" {
				t.Errorf("after the upgrade of schema %d: %s", version, d)
			}
		}
	})
}

func TestCommandsAddNoTablesToDatabaseOfGlance(t *testing.T) {
	db := sqltest.OpenSynced(t, sqlstore.Config{URL: dbtest.Engines["sqlite"](t)})
	testkit.Must(t, db.RemoveSchema(t.Context()))
	testkit.Must(t, db.UpgradeEarlierSchema(t.Context()))
	if _, version, err := db.Version(t.Context()); version != 0 || err != nil {
		t.Errorf("schema %d, %v", version, err)
	}
}
