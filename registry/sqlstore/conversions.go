package sqlstore

import (
	"cmp"
	"context"
	"slices"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// CancelConversion ends the upload of converted data, so that the original upload can be completed again.
func (db *Uploads) CancelConversion(ctx context.Context, original, converted string) error {
	return db.withLockedUpload(ctx, "cancel conversion", converted, func(w *writer, c lockedUpload, _ *record) error {
		a, err := w.loadUpload(original, true)
		if err == nil && a.newest { // the answer to an earlier call was lost
			return nil
		}
		if err != nil || !a.isLive() || !c.isLive() || !c.newest || a.ImageID != c.ImageID {
			return cmp.Or(err, errUploadOver())
		}
		w.setUploadState(c, registry.UploadFailed)
		// The upload with the greatest id decides about the image. Other tables refer to the token.
		row := w.Row("SELECT locator, lease_until FROM glimpse_uploads WHERE token = ?", original)
		if row == nil {
			return cmp.Or(w.Err(), errUploadOver())
		}
		w.Exec("DELETE FROM glimpse_uploads WHERE token = ?", original)
		w.Exec("INSERT INTO glimpse_uploads (token, image_id, store, node, first, locator, state, lease_until) VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
			original, a.ImageID, a.Store, a.Node, a.First, row[0].String, string(registry.UploadLive), row[1].Int())
		return nil
	})
}

// isReplacedObject selects the uploads u that leaseObject has made. The uploads of clients have no such row while they are live.
const isReplacedObject = "u.state = 'live' AND EXISTS (SELECT 1 FROM glimpse_kept_objects r WHERE r.token = u.token AND r.expired = 1)"

// ReplacedLocations returns the former locations of an image whose objects the stores still keep.
func (db *Uploads) ReplacedLocations(ctx context.Context, imageID string) ([]image.Location, error) {
	defer db.pool.Observe("replaced locations")()
	kept, err := db.queryUploads(ctx, db.pool, "SELECT "+uploadColumns+" FROM glimpse_uploads u WHERE u.image_id = ? AND "+isReplacedObject, imageID)
	if err != nil || len(kept) == 0 {
		return nil, db.pool.Wrap(ctx, "replaced locations", err)
	}
	all, err := engine.QueryRows(ctx, db.pool, func(c []engine.Cell) (image.Location, error) { return db.parseLocation(c), nil },
		"SELECT id, value, meta_data, 'active' FROM image_locations WHERE image_id = ? AND deleted = 1 ORDER BY id", imageID)
	return slices.DeleteFunc(all, func(l image.Location) bool {
		return !slices.ContainsFunc(kept, func(up registry.Upload) bool { return up.Location().MayShareObject(l) })
	}), db.pool.Wrap(ctx, "replaced locations", err)
}
