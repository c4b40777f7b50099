package sqlstore

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
)

// holdAndDelete makes a deleted image that the host a holds.
func holdAndDelete(t *testing.T, db *DB, id string) {
	t.Helper()
	format := "raw"
	m := image.Image{
		ID: id, Status: image.Active, Visibility: image.Private, DiskFormat: &format, ContainerFormat: &format,
		Locations: []image.Location{{URL: "file:///" + secret.Text(id)}},
	}
	_, err := db.Images.Create(t.Context(), m)
	if err == nil {
		err = db.Disks.HoldImage(t.Context(), id, "a", false)
	}
	if err == nil {
		_, err = db.Images.Update(t.Context(), id, func(m *image.Image) error { return m.SetStatus(image.Deleted) })
	}
	testkit.Must(t, err)
}

func TestHeldImageOutlivesPurgesAndRestores(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		holdAndDelete(t, db, "i")
		check := func() {
			t.Helper()
			if m, err := db.Disks.HeldImage(t.Context(), "i"); err != nil || len(m.Locations) != 1 {
				t.Errorf("%+v, %v", m, err)
			}
		}
		if _, err := db.Purger.PurgeDeleted(t.Context(), -time.Hour, true); err != nil {
			t.Fatal(err)
		}
		if _, err := db.Purger.PurgeLeftovers(t.Context(), -time.Hour); err != nil {
			t.Fatal(err)
		}
		check()

		// A Glance removes the rows of images that were deleted long ago.
		if _, err := db.pool.ExecContext(t.Context(), "UPDATE images SET deleted_at = '2020-01-01 00:00:00'"); err != nil {
			t.Fatal(err)
		}
		testkit.Must(t, db.Disks.HoldImage(t.Context(), "i", "a", true))
		old, err := engine.QueryStrings(t.Context(), db.pool, "SELECT id FROM images WHERE deleted_at < '2021-01-01'")
		if err != nil || len(old) > 0 {
			t.Errorf("a renewed hold does not protect the rows from a Glance: %v", err)
		}

		// The hosts can't have renewed their holds since the backup.
		testkit.Must(t, db.Disks.EndHold(t.Context(), "i", "a"))
		var file bytes.Buffer
		if _, err := db.Backup(t.Context(), &file); err != nil {
			t.Fatal(err)
		}
		if _, err := db.Restore(t.Context(), bytes.NewReader(file.Bytes()), true); err != nil {
			t.Fatal(err)
		}
		if ids, held, err := db.Disks.UnheldImages(t.Context(), 10); err != nil || len(ids) > 0 || held != 1 {
			t.Errorf("after a restore: %v, %d, %v", ids, held, err)
		}
		check()

		if n, err := db.Disks.ReleaseHeldImages(t.Context()); err != nil || n != 1 {
			t.Errorf("%d images are left to a Glance: %v", n, err)
		}
		if ids, err := db.Deletions.PendingDeletes(t.Context(), 0, 10); err != nil || len(ids) != 1 {
			t.Errorf("left to a Glance: %v, %v", ids, err)
		}
	})
}

func TestHoldsOfAnImageAreLimited(t *testing.T) {
	db := openSyncedDB(t, Config{URL: dbtest.Engines["sqlite"](t)})
	if _, err := db.Images.Create(t.Context(), image.Image{ID: "i", Status: image.Active, Visibility: image.Private}); err != nil {
		t.Fatal(err)
	}
	insert := func(from, to int, expires int64) {
		t.Helper()
		var rows []string
		for i := from; i < to; i++ {
			rows = append(rows, fmt.Sprintf("('i', 'h%d', %d)", i, expires))
		}
		if _, err := db.pool.ExecContext(context.Background(), "INSERT INTO glimpse_holds (image_id, host, expires) VALUES "+strings.Join(rows, ", ")); err != nil {
			t.Fatal(err)
		}
	}
	insert(0, registry.MaxHolds-1, time.Now().Add(time.Hour).UnixMicro())
	insert(registry.MaxHolds, registry.MaxHolds+5, 1) // expired ones don't count
	for host, want := range []image.Kind{0, image.TooLarge} {
		if err := db.Disks.HoldImage(t.Context(), "i", fmt.Sprint(host), false); err != nil && image.KindOf(err) != want || err == nil && want != 0 {
			t.Errorf("host %d: %v", host, err)
		}
	}
}

// The data of a deleted image is about to go, but an image that exists has an owner who has ended the access.
func TestOnlyValidHoldOfUserCountsForExistingImage(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		holdAndDelete(t, db, "i") // with a hold of an earlier version
		testkit.Must(t, db.Disks.HoldImage(t.Context(), "i", registry.HoldName("b", "nova"), true))
		for _, step := range []struct {
			change       string
			nova, cinder bool
		}{
			{"UPDATE images SET deleted = 1", true, true},
			{"UPDATE images SET deleted = 0, status = 'active'", true, false},
			{"UPDATE glimpse_holds SET expires = 1 WHERE host <> 'a'", false, false},
		} {
			_, err := db.pool.ExecContext(t.Context(), step.change)
			testkit.Must(t, err)
			for user, want := range map[string]bool{"nova": step.nova, "cinder": step.cinder} {
				if got, err := db.Disks.IsHolder(t.Context(), "i", user); got != want || err != nil {
					t.Errorf("after %s, %s: %v, %v", step.change, user, got, err)
				}
			}
		}
	})
}
