package sqlstore

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"

	"github.com/google/go-cmp/cmp"
)

// counts returns the number of rows in the tables that PurgeLeftovers cleans.
func counts(t *testing.T, db *DB) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, l := range leftovers {
		n, err := engine.QueryStrings(t.Context(), db.pool, "SELECT COUNT(*) FROM "+l.table)
		testkit.Must(t, err)
		all[l.table] = n[0]
	}
	return all
}

func TestPurgeRemovesRowsOfDeletedImages(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		dbtest.Upload(t, db.Registry, "kept", "shared key")
		want := counts(t, db)
		for i := range 3 {
			dbtest.Upload(t, db.Registry, fmt.Sprint("deleted", i), "shared key")
			dbtest.Upload(t, db.Registry, fmt.Sprint("purged", i), fmt.Sprint("key ", i))
			for _, name := range []string{"deleted", "purged"} {
				testkit.Must(t, db.Caches.PinImage(t.Context(), fmt.Sprint(name, i)))
			}
		}
		deleted := func(m *image.Image) error { m.Status = image.Deleted; return nil }
		for i := range 3 {
			if _, err := db.Images.Update(t.Context(), fmt.Sprint("deleted", i), deleted); err != nil {
				t.Fatal(err)
			}
		}
		// As glance-manage db purge does.
		for _, table := range []string{"image_properties", "image_tags", "image_members", "image_locations", "images"} {
			key := "image_id"
			if table == "images" {
				key = "id"
			}
			if _, err := db.pool.Exec("DELETE FROM " + table + " WHERE " + key + " LIKE 'purged%'"); err != nil {
				t.Fatal(err)
			}
		}
		// The reaper has yet to remove the data, and finds it by the rows of uploads.
		if _, err := db.Purger.PurgeLeftovers(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		late, err := db.Deletions.UploadsToClean(t.Context(), 100, registry.StoreAccess{})
		if err != nil || len(late) != 6 {
			t.Fatalf("%d uploads of deleted images are left, %v", len(late), err)
		}
		for _, up := range late {
			testkit.Must(t, db.Uploads.AbortUpload(t.Context(), up.Token, true))
		}
		if _, err := db.Purger.PurgeLeftovers(t.Context(), time.Hour); err != nil {
			t.Fatal(err)
		}
		if n := counts(t, db)[engine.TablePrefix+"uploads"]; n != "4" {
			t.Errorf("%s uploads, want those of the kept image and of the ones deleted less than an hour ago", n)
		}
		r, err := db.Purger.PurgeLeftovers(t.Context(), 0)
		if err != nil || r.Done == 0 {
			t.Fatal(r, err)
		}
		if d := cmp.Diff(want, counts(t, db)); d != "" {
			t.Error(d)
		}
		if _, ok, err := db.Hashes.ManifestSegment(t.Context(), "shared key", 1); err != nil || !ok {
			t.Errorf("the manifest of the kept image: %v, %v", ok, err)
		}
	})
}

// A table that nothing cleans grows for ever.
func TestEachTableIsCleaned(t *testing.T) {
	db := openSyncedDB(t, Config{URL: "sqlite:" + t.TempDir() + "/db"})
	cleaned := map[string]string{
		"glimpse_members":        "has a row for each node",
		"glimpse_setting":        "has a fixed number of rows, and one for each node with files",
		"glimpse_services":       "has a row for each service",
		"glimpse_cache_counters": "has a fixed number of rows",
		"glimpse_schema_version": "has a row for each migration",
		"glimpse_keep_state":     "has one row",
		"glimpse_keep_rates":     "has a row for each site",
		"glimpse_keep_rules":     "RecordRules",
		"glimpse_nodes":          "PurgeNodes",
		"glimpse_zoned_stores":   "RecordStores",
		"glimpse_cached_objects": "PurgeCachingNodes",
		"glimpse_caching_nodes":  "PurgeCachingNodes",
		"glimpse_cache_removals": "PurgeCachingNodes",
		"glimpse_events":         "purgeUndeliverable",
		"glimpse_event_target":   "purgeUndeliverable",
		"glimpse_calls":          "purgeCalls",
		"glimpse_quota":          "purgeQuotas",
		"glimpse_holds":          "RemoveHolds",
	}
	for _, l := range leftovers {
		cleaned[l.table] = "PurgeLeftovers"
	}
	tables, err := db.pool.ListTables(t.Context(), db.pool)
	testkit.Must(t, err)
	for _, table := range tables {
		if strings.HasPrefix(table, engine.TablePrefix) && cleaned[table] == "" {
			t.Errorf("nothing removes the rows of %s for deleted images: add the table to leftovers", table)
		}
	}
}

