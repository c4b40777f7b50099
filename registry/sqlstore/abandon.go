package sqlstore

import (
	"cmp"
	"context"
	"slices"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// Nodes of all versions delete an object only if a location or an upload names it. For a store that is lost, this file removes
// both names in one transaction. So the objects stay if the store returns.

// AbandonLocations removes locations of an image, which may be deleted. It returns Conflict if the location with the id good is
// gone, or if an import runs: a failed import removes its copies again.
func (db *Deletions) AbandonLocations(
	ctx context.Context, imageID, store string, lost []image.Location, good int64,
) error {
	return db.write(ctx, "abandon locations", func(w *writer) error {
		old, err := w.lockWithData(imageID)
		if err != nil {
			return err
		}
		rest := slices.DeleteFunc(slices.Clone(old.Locations), func(l image.Location) bool {
			return slices.ContainsFunc(lost, func(o image.Location) bool { return o.ID == l.ID })
		})
		switch {
		//mutate:false cmd/glimpse/node/storage.TestLastCopyIsNeverAbandoned
		case !slices.ContainsFunc(rest, func(l image.Location) bool { return l.ID == good }):
			return image.Errorf(image.Conflict, "The locations of the image have changed meanwhile.")
		//mutate:false cmd/glimpse/node/storage.TestLastCopyIsNeverAbandoned
		case w.hasImportTask(old.ID):
			return image.Errorf(image.Conflict, "An import of the image runs.")
		case old.deleted:
			w.updateLocations(old, image.Image{ID: old.ID, Locations: rest})
			w.incrementVersion(old.ID)
		default:
			if _, err := w.changeImage(old, func(m *image.Image) error { m.Locations = rest; return nil }); err != nil {
				return err
			}
		}
		return w.abandonUploads(old.ID, func(up registry.Upload) bool {
			return up.Store == store || slices.ContainsFunc(lost, up.Location().MayShareObject)
		})
	})
}

// AbandonUploads ends the uploads of a store that no image needs, without a permission to delete their data.
func (db *Deletions) AbandonUploads(ctx context.Context, store string) error {
	const op = "abandon uploads"
	ids, err := engine.QueryStrings(ctx, db.pool, "SELECT DISTINCT image_id FROM glimpse_uploads WHERE store = ? AND state <> 'clean'", store)
	if err != nil {
		return db.pool.Wrap(ctx, op, err)
	}
	isLost := func(up registry.Upload) bool { return up.Store == store }
	for _, id := range ids {
		if err := db.write(ctx, op, func(w *writer) error { return w.abandonUploads(id, isLost) }); err != nil {
			return err
		}
	}
	return nil
}

// UnfoundFiles returns the deletions that wait because no node has found the file in its own folder.
func (db *Deletions) UnfoundFiles(ctx context.Context) ([]registry.Upload, error) {
	all, err := db.queryUnfound(ctx, engine.Clause{SQL: "1 = 1"})
	return all, db.pool.Wrap(ctx, "unfound files", err)
}

func (db *Deletions) queryUnfound(ctx context.Context, which engine.Clause) ([]registry.Upload, error) {
	where := engine.Conditions{
		//mutate:replace TestPurgeEndsOnlyOldDeletionsOfUnfoundFiles u.node = ? => ? <> ''
		{SQL: "u.node = ?", Args: []any{registry.UnknownNode}}, db.needsCleaning(registry.StoreAccess{}), which,
	}.Join()
	return db.queryUploads(ctx, db.pool, "SELECT "+uploadColumns+" FROM glimpse_uploads u"+
		" LEFT JOIN images i ON i.id = u.image_id WHERE "+where.SQL+" ORDER BY u.id", where.Args...)
}

// AbandonUnfoundFiles ends those of UnfoundFiles that have waited longer than age, and returns them. If a node returns
// with such a file, the file stays.
func (db *Deletions) AbandonUnfoundFiles(ctx context.Context, age time.Duration) ([]registry.Upload, error) {
	const op = "abandon unfound files"
	now, err := db.pool.Now(ctx, db.pool)
	if err != nil {
		return nil, db.pool.Wrap(ctx, op, err)
	}
	before := now.Add(-age) // for an image that exists, the lease of the upload has the time
	all, err := db.queryUnfound(ctx, engine.Clause{
		SQL:  "COALESCE(i.deleted_at <= ?, u.lease_until <= ?)",
		Args: []any{db.dialect.FormatTime(before), before.UnixMicro()},
	})
	if err != nil {
		return nil, db.pool.Wrap(ctx, op, err)
	}
	for i, up := range all {
		isLost := func(o registry.Upload) bool { return o.Token == up.Token && o.Node == registry.UnknownNode }
		if err := db.write(ctx, op, func(w *writer) error { return w.abandonUploads(up.ImageID, isLost) }); err != nil {
			return all[:i], err
		}
	}
	return all, nil
}

// lockWithData is lockImage, but also returns a deleted or purged image, with the locations that still keep data.
func (w *writer) lockWithData(id string) (*record, error) {
	r, err := w.lockImage(id)
	if image.KindOf(err) != image.NotFound {
		return r, err
	}
	pending, err := w.db.pendingLocations(w.Ctx, w, id)
	return &record{ID: id, Locations: pending, deleted: true}, err
}

func (w *writer) abandonUploads(imageID string, isLost func(registry.Upload) bool) error {
	r, err := w.lockWithData(imageID)
	if err != nil {
		return err
	}
	all, err := w.db.uploadsOf(w.Ctx, w, r.ID,
		registry.UploadLive, registry.UploadStaged, registry.UploadDone, registry.UploadFailed, registry.UploadForeign)
	for _, up := range all {
		isStaged := up.State == registry.UploadStaged && r.Status == image.Uploading
		//mutate:false cmd/glimpse/node/storage.TestAbandonedStoreLeavesNoWorkForReapers
		if !isLost(up) || isStaged || slices.ContainsFunc(r.Locations, up.Location().MayShareObject) {
			continue
		}
		a, err := w.loadUpload(up.Token, true)
		if err == nil && a.State == registry.UploadLive {
			err = w.requeueImage(a, r)
		}
		if err != nil {
			return err
		}
		//mutate:delete cmd/glimpse/node/storage.TestAbandonedStoreLeavesNoWorkForReapers
		w.setUploadState(a, registry.UploadClean)
		// With its locator, the row would permit "glimpse db check --delete-unused" to delete the object.
		//mutate:delete cmd/glimpse/node/storage.TestNoUploadNamesAbandonedObject
		w.Exec("UPDATE glimpse_uploads SET locator = '' WHERE token = ?", up.Token)
	}
	return cmp.Or(err, w.Err())
}
