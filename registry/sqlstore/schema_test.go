package sqlstore

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
)

func TestConcurrentSyncOfEmptyDatabase(t *testing.T) {
	runWithoutTables(t, func(t *testing.T, url string) {
		var wg sync.WaitGroup
		for range 3 {
			db := openDB(t, Config{URL: url})
			wg.Go(func() {
				if err := db.Sync(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		heads, version, err := openDB(t, Config{URL: url}).Version(t.Context())
		if err != nil || !slices.Equal(heads, []string{newSchemaHead}) || version < 1 {
			t.Error(heads, version, err)
		}
	})
}

func TestUnknownSchemaHeads(t *testing.T) {
	runOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		stamp := func(heads ...string) {
			if _, err := db.pool.Exec("DELETE FROM alembic_version"); err != nil {
				t.Fatal(err)
			}
			for _, head := range heads {
				if _, err := db.pool.Exec("INSERT INTO alembic_version VALUES (?)", head); err != nil {
					t.Fatal(err)
				}
			}
		}
		for _, head := range knownHeads {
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
		if err := openDB(t, Config{URL: url, AcceptSchema: "2029_1_contract01"}).Sync(t.Context()); err != nil {
			t.Errorf("accepted contract head: %v", err)
		}
		stamp()
		if err := db.Sync(t.Context()); err == nil {
			t.Error("a database with images but without a schema version was treated as empty")
		}
	})
}

func TestErrorsDoNotContainPasswords(t *testing.T) {
	for _, url := range []string{
		"mysql://u:s3cret@127.0.0.1:1/db", "mysql://u:s3cret@127.0.0.1", "mysql://u:s3cret%zz@h/db", "postgres://u:s3cret@h/db",
		"s3cret", "mysql://u:s3cret@h/db?tls=s3cret", "mysql://u:p@h:port/s3cret", "sqlite:/nowhere/at/all/r.db",
	} {
		db, err := Open(t.Context(), Config{URL: url})
		if err == nil {
			t.Errorf("opened %s", url)
			_ = db.Close()
			continue
		}
		if s := fmt.Sprintf("%v %+v %#v", err, err, err); strings.Contains(s, "s3cret") {
			t.Error(s)
		}
	}
}

func TestUnreachableDatabaseIsUnavailable(t *testing.T) {
	_, err := Open(t.Context(), Config{URL: "mysql://u:p@127.0.0.1:1/db"})
	if image.KindOf(err) != image.Unavailable {
		t.Error(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Nanosecond)
	defer cancel()
	db := openSyncedDB(t, Config{URL: engines["sqlite"](t)})
	if _, err := db.List(ctx, registry.Query{Admin: true, Limit: 1}); image.KindOf(err) != image.Unavailable {
		t.Error(err)
	}
}

// Released versions have left the schema at 3 and at 15.
func TestReleasedSchemasAreUpgraded(t *testing.T) {
	runOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		pool, err := db.openSlowPool(db.address)
		testkit.Must(t, err)
		defer pool.Close()
		for _, version := range []int64{3, 15} {
			tables, err := db.listTables(t.Context(), pool)
			for _, table := range tables {
				if strings.HasPrefix(table, tablePrefix) && err == nil {
					_, err = pool.ExecContext(t.Context(), "DROP TABLE "+table)
				}
			}
			testkit.Must(t, err)
			p, err := db.newMigrations(t.Context(), pool)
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
	db := openSyncedDB(t, Config{URL: "sqlite:" + t.TempDir() + "/db"})
	for _, query := range []string{"DELETE FROM " + versionTable + " WHERE version_id = 16", "DROP TABLE glimpse_members", "DROP TABLE glimpse_kept_objects"} {
		if _, err := db.pool.Exec(query); err != nil {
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
	runOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		err := db.changeSchema(t.Context(), "test", func(*sql.DB) error {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			return openDB(t, Config{URL: url}).Sync(ctx)
		})
		if err != nil {
			t.Error(err)
		}
	})
}
