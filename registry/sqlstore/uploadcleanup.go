package sqlstore

import (
	"context"
	"slices"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// AbortUpload ends the upload.
func (db *Uploads) AbortUpload(ctx context.Context, token string, clean bool) error {
	next := registry.UploadFailed
	if clean {
		next = registry.UploadClean
	}
	err := db.withLockedUpload(ctx, "fail upload", token, func(w *writer, a lockedUpload, old *record) error {
		switch {
		case a.State == registry.UploadLive:
			return w.endUpload(a, old, next)
		case a.State == registry.UploadFailed && !clean: // its node knows that no image uses the data
			w.kept().forgetKept(a.Token)
		case a.State == registry.UploadFailed, a.State == registry.UploadForeign && clean, a.State == registry.UploadDone && clean && a.imageDeleted:
			w.setUploadState(a, next)
		}
		return nil
	})
	if image.KindOf(err) == image.Gone { // purged together with its image
		return nil
	}
	return err
}

// endUpload ends a live or staged upload. An image that waits for it is queued again, but the import task decides
// about an importing one.
func (w *writer) endUpload(a lockedUpload, old *record, next registry.UploadState) error {
	w.setUploadState(a, next)
	return w.requeueImage(a, old)
}

// requeueImage returns the image to the status queued if it still waits for this upload.
func (w *writer) requeueImage(a lockedUpload, old *record) error {
	if old == nil || old.Status != image.Saving && old.Status != image.Uploading || !a.newest {
		return nil
	}
	_, err := w.changeImage(old, func(m *image.Image) error {
		delete(m.Properties, registry.StageHostProperty)
		return m.SetStatus(image.Queued)
	})
	return err
}

// requeueAbandoned sets an image to queued after a node of an earlier version has ended its staging. Such a node does not know
// the table glimpse_staged, so the row is still there.
func (w *writer) requeueAbandoned(a lockedUpload, old *record) error {
	if w.Exec("DELETE FROM glimpse_staged WHERE token = ?", a.Token) == 0 {
		return nil
	}
	return w.requeueImage(a, old)
}

// setUploadState also removes what is needed only before the end: the description of staged data, and the
// reservation.
func (w *writer) setUploadState(a lockedUpload, next registry.UploadState) {
	failed := next == registry.UploadFailed || next == registry.UploadClean
	if a.State == registry.UploadStaged || a.State == registry.UploadLive && failed {
		w.Exec("DELETE FROM glimpse_staged WHERE token = ?", a.Token)
	}
	w.Exec("UPDATE glimpse_uploads SET state = ? WHERE token = ? AND state = ?", string(next), a.Token, string(a.State))
	if next == registry.UploadClean {
		w.kept().forgetKept(a.Token)
	}
	if next == registry.UploadClean || next == registry.UploadDone {
		w.endName(a.Token)
	}
	if failed || next == registry.UploadDone {
		w.endReservation(a.Token)
	}
}

// MarkForDeletion marks complete uploads of this object as failed, so that the reaper deletes their data.
func (db *Uploads) MarkForDeletion(ctx context.Context, imageID string, at image.Location) (found bool, err error) {
	err = db.write(ctx, "retire upload", func(w *writer) (err error) {
		found, err = w.markForDeletion(imageID, at)
		return err
	})
	return found && err == nil, err
}

func (w *writer) markForDeletion(imageID string, removed ...image.Location) (found bool, err error) {
	all, err := w.db.uploadsOf(w.Ctx, w, imageID, registry.UploadDone, registry.UploadFailed)
	for _, up := range all {
		if slices.ContainsFunc(removed, up.Location().MayShareObject) {
			w.setUploadState(lockedUpload{Upload: up}, registry.UploadFailed)
			found = true
		}
	}
	return found, err
}

// markRemoved marks the uploads of all locations that a change has removed from the image.
func (w *writer) markRemoved(old *record, m image.Image) error {
	removed := slices.DeleteFunc(slices.Clone(old.Locations), func(l image.Location) bool {
		//mutate:replace proxy/images/operations.TestOnlyRemovalByUserEndsUpload o.ID == l.ID => false
		stays := func(o image.Location) bool { return o.ID == l.ID || l.MayShareObject(o) }
		return slices.ContainsFunc(m.Locations, stays)
	})
	if len(removed) == 0 {
		return nil
	}
	_, err := w.markForDeletion(old.ID, removed...)
	return err
}

// uploadsOf returns the uploads of an image in these states.
func (db *core) uploadsOf(ctx context.Context, q engine.Querier, imageID string, states ...registry.UploadState) ([]registry.Upload, error) {
	args := []any{imageID}
	for _, s := range states {
		args = append(args, string(s))
	}
	return db.queryUploads(ctx, q, "SELECT "+uploadColumns+" FROM glimpse_uploads u WHERE u.image_id = ? AND u.state IN ("+engine.Placeholders(len(states))+")", args...)
}

func (db *core) queryUploads(ctx context.Context, q engine.Querier, query string, args ...any) ([]registry.Upload, error) {
	return engine.QueryRows(ctx, q, func(c []engine.Cell) (registry.Upload, error) { return db.parseUpload(c), nil }, query, args...)
}

// HadLocation reads only the rows of one image.
func (db *Uploads) HadLocation(ctx context.Context, imageID string, at image.Location) (bool, error) {
	urls, err := engine.QueryStrings(ctx, db.pool, "SELECT value FROM image_locations WHERE image_id = ?", imageID)
	had := slices.ContainsFunc(urls, func(url string) bool {
		return at.MayShareObject(image.Location{URL: db.urlCipher.Decrypt(url), Metadata: at.Metadata})
	})
	return had, db.pool.Wrap(ctx, "former locations", err)
}
