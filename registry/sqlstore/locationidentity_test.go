package sqlstore

import (
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

// reuseLocation replaces the rows of all images by those of an image that a Glance adds. Its location gets the id of an old
// one, as after an administrator has loaded an old backup of Glance's tables.
func reuseLocation(t *testing.T, db *DB, old image.Image, hash string) image.Image {
	t.Helper()
	for _, query := range []string{
		"DELETE FROM image_locations", "DELETE FROM images",
		"INSERT INTO images (id, status, visibility, size, os_hash_algo, os_hash_value, min_disk, min_ram, protected, os_hidden, created_at, updated_at, deleted)" +
			" VALUES ('new', 'active', 'private', 1, 'sha512', '" + hash + "', 0, 0, 0, 0, '2026-01-01 00:00:00', '2026-01-01 00:00:00', 0)",
	} {
		if _, err := db.pool.Exec(query); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := db.pool.Exec("INSERT INTO image_locations (id, image_id, value, meta_data, status, created_at, updated_at, deleted) VALUES (?, 'new', 'file:///new', '{}', 'active', '2026-01-01 00:00:00', '2026-01-01 00:00:00', 0)", old.Locations[0].ID); err != nil {
		t.Fatal(err)
	}
	m, err := db.Images.Get(t.Context(), "new")
	testkit.Must(t, err)
	return m
}

// facts returns the names of the facts that are known about a location.
func facts(t *testing.T, db *DB, id int64) string {
	t.Helper()
	_, pinned, perr := db.Hashes.LoadPin(t.Context(), id)
	_, hashed, herr := db.Hashes.VerifiedContent(t.Context(), id)
	node, nerr := db.Inventory.Holder(t.Context(), id)
	if perr != nil || herr != nil || nerr != nil {
		t.Fatal(perr, herr, nerr)
	}
	var all []string
	for name, known := range map[string]bool{"pin": pinned, "hash": hashed, "node": node != ""} {
		if known {
			all = append(all, name)
		}
	}
	return strings.Join(all, " ")
}

func TestFactsBelongToOneLocation(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		old := dbtest.Upload(t, db.Registry, "old", "key")
		id := old.Locations[0].ID
		if got := facts(t, db, id); len(strings.Fields(got)) != 3 {
			t.Fatalf("known about the old location: %s", got)
		}
		now := reuseLocation(t, db, old, "h")
		if got := facts(t, db, id); got != "" {
			t.Errorf("the new location has the facts of the old one: %s", got)
		}
		late := registry.Pin{LocationID: id, Size: 1, Validator: "old", Identity: old.Locations[0].Identity(old.ID)}
		if _, err := db.Hashes.SavePin(t.Context(), late); image.KindOf(err) != image.NotFound {
			t.Errorf("a node that still has the old record pins the new location: %v", err)
		}
		if p, err := db.Hashes.SavePin(t.Context(), registry.Pin{LocationID: id, Size: 1, Validator: "new", Identity: now.Locations[0].Identity(now.ID)}); err != nil || p.Validator != "new" {
			t.Errorf("%+v %v", p, err)
		}
		if got := facts(t, db, id); got != "pin" {
			t.Errorf("known about the new location: %s", got)
		}
	})
}

// A Glance can change the credentials in a URL, and the name of the server.
func TestFactsStayAfterChangeOfCredentials(t *testing.T) {
	db := openSyncedDB(t, Config{URL: "sqlite:" + t.TempDir() + "/db", EncryptionKey: "0123456789abcdef"})
	m := dbtest.Upload(t, db.Registry, "old", "key")
	m, err := db.Images.Update(t.Context(), m.ID, func(m *image.Image) error { m.Locations[0].URL = "s3://A:B@former/images/old"; return nil })
	testkit.Must(t, err)
	if _, err := db.Hashes.SavePin(t.Context(), registry.Pin{LocationID: m.Locations[0].ID, Size: 1}); err != nil {
		t.Fatal(err)
	}
	if _, err := db.Images.Update(t.Context(), m.ID, func(m *image.Image) error { m.Locations[0].URL = "s3+https://C:D/E@s3/images/old"; return nil }); err != nil {
		t.Fatal(err)
	}
	if got := facts(t, db, m.Locations[0].ID); got != "pin" {
		t.Errorf("known after the change: %q", got)
	}
}

// Earlier versions store facts without an identity.
func TestFactsOfEarlierVersionsStay(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		for name, c := range map[string]struct {
			hash string // in the record of an image that has got the id of the location; "": the id was not reused
			want int    // facts
		}{"upgraded": {want: 3}, "reused id": {hash: "other", want: 0}} {
			db := openSyncedDB(t, Config{URL: url})
			m := dbtest.Upload(t, db.Registry, strings.ReplaceAll(name, " ", "-"), "key")
			if _, err := db.pool.Exec("DELETE FROM glimpse_location_identity"); err != nil {
				t.Fatal(err)
			}
			if c.hash != "" {
				m = reuseLocation(t, db, m, c.hash)
			}
			if _, err := db.Purger.bindLocations(t.Context()); err != nil {
				t.Fatal(err)
			}
			if got := facts(t, db, m.Locations[0].ID); len(strings.Fields(got)) != c.want {
				t.Errorf("%s: known are %q", name, got)
			}
			reuseLocation(t, db, m, "third")
			if _, err := db.pool.Exec("UPDATE image_locations SET value = 'file:///third'"); err != nil {
				t.Fatal(err)
			}
			if got := facts(t, db, m.Locations[0].ID); got != "" {
				t.Errorf("%s: another location has the facts %q", name, got)
			}
			for _, table := range []string{"image_locations", "images"} {
				if _, err := db.pool.Exec("DELETE FROM " + table); err != nil {
					t.Fatal(err)
				}
			}
		}
	})
}
