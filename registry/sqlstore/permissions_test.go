package sqlstore

import (
	"bytes"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

// The reaper has listed the upload earlier, so the transaction must check again what the search has checked.
func TestReaperGetsNoPermissionForNeededData(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db, ctx := openSyncedDB(t, Config{URL: url}), t.Context()
		expectKept := func(name, token string, state registry.UploadState) {
			may, err := db.Deletions.ReapUpload(ctx, token)
			testkit.Must(t, err)
			if up, _, err := db.Uploads.LoadUpload(ctx, token); err != nil || may != registry.KeepObject ||
				up.State != state {
				t.Errorf("%s: the permission is %d, and the upload is %s: %v", name, may, up.State, err)
			}
		}
		for id, status := range map[string]image.Status{"delayed": image.PendingDelete, "held": image.Deleted} {
			m := image.Image{ID: id, Status: image.Queued, Visibility: image.Private, DiskFormat: new("raw"), ContainerFormat: new("bare")}
			_, err := db.Images.Create(ctx, m)
			testkit.Must(t, err)
			up, err := db.Uploads.BeginUpload(ctx, id, "main", "n1")
			testkit.Must(t, err)
			at := secret.Text("file:///" + id + "-" + up.Token)
			testkit.Must(t, db.Uploads.SaveLocator(ctx, up.Token, at))
			expectKept("running", up.Token, registry.UploadLive)
			_, err = db.Uploads.CompleteUpload(ctx, up.Token, registry.Activation{Size: 1, URL: at})
			testkit.Must(t, err)
			expectKept("active", up.Token, registry.UploadDone)
			if status == image.Deleted {
				testkit.Must(t, db.Disks.HoldImage(ctx, id, "host", false))
			}
			_, err = db.Images.Update(ctx, id, func(m *image.Image) error { return m.SetStatus(status) })
			testkit.Must(t, err)
			expectKept(id, up.Token, registry.UploadDone)
		}
	})
}

// The registry refuses by itself. It does not rely on the reaper, which asks the stores about twins.
func TestReaperGetsNoPermissionForDataOfOtherImage(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db, ctx := openSyncedDB(t, Config{URL: url}), t.Context()
		m := image.Image{ID: "first", Status: image.Queued, Visibility: image.Private}
		m.DiskFormat, m.ContainerFormat = new("raw"), new("bare")
		_, err := db.Images.Create(ctx, m)
		testkit.Must(t, err)
		up, err := db.Uploads.BeginUpload(ctx, m.ID, "main", "n1")
		testkit.Must(t, err)
		at := secret.Text("file:///first-" + up.Token)
		testkit.Must(t, db.Uploads.SaveLocator(ctx, up.Token, at))
		_, err = db.Uploads.CompleteUpload(ctx, up.Token, registry.Activation{Size: 1, URL: at})
		testkit.Must(t, err)
		m.ID, m.Status, m.Locations = "second", image.Active, []image.Location{{URL: at, Status: string(image.Active)}}
		_, err = db.Images.Create(ctx, m)
		testkit.Must(t, err)

		deleteAndReap := func(id string) registry.Disposal {
			_, err := db.Images.Update(ctx, id, func(m *image.Image) error { return m.SetStatus(image.Deleted) })
			testkit.Must(t, err)
			may, err := db.Deletions.ReapUpload(ctx, up.Token)
			testkit.Must(t, err)
			return may
		}
		if may := deleteAndReap("first"); may != registry.KeepObject {
			t.Errorf("the permission is %d while an image uses the object", may)
		}
		if may := deleteAndReap("second"); may != registry.DeleteObject {
			t.Errorf("the permission is %d after the last image", may)
		}
	})
}

func TestEmptyTablePausesDeletions(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		dbtest.Upload(t, db.Registry, "a", "key")
		testkit.Must(t, db.Disks.HoldImage(t.Context(), "a", "host", false))
		for table, key := range map[string]string{"image_locations": "(PRIMARY KEY (id))", "glimpse_holds": "(PRIMARY KEY (image_id, host))"} {
			if !db.pool.HasServer() { // only MySQL demands a key, and SQLite does not know this form
				key = ""
			}
			checkRefusal(t, "with "+table, db, nil)
			dbtest.ExecAll(t, db.pool, "CREATE TABLE later "+key+" AS SELECT * FROM "+table, "DELETE FROM "+table)
			checkRefusal(t, "without "+table, db, registry.ErrHalfLoaded)
			dbtest.ExecAll(t, db.pool, "INSERT INTO "+table+" SELECT * FROM later", "DROP TABLE later")
		}
	})
}

// A backup has no table of nodes, and the images of a Glance have no uploads. So no other row names an owner.
func TestRestoredDatabaseHasNoOwner(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		dbtest.Upload(t, db.Registry, "a", "key")
		dbtest.ExecAll(t, db.pool, "DELETE FROM glimpse_uploads")
		var backup bytes.Buffer
		_, err := db.Backup(t.Context(), &backup)
		testkit.Must(t, err)
		_, err = db.Restore(t.Context(), bytes.NewReader(backup.Bytes()), true)
		testkit.Must(t, err)
		checkRefusal(t, "a new node", startNode(t, Config{URL: url}, "new"), registry.ErrCopiedDatabase)
	})
}

// A trial ends a dead upload, so that its user can repeat it. The data may belong to the original cloud.
func TestTrialGetsNoPermissionForDeadUpload(t *testing.T) {
	for _, isTrial := range []bool{false, true} {
		dbtest.RunOnEngines(t, func(t *testing.T, url string) {
			db, ctx := openSyncedDB(t, Config{URL: url}), t.Context()
			m := dbtest.CreateImage(t, db.Registry, dbtest.NewQueuedImage())
			up, err := db.Uploads.BeginUpload(ctx, m.ID, "main", "n1")
			testkit.Must(t, err)
			testkit.Must(t, db.Uploads.SaveLocator(ctx, up.Token, secret.Text("file:///"+m.ID+"-"+up.Token)))
			dbtest.ExecAll(t, db.pool, "UPDATE glimpse_uploads SET lease_until = 1")
			may, err := openDB(t, Config{URL: url, Trial: isTrial}).Deletions.ReapUpload(ctx, up.Token)
			status := dbtest.GetImage(t, db.Registry, m.ID).Status
			if err != nil || (may == registry.KeepObject) != isTrial || status != image.Queued {
				t.Errorf("trial: %t; the permission is %d, and the image is %s: %v", isTrial, may, status, err)
			}
		})
	}
}
