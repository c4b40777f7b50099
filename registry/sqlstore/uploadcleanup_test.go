package sqlstore

import (
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
)

// In a large database, the search for the data of deleted images takes seconds. It must not run at each
// pass of the reaper. All other uploads are found at once.
func TestSearchForDeletedImagesIsRareInLargeDatabase(t *testing.T) {
	format := "raw"
	runOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		tokens := map[string]string{}
		for _, id := range []string{"deleted", "failed"} {
			_, err := db.Create(t.Context(), image.Image{ID: id, Status: image.Queued, Visibility: image.Private, DiskFormat: &format, ContainerFormat: &format})
			testkit.Must(t, err)
			up, err := db.BeginUpload(t.Context(), id, "main", "node")
			if err == nil {
				err = db.SaveLocator(t.Context(), up.Token, image.Secret("file:///"+id))
			}
			testkit.Must(t, err)
			tokens[id] = up.Token
		}
		if _, err := db.CompleteUpload(t.Context(), tokens["deleted"], registry.Activation{Size: 1, HashAlgo: "sha512", Key: "k", URL: "file:///deleted"}); err != nil {
			t.Fatal(err)
		}
		if _, err := db.Update(t.Context(), "deleted", func(m *image.Image) error { return m.SetStatus(image.Deleted) }); err != nil {
			t.Fatal(err)
		}
		testkit.Must(t, db.AbortUpload(t.Context(), tokens["failed"], false))
		check := func(when string, want int) {
			t.Helper()
			all, err := db.UploadsToClean(t.Context(), 100, registry.StoreAccess{Stores: []string{"main"}})
			if err != nil || len(all) != want {
				t.Errorf("%s: %d uploads, want %d; %v", when, len(all), want, err)
			}
		}
		check("at first", 2)
		check("in a small database", 2)
		if _, err := db.pool.ExecContext(t.Context(), "UPDATE glimpse_uploads SET id = ? WHERE token = ?", manyUploads, tokens["failed"]); err != nil {
			t.Fatal(err)
		}
		check("in a large database", 2)
		check("soon after a search in a large database", 1)
		db.nextDeletedSearch.Store(time.Now().UnixMicro())
		check("after the pause", 2)
	})
}
