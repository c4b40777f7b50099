package sqlstore

import (
	"context"
	"strconv"
	"time"

	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// PendingDeletes returns images that may be deleted for good.
func (db *Deletions) PendingDeletes(ctx context.Context, age time.Duration, n int) ([]string, error) {
	defer db.pool.Observe("pending deletes")()
	now, err := db.pool.Now(ctx, db.pool)
	if err != nil {
		return nil, db.pool.Wrap(ctx, "pending deletes", err)
	}
	ids, err := engine.QueryStrings(ctx, db.pool, "SELECT id FROM images WHERE deleted = 1 AND status = 'pending_delete' AND deleted_at <= ? ORDER BY deleted_at, id LIMIT ?",
		db.dialect.FormatTime(now.Add(-age)), n)
	return ids, db.pool.Wrap(ctx, "pending deletes", err)
}

// CountPendingDeletes counts the restorable images, and those among them that were deleted longer than age ago.
func (db *Deletions) CountPendingDeletes(ctx context.Context, age time.Duration) (all, due int64, err error) {
	now, err := db.pool.Now(ctx, db.pool)
	if err == nil {
		err = db.pool.QueryRowContext(ctx, "SELECT COUNT(*), COUNT(CASE WHEN deleted_at <= ? THEN 1 END) FROM images"+
			" WHERE deleted = 1 AND status = 'pending_delete'", db.dialect.FormatTime(now.Add(-age))).Scan(&all, &due)
	}
	return all, due, db.pool.Wrap(ctx, "pending deletes", err)
}

// FinishDelete ends the delay of a delete.
func (db *Deletions) FinishDelete(ctx context.Context, id string, age time.Duration) (image.Image, error) {
	return db.changePendingDelete(ctx, "finish delete", id, func(w *writer, old *record) (image.Image, error) {
		due := w.Value("SELECT COUNT(*) FROM images WHERE id = ? AND deleted_at <= ?", old.ID, db.dialect.FormatTime(w.Time.Add(-age))).Bool()
		//mutate:false TestConformance/sqlite/delayed_deletes
		if !due { // it may have been restored and deleted again
			return image.Image{}, image.Errorf(image.NotFound, "Image %s waits for its deletion.", old.ID)
		}
		w.Exec("UPDATE images SET status = 'deleted', updated_at = ? WHERE id = ?", w.TimeText(), old.ID)
		if w.removeEndedHolds(old.ID) {
			return image.Image{ID: old.ID, Status: image.Deleted}, nil // RemoveHolds returns the locations later
		}
		w.releaseLocations(old.ID)
		deleted := old.Clone()
		deleted.Status = image.Deleted
		return deleted, nil
	})
}

// releaseLocations ends the use of the data that a deleted image has kept.
func (w *writer) releaseLocations(id string) {
	w.Exec("UPDATE image_locations SET status = 'deleted', updated_at = ? WHERE image_id = ? AND status = 'pending_delete'", w.TimeText(), id)
	//mutate:delete TestNodeFindsDeletedImagesAmongMany
	w.markUploadsDue(id)
}

// deactivatedMark is the name of a deleted row in image_properties. The row says that the image was deactivated when it
// was deleted at the row's created_at. The value is the os_hidden of that time. Other programs ignore the row, and
// their purges remove it together with the image's properties.
const deactivatedMark = "os_glance_deactivated_before_deletion"

// markDeactivated follows the delayed deletion of an image. Glance's scrubber and earlier versions restore each image
// as active. So a deactivated image also becomes hidden, and its name does not select it after such a restore.
func (w *writer) markDeactivated(old image.Image) {
	w.Exec("DELETE FROM image_properties WHERE image_id = ? AND name = ?", old.ID, deactivatedMark)
	if old.Status != image.Deactivated {
		return
	}
	earlier := w.db.dialect.FormatTime(w.Time.Add(-time.Second)) // so no restore makes the row a property
	w.Exec("INSERT INTO image_properties (image_id, name, value, created_at, deleted_at, deleted)"+
		" VALUES (?, ?, ?, ?, ?, 1)", old.ID, deactivatedMark, strconv.FormatBool(old.Hidden), w.TimeText(), earlier)
	w.Exec("UPDATE images SET os_hidden = 1 WHERE id = ?", old.ID)
}

// formerState returns the status and os_hidden that an image had before its delayed deletion.
func (w *writer) formerState(deleted image.Image) (status image.Status, isHidden bool) {
	mark := w.Row("SELECT p.value FROM image_properties p JOIN images i ON i.id = p.image_id"+
		" WHERE i.id = ? AND p.name = ? AND p.created_at = i.deleted_at", deleted.ID, deactivatedMark)
	//mutate:true TestConformance/sqlite/delayed_deletes
	if mark == nil {
		return image.Active, deleted.Hidden
	}
	return image.Deactivated, mark[0].String == "true"
}

// RestoreImage makes an image active or deactivated again.
func (db *Deletions) RestoreImage(ctx context.Context, id string) (image.Image, error) {
	return db.changePendingDelete(ctx, "restore", id, func(w *writer, old *record) (image.Image, error) {
		if len(old.Locations) == 0 {
			return image.Image{}, image.Errorf(image.Conflict, "Image %s has no data any more.", id)
		}
		// Properties, tags and members that users had removed before the deletion stay removed.
		for _, table := range []string{"image_properties", "image_tags", "image_members"} {
			w.Exec("UPDATE "+table+" SET deleted = 0, deleted_at = NULL, updated_at = ? WHERE image_id = ? AND deleted = 1"+
				" AND deleted_at >= (SELECT i.deleted_at FROM images i WHERE i.id = ?)", w.TimeText(), old.ID, old.ID)
		}
		w.Exec("UPDATE image_locations SET status = 'active', deleted = 0, deleted_at = NULL, updated_at = ? WHERE image_id = ? AND status = 'pending_delete'", w.TimeText(), old.ID)
		status, isHidden := w.formerState(old.Image)
		w.Exec("UPDATE images SET status = ?, os_hidden = ?, deleted = 0, deleted_at = NULL, updated_at = ?"+
			" WHERE id = ?", string(status), isHidden, w.TimeText(), old.ID)
		restored, err := db.loadOne(ctx, w, old.ID, nil)
		if err != nil {
			return image.Image{}, err
		}
		w.recordChange(old.Image, restored.Image)
		return restored.Image, nil
	})
}

// changePendingDelete calls fn with a locked image that is pending_delete, and its locations that still have data.
func (db *Deletions) changePendingDelete(ctx context.Context, op, id string, fn func(*writer, *record) (image.Image, error)) (changed image.Image, err error) {
	err = db.write(ctx, op, func(w *writer) error {
		stored, status, _, _ := w.lockAnyImage(id)
		//mutate:false TestConformance/sqlite/delayed_deletes
		if status != image.PendingDelete {
			return image.Errorf(image.NotFound, "There is no image %s that waits for its deletion.", id)
		}
		old, err := db.loadOne(ctx, w, stored, nil)
		if err != nil {
			return err
		}
		if old.Locations, err = db.pendingLocations(ctx, w, stored); err != nil {
			return err
		}
		w.useDatabaseTime()
		w.incrementVersion(stored)
		changed, err = fn(w, old)
		return err
	})
	return changed, err
}

// pendingLocations returns the locations that wait for their deletion.
func (db *core) pendingLocations(ctx context.Context, q engine.Querier, id string) ([]image.Location, error) {
	return engine.QueryRows(ctx, q, func(c []engine.Cell) (image.Location, error) { return db.parseLocation(c), nil },
		"SELECT id, value, meta_data, status FROM image_locations WHERE image_id = ? AND status = 'pending_delete' ORDER BY id", id)
}

func (db *core) parseLocation(c []engine.Cell) image.Location {
	return image.Location{ID: c[0].Int(), URL: db.urlCipher.Decrypt(c[1].String), Metadata: decodeMetadata(c[2].String), Status: c[3].String}
}
