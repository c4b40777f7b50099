package sqlstore

import (
	"fmt"
	"slices"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
)

// addUploadedImages adds n active images, each with a location and a complete upload. Their ids and tokens are i0, i1 and so on.
func addUploadedImages(t *testing.T, db *DB, n int) {
	testkit.Must(t, db.write(t.Context(), "fill", func(w *writer) error {
		for i := range n {
			id, at := fmt.Sprint("i", i), fmt.Sprintf("file:///store/i%d.", i)
			w.Exec("INSERT INTO images (id, status, size, created_at, deleted, min_disk, min_ram) VALUES (?, 'active', 1, ?, 0, 0, 0)",
				id, w.TimeText())
			w.Exec("INSERT INTO image_locations (image_id, value, created_at, deleted, meta_data) VALUES (?, ?, ?, 0, '{}')", id, at, w.TimeText())
			w.Exec("INSERT INTO glimpse_uploads (token, image_id, store, node, first, locator, state, lease_until)"+
				" VALUES (?, ?, 'main', 'node', 1, ?, 'done', 0)", id, id, at)
		}
		return nil
	}))
}

// A node reads a few uploads in each search. It still finds its own deletions at once, and those of other programs after some searches.
func TestNodeFindsDeletedImagesAmongMany(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		const walks = 4
		ctx, db := t.Context(), openSyncedDB(t, Config{URL: url})
		testkit.Must(t, engine.RunStatements(ctx, db.pool.DB, []string{"INSERT INTO glimpse_setting (name, value) VALUES ('secret', 's')"}))
		testkit.Must(t, db.Owners.Join(ctx, "node"))
		addUploadedImages(t, db, walks*walkedUploads)
		search := func(db *DB) (ids []string) {
			all, err := db.Deletions.UploadsToClean(ctx, 100, registry.StoreAccess{Stores: []string{"main"}})
			testkit.Must(t, err)
			for _, up := range all {
				ids = append(ids, up.ImageID)
			}
			return ids
		}
		eachSearchFinds := func(want ...string) {
			t.Helper()
			for range walks {
				if got := search(db); !slices.Equal(got, want) {
					t.Fatalf("the search finds %v, want %v", got, want)
				}
			}
		}
		for id, status := range map[string]image.Status{"i1": image.Deleted, "i2": image.PendingDelete} {
			_, err := db.Images.Update(ctx, id, func(m *image.Image) error { return m.SetStatus(status) })
			testkit.Must(t, err)
		}
		eachSearchFinds("i1")
		_, err := db.Deletions.FinishDelete(ctx, "i2", 0)
		testkit.Must(t, err)
		eachSearchFinds("i1", "i2")

		testkit.Must(t, engine.RunStatements(ctx, db.pool.DB, []string{"UPDATE images SET deleted = 1, status = 'deleted' WHERE id = 'i250'"}))
		if got := search(openSyncedDB(t, Config{URL: url})); !slices.Contains(got, "i250") {
			t.Errorf("a command finds only %v", got)
		}
		found := 0
		for range walks {
			if slices.Contains(search(db), "i250") {
				found++
			}
		}
		if found != 1 {
			t.Fatalf("%d of %d searches find the image that Glance has deleted, want 1", found, walks)
		}
		_, err = db.Deletions.ReapUpload(ctx, "i250")
		testkit.Must(t, err)
		eachSearchFinds("i1", "i2", "i250") // until the data is gone
	})
}
