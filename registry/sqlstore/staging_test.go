package sqlstore

import (
	"log/slog"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"

	"github.com/google/go-cmp/cmp"
)

// stage stores staged data for a new image.
func stage(t *testing.T, r registry.Registry, url string) registry.StagedUpload {
	t.Helper()
	m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
	up, err := r.BeginStaging(t.Context(), m.ID, "main", "n1")
	testkit.Must(t, err)
	checkStatus(t, r, m.ID, image.Uploading)
	testkit.Must(t, r.SaveLocator(t.Context(), up.Token, secret.Text(url)))
	got, err := r.CompleteStaging(t.Context(), up.Token, activation(url), []byte(`{"a":1}`), func(m *image.Image) error {
		m.Properties[registry.StageHostProperty] = "http://n1"
		return nil
	})
	testkit.Must(t, err)
	if got.Status != image.Uploading || *got.Size != 5 || got.Checksum != nil || len(got.Locations) != 0 || got.Properties[registry.StageHostProperty] != "http://n1" {
		t.Errorf("got %#v", got)
	}
	s, err := r.StagedUpload(t.Context(), m.ID)
	testkit.Must(t, err)
	want := activation(url)
	want.Segments = nil
	if d := cmp.Diff(want, s.Activation); d != "" || string(s.Checks) != `{"a":1}` || s.Token != up.Token || s.State != registry.UploadStaged {
		t.Errorf("got %#v, difference %s", s, d)
	}
	checkToClean(t, r, up.Token, false)
	return s
}

func testStagedImport(t *testing.T, r testRegistry) {
	s := stage(t, r, "file:///staged")
	reap(t, r, s.Token, false)
	run := newRun(s.ImageID)
	run.Staged, run.Status = s.Token, registry.TaskSuccess
	_, got, err := r.StartTask(t.Context(), run, false, func(m *image.Image, s registry.StagedUpload) error {
		m.Locations = append(m.Locations, image.Location{URL: s.URL, Metadata: s.Metadata, Status: "active"})
		m.Status = image.Active
		return nil
	})
	testkit.Must(t, err)
	if got.Status != image.Active || len(got.Locations) != 1 || got.Locations[0].URL != "file:///staged" {
		t.Fatalf("got %#v", got)
	}
	c, ok, err := r.VerifiedContent(t.Context(), got.Locations[0].ID)
	if err != nil || !ok || c.Key != "c:file:///staged" {
		t.Errorf("got %#v %v %v", c, ok, err)
	}
	if b, ok, err := r.ManifestSegment(t.Context(), c.Key, 1); err != nil || !ok || len(b) != 1 {
		t.Errorf("manifest: %v %v %v", b, ok, err)
	}
	if node, err := r.Holder(t.Context(), got.Locations[0].ID); err != nil || node != "n1" {
		t.Errorf("held by %q, %v", node, err)
	}
	_, err = r.StagedUpload(t.Context(), s.ImageID)
	checkKind(t, err, image.NotFound)
	again := newRun(s.ImageID)
	again.Staged = s.Token
	_, _, err = r.StartTask(t.Context(), again, false, func(*image.Image, registry.StagedUpload) error { return nil })
	checkKind(t, err, image.Conflict)
}

func testDeletedStaged(t *testing.T, r testRegistry) {
	s := stage(t, r, "file:///deletedstage")
	deleteImage(t, r, s.ImageID)
	checkToClean(t, r, s.Token, true)
	reap(t, r, s.Token, true)
	testkit.Must(t, r.AbortUpload(t.Context(), s.Token, true))
	checkToClean(t, r, s.Token, false)
}

func testDiscardStaged(t *testing.T, r testRegistry) {
	s := stage(t, r, "file:///discarded")
	for {
		n, err := r.DiscardStaged(t.Context(), 10)
		testkit.Must(t, err)
		if n == 0 {
			break
		}
	}
	if got := dbtest.GetImage(t, r, s.ImageID); got.Status != image.Queued || got.Size != nil || len(got.Properties) != 0 {
		t.Errorf("got %#v", got)
	}
	checkToClean(t, r, s.Token, true)
}

func testAbortedStaging(t *testing.T, r testRegistry) {
	m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
	up, err := r.BeginStaging(t.Context(), m.ID, "main", "n1")
	testkit.Must(t, err)
	_, err = r.BeginStaging(t.Context(), m.ID, "main", "n1")
	checkKind(t, err, image.Conflict)
	_, err = r.CompleteUpload(t.Context(), up.Token, activation("file:///other"))
	checkKind(t, err, image.Gone)
	testkit.Must(t, r.AbortUpload(t.Context(), up.Token, true))
	checkStatus(t, r, m.ID, image.Queued)
}

func testCompleteImport(t *testing.T, r testRegistry) {
	m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
	startTask(t, r, newRun(m.ID), true)
	up, err := r.BeginImport(t.Context(), m.ID, "main", "n1")
	testkit.Must(t, err)
	testkit.Must(t, r.SaveLocator(t.Context(), up.Token, "file:///imported"))
	got, err := r.CompleteImport(t.Context(), up.Token, activation("file:///imported"), func(m *image.Image) error {
		m.Locations = append(m.Locations, image.Location{URL: "file:///imported", Status: "active"})
		return m.SetStatus(image.Active)
	})
	testkit.Must(t, err)
	if c, ok, err := r.VerifiedContent(t.Context(), got.Locations[0].ID); err != nil || !ok || got.Status != image.Active {
		t.Errorf("got %#v %v %v, image %#v", c, ok, err, got)
	}
}

