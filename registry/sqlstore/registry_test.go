package sqlstore

import (
	"context"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/delegate/delegatetest"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/internal/schema"
)

// Upload leases: one that lasts longer than any test, and one that expires immediately.
const (
	longLease     = time.Hour
	expiringLease = time.Millisecond
)

// testRegistry is a registry, possibly with wrappers, and the parts of its database that no wrapper covers.
type testRegistry struct {
	registry.Registry
	otherParts
}

type otherParts struct {
	engine.Server
	registry.Metadefs
	*Audits
	*Caches
	*Events
	*Inventory
	*Nodes
	*Settings
}

func withOtherParts(r registry.Registry, db *DB) testRegistry {
	other := otherParts{db.Server, db.Metadefs, db.Audits, db.Caches, db.Events, db.Inventory, db.Nodes, db.Settings}
	return testRegistry{r, other}
}

// testGroup has tests that share a registry. Each test creates its own images.
type testGroup map[string]func(t *testing.T, r testRegistry)

// openRegistry returns an empty registry with this upload lease.
type openRegistry func(t *testing.T, lease time.Duration) testRegistry

func TestConformance(t *testing.T) {
	for _, name := range dbtest.EngineNames() {
		t.Run(name, func(t *testing.T) {
			testConformance(t, func(t *testing.T, lease time.Duration) testRegistry {
				url := dbtest.NewSyncedURL(t, name)
				db := openSyncedDB(t, Config{URL: url, UploadLease: lease, EventTargets: dbtest.EventTargets})
				return withOtherParts(db.Registry, db)
			})
		})
	}
}

// Nothing depends on how URLs are stored, or on what a later version has added to the schema. Every write ends the endless
// lease of a cached record.
func TestEncryptedAndCachedRegistryConforms(t *testing.T) {
	testConformance(t, func(t *testing.T, lease time.Duration) testRegistry {
		db := openSyncedDB(t, Config{URL: dbtest.Engines["sqlite"](t), UploadLease: lease, EventTargets: dbtest.EventTargets, EncryptionKey: dbtest.Key})
		addLaterSchema(t, db)
		records := registry.NewRecordCache(db.Registry, registry.RecordCacheConfig{MaxStaleness: time.Hour, OutageGrace: time.Hour})
		t.Cleanup(records.Close)
		return withOtherParts(cachedRegistry{records.WithInvalidation(db.Registry), records}, db)
	})
}

func TestRegistryOfFarNodeConforms(t *testing.T) {
	testConformance(t, func(t *testing.T, lease time.Duration) testRegistry {
		db := openSyncedDB(t, Config{URL: dbtest.NewSyncedURL(t, "sqlite"), UploadLease: lease, EventTargets: dbtest.EventTargets})
		var c delegatetest.Cluster
		c.Start(t, "near", db.Uploads, 0).Wrap(db.Registry)
		return withOtherParts(c.Start(t, "far", db.Uploads, delegatetest.Far).Wrap(db.Registry), db)
	})
}

// addLaterSchema does what a later version may do: it adds a migration, a table, and a column to each table of Glimpse.
func addLaterSchema(t *testing.T, db *DB) {
	t.Helper()
	tables, err := db.pool.ListTables(t.Context(), db.pool)
	testkit.Must(t, err)
	steps := []string{"CREATE TABLE glimpse_later (id int PRIMARY KEY)", "INSERT INTO " + schema.VersionTable + " (version_id, is_applied) VALUES (10000, 1)"}
	for _, table := range tables {
		if strings.HasPrefix(table, engine.TablePrefix) {
			steps = append(steps, "ALTER TABLE "+table+" ADD COLUMN later int")
		}
	}
	testkit.Must(t, engine.RunStatements(t.Context(), db.pool.DB, steps))
	testkit.Must(t, db.Sync(t.Context()))
}

// cachedRegistry reads records through a RecordCache.
type cachedRegistry struct {
	registry.Registry
	records *registry.RecordCache
}

func (r cachedRegistry) Get(ctx context.Context, id string) (image.Image, error) {
	return r.records.Get(ctx, id)
}

func testConformance(t *testing.T, open openRegistry) {
	for _, group := range []struct {
		name  string
		lease time.Duration
		tests testGroup
	}{
		{"images", longLease, imageTests},
		{"members", longLease, memberTests},
		{"tags", longLease, tagTests},
		{"metadefs", longLease, metadefTests},
		{"uploads", longLease, uploadTests},
		{"names", longLease, nameTests},
		{"conversions", longLease, conversionTests},
		{"lapsed uploads", expiringLease, lapseTests},
		{"tasks", longLease, taskTests},
		{"copy jobs", longLease, copyJobTests},
		{"expired tasks", expiringLease, expiredTaskTests},
		{"manifests", longLease, manifestTests},
		{"hashings", longLease, testGroup{"an image waits to be hashed": testHashing}},
		{"locations", longLease, locationTests},
		{"nodes", longLease, nodeTests},
		{"quotas", longLease, quotaTests},
		{"events", longLease, eventTests},
		{"delayed deletes", longLease, delayedDeleteTests},
		{"image caches", longLease, testGroup{"all": testImageCaches}},
		{"services", longLease, serviceLeaseTests},
		{"location audits", longLease, testGroup{"locations are audited once per period": testLocationAudits}},
		{"unchecked locations", longLease, testGroup{"public images are hashed first": testUncheckedLocations}},
		{"disks", longLease, diskTests},
	} {
		t.Run(group.name, func(t *testing.T) {
			r := open(t, group.lease)
			for name, test := range group.tests {
				t.Run(name, func(t *testing.T) { test(t, r) })
			}
		})
	}
	t.Run("list", func(t *testing.T) { testList(t, open) })
}

func checkStatus(t *testing.T, r registry.Registry, id string, want image.Status) {
	t.Helper()
	if got := dbtest.GetImage(t, r, id).Status; got != want {
		t.Errorf("the status is %s, want %s", got, want)
	}
}

func updateImage(t *testing.T, r registry.Registry, id string, fn func(*image.Image)) image.Image {
	t.Helper()
	m, err := r.Update(t.Context(), id, func(m *image.Image) error { fn(m); return nil })
	testkit.Must(t, err)
	return m
}

func deleteImage(t *testing.T, r registry.Registry, id string) {
	t.Helper()
	updateImage(t, r, id, func(m *image.Image) { m.Status = image.Deleted })
}

func checkKind(t *testing.T, err error, kind image.Kind) {
	t.Helper()
	if err == nil || image.KindOf(err) != kind {
		t.Fatalf("got error %v of kind %d, want kind %d", err, image.KindOf(err), kind)
	}
}
