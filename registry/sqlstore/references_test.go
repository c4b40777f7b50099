package sqlstore

import (
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

// A Glance rewrites the URLs of S3 images, and paths can be escaped. The data must stay as long as any row may name
// it, also if the database contains encrypted URLs.
func TestObjectIsReferencedUnderOtherURLs(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		for _, encryptionKey := range []string{"", dbtest.Key} {
			db := openSyncedDB(t, Config{URL: url, EncryptionKey: encryptionKey})
			id := "0b3f0c1e-1d2b-4c5d-8e9f-" + strings.Repeat("a", 11) + string(rune('0'+min(1, len(encryptionKey))))
			for _, c := range []struct {
				stored, removed string
				want            bool
			}{
				{"s3://AK:new/key@s3.example.org/images/" + id, "s3://s3.example.org/images/" + id, true},
				{"s3://AK:new/key@s3.example.org/images/" + id, "s3://s3.example.org/others/" + id, false},
				{"rbd://f/images/%30" + id[1:] + "/%73nap", "rbd://f/images/" + id + "/snap", true},
				{"rbd://" + id, "rbd://f/images/" + id + "/snap", true},
				{"swift+config://ref1/images/" + id, "swift+https://p%3Au:k@keystone/v3/images/" + id, true},
			} {
				m, err := db.Images.Create(t.Context(), newImageAt(secret.Text(c.stored)))
				testkit.Must(t, err)
				at := image.LocationIn("main", secret.Text(c.removed))
				if is, err := db.Deletions.IsReferenced(t.Context(), at); err != nil || is != c.want {
					t.Errorf("%s for %s, encrypted=%t: %v %v", c.removed, c.stored, encryptionKey != "", is, err)
				}
				// The upload of the image is found too.
				testkit.Must(t, db.Deletions.AdoptObject(t.Context(), m.ID, "main", "n1", secret.Text(c.stored)))
				if found, err := db.Uploads.MarkForDeletion(t.Context(), m.ID, at); err != nil || found != c.want {
					t.Errorf("the upload of %s for %s: %v %v", c.removed, c.stored, found, err)
				}
				if _, err := db.Images.Update(t.Context(), m.ID, func(m *image.Image) error { return m.SetStatus(image.Deleted) }); err != nil {
					t.Fatal(err)
				}
				if is, err := db.Deletions.IsReferenced(t.Context(), at); err != nil || is {
					t.Errorf("%s is in use after the deletion of its image: %v", c.removed, err)
				}
			}
		}
	})
}

// Without the right key, nothing shows which objects the locations name.
func TestUndecryptableLocationsKeepAllData(t *testing.T) {
	url := "sqlite:" + t.TempDir() + "/x.db"
	encrypted := openSyncedDB(t, Config{URL: url, EncryptionKey: dbtest.Key})
	m, err := encrypted.Images.Create(t.Context(), newImageAt("rbd://f/images/x/snap"))
	testkit.Must(t, err)
	for _, other := range []string{"", strings.Repeat("k", 32)} {
		db := openSyncedDB(t, Config{URL: url, EncryptionKey: other})
		if is, err := db.Deletions.IsReferenced(t.Context(), image.LocationIn("main", "rbd://f/images/x/snap")); err != nil || !is {
			t.Errorf("with the key %q: %v %v", other, is, err)
		}
	}
	if _, err := encrypted.Images.Update(t.Context(), m.ID, func(m *image.Image) error { return m.SetStatus(image.Deleted) }); err != nil {
		t.Fatal(err)
	}
	if is, err := encrypted.Deletions.IsReferenced(t.Context(), image.LocationIn("main", "rbd://f/images/x/snap")); err != nil || is {
		t.Error(is, err)
	}
}