func TestPurgeRemovesRowsWithoutUse(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url, EventTargets: []string{"idle"}})
		insert := func(query string, args ...any) {
			t.Helper()
			if _, err := db.pool.Exec(query, args...); err != nil {
				t.Fatal(err)
			}
		}
		old, now := time.Now().Add(-2*deadTargetAge).UnixMicro(), time.Now().UnixMicro()
		for target, claimed := range map[string]int64{"idle": old, "gone": old, "other node": now} {
			insert("INSERT INTO glimpse_event_target (target, node, claimed_until) VALUES (?, '', ?)", target, claimed)
		}
		for i := range purgeBatch + 20 {
			target := []string{"idle", "gone", "other node", "never claimed"}[min(i, 3)]
			insert("INSERT INTO glimpse_events (target, event_id, event_type, priority, subject, occurred, payload) VALUES (?, ?, '', '', '', ?, '')", target, fmt.Sprint(i), old)
		}
		insert("INSERT INTO glimpse_quota (project, checks) VALUES ('', 1), ('empty', 1), ('used', 1), ('uploads', 1)")
		insert("INSERT INTO glimpse_reservation (token, project, bytes) VALUES ('t', 'uploads', 1)")
		owner := "used"
		m, err := db.Images.Create(t.Context(), image.Image{ID: "image", Owner: &owner, Status: image.Queued, Visibility: image.Private})
		testkit.Must(t, err)
		if _, err := db.Uploads.BeginUpload(t.Context(), m.ID, "main", "n1"); err != nil {
			t.Fatal(err)
		}
		insert("UPDATE glimpse_uploads SET token = 't'")
		// Expired tasks are soft-deleted first, and their rows stay until age has passed.
		for i := range 3 {
			insert("INSERT INTO tasks (id, type, status, owner, expires_at, created_at, deleted) VALUES (?, '', 'success', '', ?, ?, 0)", fmt.Sprint(i), db.dialect.FormatTime(time.Now()), db.dialect.FormatTime(time.Now()))
			insert("INSERT INTO task_info (task_id) VALUES (?)", fmt.Sprint(i))
		}
		if _, err := db.Purger.PurgeLeftovers(t.Context(), time.Hour); err != nil {
			t.Fatal(err)
		}
		for query, want := range map[string][]string{
			"SELECT target FROM glimpse_event_target ORDER BY target":    {"idle", "other node"},
			"SELECT DISTINCT target FROM glimpse_events ORDER BY target": {"idle", "other node"},
			"SELECT project FROM glimpse_quota ORDER BY project":         {"uploads", "used"},
			"SELECT id FROM tasks WHERE deleted = 1 ORDER BY id":         {"0", "1", "2"},
			"SELECT COUNT(*) FROM task_info":                             {"3"},
		} {
			if got, err := engine.QueryStrings(t.Context(), db.pool, query); err != nil || !slices.Equal(got, want) {
				t.Errorf("%s: %v %v, want %v", query, got, err, want)
			}
		}
		if n, err := db.Purger.PurgeDeleted(t.Context(), time.Hour, true); err != nil || n != 0 {
			t.Errorf("%d rows were removed early, %v", n, err)
		}
		if n, err := db.Purger.PurgeDeleted(t.Context(), 0, true); err != nil || n != 3 {
			t.Errorf("%d rows were removed, want 3 tasks: %v", n, err)
		}
	})
}

