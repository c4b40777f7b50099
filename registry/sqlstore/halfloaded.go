package sqlstore

import (
	"context"

	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/engine"
)

// A dump arrives table by table, in any order, perhaps while nodes run. An empty table then says "nobody needs this object",
// and is wrong. So for each table that can forbid a deletion, another table shows that rows must exist:
//
//	images                the upload has the id of its image
//	image_locations       an image is active, or the upload was complete
//	glimpse_kept_objects  the upload has the lease keptLease
//	glimpse_holds         the setting holdsSetting exists
//	glimpse_setting       a node runs, and the list of members has a seal
//	glimpse_members       no deletion is permitted without it
//	glimpse_uploads       no deletion is permitted without it

const (
	// holdsSetting says that glimpse_holds has a row for holdsMark. That is no image, and its hold never ends.
	holdsSetting = "holds"
	holdsMark    = "-"

	// keptLease is the lease of a failed upload that has a row in glimpse_kept_objects.
	keptLease = -1
)

// These conditions find a whole table without its rows.
const (
	hasHoldsSetting = "EXISTS (SELECT 1 FROM glimpse_setting WHERE name = '" + holdsSetting + "')"
	lacksHolds      = hasHoldsSetting + " AND NOT EXISTS (SELECT 1 FROM glimpse_holds WHERE image_id = '" + holdsMark + "')"
	// CASE keeps the server from searching the images while a location exists.
	lacksLocations = "CASE WHEN EXISTS (SELECT 1 FROM image_locations) THEN 0" +
		" ELSE EXISTS (SELECT 1 FROM images WHERE status IN ('active', 'deactivated', 'pending_delete') AND size > 0) END"

	//mutate:replace TestEmptyTablePausesDeletions lacksHolds => "0"
	//mutate:replace TestEmptyTablePausesDeletions lacksLocations => "0"
	isHalfLoaded = lacksHolds + " OR " + lacksLocations
)

// lacksRows reports whether rows about an upload are missing. They may also be purged, so the object goes after a day.
func (w *writer) lacksRows(a lockedUpload) bool {
	//mutate:false TestMissingRowsAreNoticed
	if a.imageMissing {
		return true
	}
	//mutate:false proxy/images/operations.TestHalfLoadedDatabaseDeletesNothing
	if a.State == registry.UploadFailed && a.LeaseUntil.UnixMicro() == keptLease &&
		w.Row("SELECT 1 FROM glimpse_kept_objects WHERE token = ?", a.Token) == nil {
		return true
	}
	//mutate:replace TestMissingRowsAreNoticed || a.State == registry.UploadForeign =>
	if a.State == registry.UploadDone || a.State == registry.UploadForeign {
		return w.Row("SELECT 1 FROM image_locations WHERE image_id = ? LIMIT 1", a.ImageID) == nil
	}
	return a.imageDeleted && w.Row("SELECT 1 FROM image_locations LIMIT 1") == nil &&
		w.Row("SELECT 1 FROM images WHERE id = ? AND checksum IS NOT NULL", a.ImageID) != nil
}

// seemsLoaded returns false if a table may be empty only because a dump is being loaded. The purger then removes no rows that
// belong to this table. An empty table is complete only if all images are deleted.
func (db *core) seemsLoaded(ctx context.Context, table string) (loaded bool, err error) {
	err = db.pool.QueryRowContext(ctx, "SELECT EXISTS (SELECT 1 FROM "+table+") OR EXISTS (SELECT 1 FROM images)"+
		//mutate:replace TestEmptyTableIsCompleteOnlyIfAllImagesAreDeleted OR status = 'pending_delete' =>
		" AND NOT EXISTS (SELECT 1 FROM images WHERE deleted = 0 OR status = 'pending_delete')").Scan(&loaded)
	return loaded, err
}

func areHoldsMissing(w *engine.Tx) bool {
	return w.Value("SELECT " + lacksHolds).Bool()
}

// lacksSettings reports whether the secret is missing, without which no node starts.
func (w *writer) lacksSettings() bool {
	return w.db.user.Load() != nil && w.Row("SELECT 1 FROM glimpse_setting WHERE name = 'secret'") == nil
}

// markHolds records once that hosts hold images in this database.
func (db *core) markHolds(w *engine.Tx) {
	if w.Row("SELECT 1 FROM glimpse_setting WHERE name = ?", holdsSetting) == nil {
		w.Exec(db.dialect.InsertIgnore()+" glimpse_setting (name, value) VALUES (?, '')", holdsSetting)
		w.Exec(db.dialect.InsertIgnore()+" glimpse_holds (image_id, host, expires) VALUES (?, '', ?)", holdsMark, int64(1)<<62)
	}
}

// acceptHolds accepts that the holds are lost, if they are missing.
func acceptHolds(w *engine.Tx) {
	//mutate:true TestMissingRowsAreNoticed
	if areHoldsMissing(w) {
		w.Exec("DELETE FROM glimpse_setting WHERE name = ?", holdsSetting)
	}
}