func testImportRefused(t *testing.T, r testRegistry) {
	m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
	_, err := r.BeginImport(t.Context(), m.ID, "main", "n1")
	checkKind(t, err, image.Conflict)
}

func testLateStaging(t *testing.T, r testRegistry) {
	m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
	up, err := r.BeginStaging(t.Context(), m.ID, "main", "n1")
	testkit.Must(t, err)
	waitForExpiry(t, r, up.Token)
	_, err = r.CompleteStaging(t.Context(), up.Token, activation("file:///latestage"), nil, func(*image.Image) error { return nil })
	checkKind(t, err, image.Gone)
	_, err = r.ReapUpload(t.Context(), up.Token)
	testkit.Must(t, err)
	checkStatus(t, r, m.ID, image.Queued)
}

// The import task decides about an importing image, not the reaper.
func testLateImport(t *testing.T, r testRegistry) {
	m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
	startTask(t, r, newRun(m.ID), true)
	up, err := r.BeginImport(t.Context(), m.ID, "main", "n1")
	testkit.Must(t, err)
	waitForExpiry(t, r, up.Token)
	_, err = r.CompleteImport(t.Context(), up.Token, activation("file:///lateimport"), func(*image.Image) error { return nil })
	checkKind(t, err, image.Gone)
	_, err = r.ReapUpload(t.Context(), up.Token)
	testkit.Must(t, err)
	checkStatus(t, r, m.ID, image.Importing)
}

// A node of an earlier version ends the staging of a failed node, but leaves its image in the
// status uploading. The same status without such a staging belongs to a Glance.
func TestImageIsQueuedAfterEarlierVersionHasEndedStaging(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		want := map[string]image.Status{}
		for _, state := range []registry.UploadState{registry.UploadFailed, registry.UploadClean} {
			id := string(state)
			want[id], want[id+" by Glance"] = image.Queued, image.Uploading
			for _, id := range []string{id, id + " by Glance"} {
				if _, err := db.Images.Create(t.Context(), image.Image{ID: id, Status: image.Queued, Visibility: image.Private}); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := db.Uploads.BeginStaging(t.Context(), id, "main", "n1"); err != nil {
				t.Fatal(err)
			}
			if _, err := db.pool.Exec("UPDATE glimpse_uploads SET state = ? WHERE image_id = ?", string(state), id); err != nil {
				t.Fatal(err)
			}
			// Glimpse fails to stage the image, and then a Glance stages it.
			up, err := db.Uploads.BeginStaging(t.Context(), id+" by Glance", "main", "n1")
			testkit.Must(t, err)
			testkit.Must(t, db.Uploads.AbortUpload(t.Context(), up.Token, state == registry.UploadClean))
			if _, err := db.Images.Update(t.Context(), id+" by Glance", func(m *image.Image) error { return m.SetStatus(image.Uploading) }); err != nil {
				t.Fatal(err)
			}
		}
		r := registry.Reaper{Uploads: db.Registry, Log: slog.New(slog.DiscardHandler)}
		if _, err := r.RunOnce(t.Context()); err != nil {
			t.Fatal(err)
		}
		for id, status := range want {
			if m, err := db.Images.Get(t.Context(), id); err != nil || m.Status != status {
				t.Errorf("%s: %s, %v, want %s", id, m.Status, err, status)
			}
		}
		if left, err := engine.QueryStrings(t.Context(), db.pool, "SELECT token FROM glimpse_staged"); err != nil || len(left) > 0 {
			t.Errorf("rows are left: %v, %v", left, err)
		}
	})
}

// "glimpse db remove" runs directly after the nodes were killed. Their uploads would never end.
func TestUploadsOfKilledNodesEndWhenGlimpseIsRemoved(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		disk, container := "raw", "bare"
		m, err := db.Images.Create(t.Context(), image.Image{ID: "a", Status: image.Queued, Visibility: image.Private, DiskFormat: &disk, ContainerFormat: &container})
		testkit.Must(t, err)
		if _, err := db.Uploads.BeginUpload(t.Context(), m.ID, "main", "n1"); err != nil {
			t.Fatal(err)
		}
		testkit.Must(t, db.ImportTasks.ReleaseImages(t.Context()))
		left, err := db.Deletions.UploadsToClean(t.Context(), 10, registry.StoreAccess{})
		if err != nil || len(left) != 1 {
			t.Fatalf("%d uploads to clean, %v", len(left), err)
		}
		if _, err := db.Deletions.ReapUpload(t.Context(), left[0].Token); err != nil {
			t.Fatal(err)
		}
		if m, err = db.Images.Get(t.Context(), m.ID); err != nil || m.Status != image.Queued {
			t.Errorf("the image is %s, %v", m.Status, err)
		}
	})
}

func TestStagedDataIsListedUntilItsEnd(t *testing.T) {
	for _, name := range dbtest.EngineNames() {
		t.Run(name, func(t *testing.T) {
			db := openSyncedDB(t, Config{URL: dbtest.NewSyncedURL(t, name), UploadLease: longLease})
			stage(t, db.Registry, "file:///discarded")
			s := stage(t, db.Registry, "file:///staged")
			_, err := db.Uploads.DiscardStaged(t.Context(), 1)
			testkit.Must(t, err)
			all, err := db.Inventory.StagedCopies(t.Context(), 0, 10)
			if err != nil || len(all) != 1 || all[0].ImageID != s.ImageID || all[0].Size != 5 {
				t.Fatalf("got %+v, %v", all, err)
			}
			if more, err := db.Inventory.StagedCopies(t.Context(), all[0].ID, 10); err != nil || len(more) > 0 {
				t.Errorf("the next page is %+v, %v", more, err)
			}
		})
	}
}
