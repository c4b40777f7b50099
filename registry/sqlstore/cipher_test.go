package sqlstore

import (
	"path/filepath"
	"strings"
	"testing"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/internal/urlcipher"
)

func TestUndecryptableTextIsReturnedUnchanged(t *testing.T) {
	u, err := urlcipher.New(dbtest.Key)
	testkit.Must(t, err)
	other, err := urlcipher.New(strings.Repeat("k", 32))
	testkit.Must(t, err)
	foreign, err := other.Encrypt("file:///of/another/key")
	testkit.Must(t, err)
	for _, text := range []string{"", "http://plain/", "x", "AAAA", strings.Repeat("A", 64), strings.Repeat("A", 43) + "=", foreign} {
		if got := u.Decrypt(text).Reveal(); got != text {
			t.Errorf("%q is read as %q", text, got)
		}
	}
	if _, err := u.Encrypt(secret.Text(strings.Repeat("x", 60000))); image.KindOf(err) != image.Invalid {
		t.Errorf("a URL that is too long after encryption: %v", err)
	}
	for _, k := range []string{"short", dbtest.Key + "0"} {
		if _, err := Open(t.Context(), Config{URL: "sqlite:" + filepath.Join(t.TempDir(), "x.db"), EncryptionKey: k}); err == nil || strings.Contains(err.Error(), k) {
			t.Errorf("a key of %d bytes: %v", len(k), err)
		}
	}
}

// With a key, no table contains a readable URL. URLs from before the key are still found.
func TestURLsAreStoredEncrypted(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		before := openSyncedDB(t, Config{URL: url})
		old, err := before.Images.Create(t.Context(), newImageAt("file:///older"))
		testkit.Must(t, err)
		db := openSyncedDB(t, Config{URL: url, EncryptionKey: dbtest.Key})
		for at, want := range map[secret.Text]bool{"file:///older": true, "file:///oldes": false} {
			if is, err := db.Deletions.IsReferenced(t.Context(), image.Location{URL: at}); err != nil || is != want {
				t.Errorf("%s: named %v %v", at.Reveal(), is, err)
			}
		}
		m, err := db.Images.Create(t.Context(), newImageAt("file:///newer"))
		testkit.Must(t, err)
		up := newImageAt("")
		up.Locations, up.Status = nil, image.Queued
		if up, err = db.Images.Create(t.Context(), up); err != nil {
			t.Fatal(err)
		}
		attempt, err := db.Uploads.BeginUpload(t.Context(), up.ID, "main", "n1")
		testkit.Must(t, err)
		testkit.Must(t, db.Uploads.SaveLocator(t.Context(), attempt.Token, "file:///noted"))
		// A change of other fields must not change the stored URLs.
		for _, id := range []string{old.ID, m.ID} {
			got, err := db.Images.Update(t.Context(), id, func(m *image.Image) error { m.MinRAM = 7; return nil })
			if err != nil || !strings.HasPrefix(got.Locations[0].URL.Reveal(), "file:///") {
				t.Errorf("%v %v", got, err)
			}
		}
		texts, err := engine.QueryStrings(t.Context(), db.pool, "SELECT value FROM image_locations UNION ALL SELECT locator FROM glimpse_uploads")
		if err != nil || len(texts) != 3 {
			t.Fatal(texts, err)
		}
		plain := 0
		for _, text := range texts {
			if strings.Contains(text, "file") {
				plain++
			}
		}
		if plain != 1 {
			t.Errorf("%d of %q are not encrypted, want only the old one", plain, texts)
		}
		// A change of a location encrypts it.
		if _, err := db.Images.Update(t.Context(), old.ID, func(m *image.Image) error {
			m.Locations[0].Metadata = map[string]string{"store": "other"}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		if texts, err = engine.QueryStrings(t.Context(), db.pool, "SELECT value FROM image_locations WHERE value LIKE '%file%'"); err != nil || len(texts) > 0 {
			t.Error(texts, err)
		}
		if is, err := db.Deletions.IsReferenced(t.Context(), image.Location{URL: "file:///older"}); err != nil || !is {
			t.Error(is, err)
		}
	})
}

// newImageAt returns an active image with this URL.
func newImageAt(url secret.Text) image.Image {
	raw, bare := "raw", "bare"
	return image.Image{
		ID: uuid.New().String(), Status: image.Active, Visibility: image.Private, DiskFormat: &raw, ContainerFormat: &bare,
		Locations: []image.Location{{URL: url, Metadata: map[string]string{"store": "main"}, Status: "active"}},
	}
}
