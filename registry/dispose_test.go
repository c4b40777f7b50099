package registry_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

// completeDeleter is a store in which all uploads are complete.
type completeDeleter struct{ recordingDeleter }

func (*completeDeleter) AbortLocator(context.Context, string, secret.Text) (bool, error) {
	return true, nil
}

func completeUpload(t *testing.T, s *sqltest.Store, id string) {
	t.Helper()
	format := "raw"
	up := beginUpload(t, s, id, "main")
	_, err := s.Update(t.Context(), id, func(m *image.Image) error { m.DiskFormat, m.ContainerFormat = &format, &format; return nil })
	if err == nil {
		_, err = s.CompleteUpload(t.Context(), up.Token, registry.Activation{Size: 1, HashAlgo: "sha512", Key: id, URL: secret.Text("file:///" + id)})
	}
	testkit.Must(t, err)
}

// While a database is loaded, the rows of images are missing. Their data must stay. Rows can also be missing because
// the image was purged.
func TestMissingRowsKeepData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, b := sqltest.New(t, time.Minute), &recordingDeleter{}
		r := newReaper(s, b)
		run := func(hours, deleted int) {
			t.Helper()
			for range hours {
				if _, err := r.RunOnce(t.Context()); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Hour)
			}
			if len(b.deleted) != deleted {
				t.Fatalf("%d objects deleted, want %d", len(b.deleted), deleted)
			}
		}
		completeUpload(t, s, "a")
		s.Exec("CREATE TABLE k1 AS SELECT * FROM images", "CREATE TABLE k2 AS SELECT * FROM image_locations", "DELETE FROM images", "DELETE FROM image_locations")
		run(23, 0)
		s.Exec("INSERT INTO images SELECT * FROM k1", "INSERT INTO image_locations SELECT * FROM k2")
		run(30, 0)
		s.Exec("DELETE FROM images", "DELETE FROM image_locations") // the day begins again
		run(23, 0)
		time.Sleep(3 * 24 * time.Hour) // nobody knows whether the rows were missing in the meantime
		run(24, 0)
		run(2, 1)
		if up, err := s.UploadsToClean(t.Context(), 9, registry.StoreAccess{}); err != nil || len(up) > 0 {
			t.Errorf("left: %v %v", up, err)
		}
	})
}

// An upload that looks expired in a copy of the database was perhaps successful.
func TestCompleteObjectOfExpiredUploadStaysForDays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, b := sqltest.New(t, time.Minute), &completeDeleter{}
		beginUpload(t, s, "expired", "main")
		beginUpload(t, s, "deleted", "main")
		r := &registry.Reaper{Uploads: s, Deleter: b, Log: newReaper(s, nil).Log}
		run := func(after time.Duration, deleted int) {
			t.Helper()
			time.Sleep(after)
			if rep, err := r.RunOnce(t.Context()); err != nil || len(b.deleted) != deleted {
				t.Fatalf("%+v, %v, %d objects deleted, want %d", rep, err, len(b.deleted), deleted)
			}
		}
		run(3*time.Minute, 0)
		if m, err := s.Get(t.Context(), "expired"); err != nil || m.Status != image.Queued {
			t.Errorf("the image is %s: %v", m.Status, err)
		}
		if _, err := s.Update(t.Context(), "deleted", func(m *image.Image) error { return m.SetStatus(image.Deleted) }); err != nil {
			t.Fatal(err)
		}
		run(time.Minute, 1) // its user does not need the data
		run(71*time.Hour, 1)
		run(time.Hour, 2)
	})
}