func TestPurgeOfGlancesTablesKeepsRowsInUse(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		for id, status := range map[string]image.Status{"active": "", "deleted": image.Deleted, "pending": image.PendingDelete, "has data": image.Deleted} {
			dbtest.Upload(t, db.Registry, id, id)
			if _, err := db.Images.Update(t.Context(), id, func(m *image.Image) error {
				m.Tags, m.Properties = []string{"a"}, map[string]string{"b": "c"}
				return nil
			}); err != nil {
				t.Fatal(err)
			}
			if status != "" {
				if _, err := db.Images.Update(t.Context(), id, func(m *image.Image) error { m.Status = status; return nil }); err != nil {
					t.Fatal(err)
				}
			}
		}
		if _, err := db.pool.Exec("UPDATE glimpse_uploads SET state = 'clean' WHERE image_id = 'deleted'"); err != nil {
			t.Fatal(err)
		}
		for _, images := range []bool{false, true} {
			if _, err := db.Purger.PurgeDeleted(t.Context(), 0, images); err != nil {
				t.Fatal(err)
			}
			for _, table := range []string{"image_tags", "image_properties", "image_locations"} {
				if got, err := engine.QueryStrings(t.Context(), db.pool, "SELECT image_id FROM "+table+" ORDER BY image_id"); err != nil || !slices.Equal(got, []string{"active", "pending"}) {
					t.Errorf("%s: %v %v", table, got, err)
				}
			}
			want := []string{"active", "deleted", "has data", "pending"}
			if images {
				want = slices.Delete(want, 1, 2)
			}
			if got, err := engine.QueryStrings(t.Context(), db.pool, "SELECT id FROM images ORDER BY id"); err != nil || !slices.Equal(got, want) {
				t.Errorf("images: %v %v, want %v", got, err, want)
			}
		}
		if m, err := db.Deletions.RestoreImage(t.Context(), "pending"); err != nil || len(m.Locations) != 1 || len(m.Tags) != 1 || len(m.Properties) != 1 {
			t.Errorf("the restored image: %+v %v", m, err)
		}
	})
}

// Databases can use the id of the last row again after a purge: SQLite always, MySQL and
// older MariaDBs after a restart.
func TestReusedLocationIDHasNoHistory(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		old := dbtest.Upload(t, db.Registry, "old", "old key").Locations[0].ID
		for _, table := range []string{"image_locations", "glimpse_location_identity"} { // earlier versions store no identity
			if _, err := db.pool.Exec("DELETE FROM " + table); err != nil {
				t.Fatal(err)
			}
		}
		if !strings.HasPrefix(url, "sqlite:") {
			if _, err := db.pool.Exec("ALTER TABLE image_locations AUTO_INCREMENT = 1"); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := db.Images.Create(t.Context(), image.Image{
			ID: "new", Status: image.Active, Visibility: image.Private, Locations: []image.Location{{URL: "http://h/new"}},
		}); err != nil {
			t.Fatal(err)
		}
		m, err := db.Images.Get(t.Context(), "new")
		if err != nil || m.Locations[0].ID != old {
			t.Fatalf("the new location has the id %d, want %d (%v)", m.Locations[0].ID, old, err)
		}
		if c, ok, err := db.Hashes.VerifiedContent(t.Context(), old); ok || err != nil {
			t.Errorf("the new location has the content of the old one: %+v %v", c, err)
		}
		if p, ok, err := db.Hashes.LoadPin(t.Context(), old); ok || err != nil {
			t.Errorf("the new location has the size of the old one: %+v %v", p, err)
		}
		if node, err := db.Inventory.Holder(t.Context(), old); node != "" || err != nil {
			t.Errorf("the new location is on node %q, %v", node, err)
		}
	})
}

func TestPurgeEndsOnlyOldDeletionsOfUnfoundFiles(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db, ctx := openSyncedDB(t, Config{URL: url}), t.Context()
		for id, node := range map[string]string{
			"lost": registry.UnknownNode, "restorable": registry.UnknownNode, "found": "n1",
		} {
			at := secret.Text("file:///images/" + id)
			_, err := db.Images.Create(ctx, image.Image{
				ID: id, Status: image.Active, Visibility: image.Private, Locations: []image.Location{{URL: at}},
			})
			testkit.Must(t, err)
			testkit.Must(t, db.Deletions.AdoptObject(ctx, id, "main", node, at))
			status := map[bool]image.Status{false: image.Deleted, true: image.PendingDelete}[id == "restorable"]
			_, err = db.Images.Update(ctx, id, func(m *image.Image) error { return m.SetStatus(status) })
			testkit.Must(t, err)
		}
		if ended, err := db.Deletions.AbandonUnfoundFiles(ctx, time.Hour); len(ended) > 0 || err != nil {
			t.Errorf("a new deletion: %v, %v", ended, err)
		}
		if all, err := db.Deletions.UnfoundFiles(ctx); len(all) != 1 || all[0].ImageID != "lost" {
			t.Errorf("%v, %v", all, err)
		}
		if ended, err := db.Deletions.AbandonUnfoundFiles(ctx, -time.Minute); len(ended) != 1 || err != nil {
			t.Errorf("%v, %v", ended, err)
		}
		_, err := db.Purger.PurgeDeleted(ctx, -time.Minute, true)
		testkit.Must(t, err)
		left, err := engine.QueryStrings(ctx, db.pool, "SELECT id FROM images ORDER BY id")
		if !slices.Equal(left, []string{"found", "restorable"}) {
			t.Errorf("%q, %v", left, err)
		}
	})
}
