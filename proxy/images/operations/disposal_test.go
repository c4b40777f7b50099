package operations

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"glimpse/backends/file"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

// Released versions gave the first object of an image the name that a Glance uses. After a failed upload, the client
// repeats it through a Glance on the same store, and the reaper runs meanwhile.
func TestObjectOfRunningGlanceStays(t *testing.T) {
	folder := filepath.Join(t.TempDir(), "images")
	store, err := file.Open(t.Context(), file.Config{Folders: []file.Folder{{Path: folder}}})
	testkit.Must(t, err)
	defer store.Close()
	b := newBench(t, func(c *settings) { c.Stores[0].Backend = store })
	db := b.reg.Registry.(*sqltest.Store)
	m := b.queued(nil)
	up, err := db.BeginUpload(t.Context(), m.ID, "main", "n9")
	testkit.Must(t, err)
	name := filepath.Join(folder, m.ID)
	testkit.Must(t, db.SaveLocator(t.Context(), up.Token, secret.Text("file://"+name)))
	testkit.Must(t, db.AbortUpload(t.Context(), up.Token, false))
	db.Exec("UPDATE images SET status = 'saving'")
	testkit.Must(t, os.WriteFile(name, []byte("pre"), 0o600))
	check := func(when string, exists bool) {
		t.Helper()
		db.PassDays()
		b.reap()
		if _, err := os.Stat(name); (err == nil) != exists {
			t.Errorf("%s: %v", when, err)
		}
	}
	check("while a Glance writes", true)
	check("while a Glance still writes", true) // a complete object would go now
	db.Exec("UPDATE images SET status = 'active'", "INSERT INTO image_locations (image_id, value, meta_data, status, created_at, deleted) VALUES ('"+m.ID+"', 'file://"+name+"', '{}', 'active', '2026-01-01 00:00:00', 0)")
	check("while the image uses the file", true)
	db.Exec("UPDATE images SET status = 'queued'", "UPDATE image_locations SET deleted = 1, status = 'deleted'")
	check("after the data was removed from the image", false)
}

// An upgrade is tested with a copy of the database and the same stores. The copy must not delete the data of the
// original, until an operator says that the original is gone.
func TestCopyOfDatabaseDeletesNothing(t *testing.T) {
	original := newBench(t, nil)
	db := original.reg.Registry.(*sqltest.Store)
	beat := func(db *sqltest.Store, id string) {
		t.Helper()
		testkit.Must(t, db.Join(t.Context(), id))
		testkit.Must(t, db.SaveHeartbeat(t.Context(), registry.NodeRow{ID: id, Epoch: 1, TTL: time.Minute}))
	}
	_, err := db.InitSetting(t.Context(), "secret", "00")
	testkit.Must(t, err)
	beat(db, "n1")
	deleted, kept := original.filled([]byte("deleted in the copy")), original.filled([]byte("kept"))
	left := original.filled([]byte("left"))
	clone := db.Copy()
	beat(clone, "test1")
	beat(clone, "test2") // it knows test1, which is as new
	twin := newBench(t, func(c *settings) { c.Registry, c.Stores[0].Backend = clone, original.store })
	testkit.Must(t, twin.Deleter.Delete(t.Context(), deleted))
	if _, err := twin.reg.Get(t.Context(), deleted.ID); image.KindOf(err) != image.NotFound {
		t.Errorf("the record of the copy: %v", err)
	}
	reaper := registry.Reaper{Uploads: clone, Deleter: twin.Deleter, Log: slog.New(slog.DiscardHandler)}
	clone.PassDays()
	for what, run := range map[string]func() error{
		"reaper":   func() error { _, err := reaper.RunOnce(t.Context()); return err },
		"scrubber": func() error { _, err := twin.Deleter.Scrub(t.Context(), 0); return err },
		"sweeper":  func() error { _, err := twin.Deleter.Sweep(t.Context(), 0); return err },
		"worker":   func() error { _, err := twin.Deleter.SweepHere(t.Context(), "main", 0); return err },
	} {
		if err := run(); !errors.Is(err, registry.ErrCopiedDatabase) {
			t.Errorf("%s of the copy: %v", what, err)
		}
	}
	// The transaction checks again: the database may have been replaced since the start of a run.
	ups, err := clone.UploadsToClean(t.Context(), 1, registry.StoreAccess{})
	testkit.Must(t, err)
	if may, err := clone.ReapUpload(t.Context(), ups[0].Token); may != registry.KeepObject || !errors.Is(err, registry.ErrCopiedDatabase) {
		t.Errorf("the permission is %v, %v", may, err)
	}
	if n := original.store.Len(); n != 3 {
		t.Fatalf("%d objects are left", n)
	}
	// The original has a new node, too. It sees the heartbeat of n1.
	beat(db, "n2")
	beat(db, "n1")
	testkit.Must(t, original.Deleter.Delete(t.Context(), left))
	if n := original.store.Len(); n != 2 {
		t.Errorf("the original has %d objects", n)
	}
	_, err = clone.Claim(t.Context())
	testkit.Must(t, err)
	_, err = reaper.RunOnce(t.Context())
	testkit.Must(t, err)
	if _, err := original.read(kept); err != nil || original.store.Len() != 1 {
		t.Errorf("after the claim, %d objects are left: %v", original.store.Len(), err)
	}
}
