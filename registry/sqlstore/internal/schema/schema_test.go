package schema_test

import (
	"context"
	"database/sql"
	"slices"
	"strings"
	"sync"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/internal/schema"
	"glimpse/registry/sqlstore/sqltest"
)

func TestConcurrentSyncOfEmptyDatabase(t *testing.T) {
	dbtest.RunWithoutTables(t, func(t *testing.T, url string) {
		var wg sync.WaitGroup
		for range 3 {
			db := sqltest.Open(t, sqlstore.Config{URL: url})
			wg.Go(func() {
				if err := db.Sync(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		heads, version, err := sqltest.Open(t, sqlstore.Config{URL: url}).Version(t.Context())
		if err != nil || !slices.Equal(heads, []string{schema.NewSchemaHead}) || version < 1 {
			t.Error(heads, version, err)
		}
	})
}

func TestUnknownSchemaHeads(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := sqltest.OpenSynced(t, sqlstore.Config{URL: url})
		stamp := func(heads ...string) {
			if _, err := db.Pool.Exec("DELETE FROM alembic_version"); err != nil {
				t.Fatal(err)
			}
			for _, head := range heads {
				if _, err := db.Pool.Exec("INSERT INTO alembic_version VALUES (?)", head); err != nil {
					t.Fatal(err)
				}
			}
		}
		for _, head := range schema.KnownHeads {
			stamp(head)
			if err := db.Sync(t.Context()); err != nil {
				t.Errorf("%s: %v", head, err)
			}
		}
		stamp("2024_1_contract01", "2029_1_expand01")
		if err := db.Sync(t.Context()); err != nil {
			t.Errorf("unknown expand head: %v", err)
		}
		stamp("2029_1_contract01")
		if err := db.Sync(t.Context()); err == nil || !strings.Contains(err.Error(), "2029_1_contract01") || !strings.Contains(err.Error(), "accept_schema") {
			t.Errorf("unknown contract head: %v", err)
		}
		if err := sqltest.Open(t, sqlstore.Config{URL: url, AcceptSchema: "2029_1_contract01"}).Sync(t.Context()); err != nil {
			t.Errorf("accepted contract head: %v", err)
		}
		stamp()
		if err := db.Sync(t.Context()); err == nil {
			t.Error("a database with images but without a schema version was treated as empty")
		}
	})
}

// Released versions have left the schema at 3 and at 15.
func TestReleasedSchemasAreUpgraded(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := sqltest.OpenSynced(t, sqlstore.Config{URL: url})
		pool, err := db.Pool.OpenSlowPool("")
		testkit.Must(t, err)
		defer pool.Close()
		for _, version := range []int64{3, 15} {
			tables, err := db.Pool.ListTables(t.Context(), pool)
			for _, table := range tables {
				if strings.HasPrefix(table, engine.TablePrefix) && err == nil {
					_, err = pool.ExecContext(t.Context(), "DROP TABLE "+table)
				}
			}
			testkit.Must(t, err)
			p, err := db.Schema.NewMigrations(t.Context(), pool)
			if err == nil {
				_, err = p.UpTo(t.Context(), version)
			}
			if err == nil {
				_, err = pool.ExecContext(t.Context(), "INSERT INTO glimpse_uploads (token, image_id, store, node, first, locator, state, lease_until) VALUES ('t', 'i', 's', 'n', 1, 'file:///i', 'failed', 0)")
			}
			if err == nil {
				err = db.Sync(t.Context())
			}
			testkit.Must(t, err)
			if all, err := db.UploadsToClean(t.Context(), 100, registry.StoreAccess{}); err != nil || len(all) != 1 || all[0].Token != "t" {
				t.Errorf("schema %d: %v %v", version, all, err)
			}
		}
	})
}

func TestMissingMigrationIsApplied(t *testing.T) {
	db := sqltest.OpenSynced(t, sqlstore.Config{URL: "sqlite:" + t.TempDir() + "/db"})
	for _, query := range []string{"DELETE FROM " + schema.VersionTable + " WHERE version_id = 16", "DROP TABLE glimpse_members", "DROP TABLE glimpse_kept_objects"} {
		if _, err := db.Pool.Exec(query); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Must(t, db.Sync(t.Context()))
	if err := db.Join(t.Context(), "n1"); err != nil {
		t.Error(err)
	}
}

// Nodes that start together don't wait for each other.
func TestCurrentSchemaNeedsNoLock(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := sqltest.OpenSynced(t, sqlstore.Config{URL: url})
		err := db.Schema.Change(t.Context(), "test", func(*sql.DB) error {
			ctx, cancel := context.WithTimeout(t.Context(), testkit.WaitLimit)
			defer cancel()
			return sqltest.Open(t, sqlstore.Config{URL: url}).Sync(ctx)
		})
		if err != nil {
			t.Error(err)
		}
	})
}
