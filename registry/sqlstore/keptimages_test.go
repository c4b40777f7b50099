package sqlstore

import (
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

func TestOnlyKeptImagesGetCopies(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		ctx, db := t.Context(), openSyncedDB(t, Config{URL: url})
		kept := db.WithKeptImages()
		holdAndDelete(t, db, "i")
		if _, err := db.Uploads.BeginCopy(ctx, "i", "new", "n"); image.KindOf(err) != image.NotFound {
			t.Errorf("an ordinary copy: %v", err)
		}
		begin := func() string {
			up, err := kept.BeginCopy(ctx, "i", "new", "n")
			testkit.Must(t, err)
			testkit.Must(t, db.Uploads.RenewUpload(ctx, up.Token)) // as a node in the zone of the store does
			return up.Token
		}
		complete := func(token string) error {
			_, err := kept.CompleteCopy(ctx, token, "", func(m *image.Image) error {
				m.Locations = append(m.Locations, image.LocationIn("new", secret.Text("file:///new/i-"+token)))
				return nil
			})
			return err
		}
		good, aborted, late := begin(), begin(), begin()
		testkit.Must(t, complete(good))
		testkit.Must(t, db.Uploads.AbortUpload(ctx, aborted, false))
		if complete(aborted) == nil {
			t.Error("an aborted copy has become a location")
		}
		if all, err := db.Inventory.KeptLocations(ctx, true); len(all) != 2 || err != nil {
			t.Errorf("%+v, %v", all, err)
		}
		// Only the status of the locations is left, as after a Glance's scrubber.
		_, err := db.pool.ExecContext(ctx, "DELETE FROM glimpse_holds")
		testkit.Must(t, err)
		if complete(late) == nil || db.Uploads.RenewUpload(ctx, late) == nil {
			t.Error("a copy continues after the last hold")
		}
	})
}
