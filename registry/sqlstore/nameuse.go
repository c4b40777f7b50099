package sqlstore

import (
	"context"
	"database/sql"
	"slices"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/urlcipher"
)

// NameUse explains the decisions of takeName and of the reaper. It locks nothing, and permits nothing.
func (db *Uploads) NameUse(ctx context.Context, imageID string, at image.Location) (use registry.NameUse, err error) {
	store := at.Metadata[image.StoreKey]
	err = db.pool.RunReadTransaction(ctx, "name use", func(tx *sql.Tx) error {
		w := &writer{Tx: db.pool.NewTx(ctx, tx), db: db.core}
		uploads, err := db.queryNames(ctx, w, "u.image_id = ? ORDER BY u.id", imageID)
		use = registry.NameUse{}
		for _, o := range uploads {
			use.WasUsed = use.WasUsed || o.Store == store && (o.hasName(at) || o.Location().MayShareObject(at))
			if user, until := w.describeUse(o, at, store); user > use.User {
				use.User, use.Until = user, until
			}
		}
		//mutate:false proxy/services/consistency.TestObjectsThatAreBeingWrittenAreNotListed
		if w.isBeingWritten(imageID) {
			use.User = registry.NameOfWriter
		}
		if err != nil {
			return err
		}
		return w.Err()
	})
	if err != nil {
		return use, err
	}
	// The locations are read last. If an upload completes in between, its location is found.
	locations, err := db.queryLocations(ctx, "l.image_id = ? AND "+usedLocations, imageID)
	//mutate:replace proxy/services/consistency.TestObjectsOfUnreadableLocationsAreNotListed urlcipher.IsEncrypted(l.URL) || =>
	mayName := func(l registry.ImageLocation) bool { return urlcipher.IsEncrypted(l.URL) || l.MayShareObject(at) }
	if slices.ContainsFunc(locations, mayName) {
		use.User = registry.NameOfLocation
	}
	return use, db.pool.Wrap(ctx, "name use", err)
}

// describeUse returns the way in which an upload blocks a name, and the end if it is known.
func (w *writer) describeUse(o namedUpload, at image.Location, store string) (user registry.NameUser, until time.Time) {
	if !o.blocks(at, store) {
		return registry.NameUnused, until
	}
	switch {
	case o.State == registry.UploadLive && w.kept().loadKept(o.Token).expired: // see leaseObject and UploadsToClean
		if until = o.LeaseUntil.Add(w.db.config.UploadLease); until.After(w.Now()) {
			return registry.NameOfReplaced, until
		}
		return registry.NameOfReleased, time.Time{}
	case o.State == registry.UploadLive || o.State == registry.UploadStaged:
		return registry.NameOfWriter, until
	case o.name.state == nameClaimed:
		return registry.NameOfUnacknowledged, until
	case o.State == registry.UploadClean || o.State == registry.UploadDone:
		return registry.NameResting, time.UnixMicro(w.Value("SELECT blocked_until FROM glimpse_names WHERE token = ?", o.Token).Int())
	}
	return registry.NameOfReleased, until
}

// DropLostLocation removes a location, and ends its upload without a permission to delete anything.
func (db *Uploads) DropLostLocation(ctx context.Context, imageID string, lost, good image.Location) error {
	return db.write(ctx, "drop lost location", func(w *writer) error {
		old, err := w.lockImage(imageID)
		if err != nil {
			return err
		}
		_, err = w.changeImage(old, func(m *image.Image) error {
			m.Locations = slices.DeleteFunc(m.Locations, func(l image.Location) bool { return l.ID == lost.ID })
			//mutate:false proxy/images/operations.TestLostLocationIsDroppedWithoutADeletion
			if !slices.ContainsFunc(m.Locations, func(l image.Location) bool { return l.ID == good.ID }) {
				return image.Errorf(image.Conflict, "The locations of the image have changed meanwhile.")
			}
			return nil
		})
		if err != nil {
			return err
		}
		uploads, err := db.uploadsOf(ctx, w, old.ID, registry.UploadDone)
		for _, up := range uploads {
			if up.Location().MayShareObject(lost) {
				//mutate:replace proxy/images/operations.TestLostLocationIsDroppedWithoutADeletion UploadClean => UploadFailed
				w.setUploadState(lockedUpload{Upload: up}, registry.UploadClean)
			}
		}
		return err
	})
}
