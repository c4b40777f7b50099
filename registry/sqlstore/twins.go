package sqlstore

import (
	"context"
	"slices"
	"strings"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/internal/urlcipher"
)

// Twins implements registry.Twins.
func (db *Deletions) Twins(ctx context.Context, at image.Location) (all []registry.ImageLocation, err error) {
	scan, err := db.scanFor(ctx, at.URL)
	if err != nil {
		return nil, err
	}
	err = db.write(ctx, "location named", func(w *writer) (err error) {
		w.scan = scan
		all, err = w.findTwins(at, engine.Clause{SQL: usedLocations})
		return err
	})
	return all, err
}

// findTwins returns the twins that match the condition. The search ends with the first location that may share the
// object. A location that can't be decrypted may name any object, so it gets the URL of at.
func (w *writer) findTwins(at image.Location, which engine.Clause) (all []registry.ImageLocation, err error) {
	hasKey := w.db.mayHaveKey(image.ParseObject(at.URL).Key)
	where := engine.Conditions{which, w.scannedRows(at.URL, w.scan), hasKey}.Join() // most rows can be of deleted images
	const query = "SELECT l.id, l.value, l.meta_data, l.status, l.image_id FROM image_locations l" +
		" LEFT JOIN images i ON i.id = l.image_id WHERE "
	for c, err := range engine.ReadRows(w.Ctx, w, query+where.SQL, where.Args...) {
		if err != nil {
			return nil, err
		}
		l := registry.ImageLocation{ImageID: c[4].String, Location: w.db.parseLocation(c)}
		if urlcipher.IsEncrypted(l.URL) {
			w.db.config.Log.Warn("a location can't be decrypted, so the data of deleted images stays in the stores: "+
				"check metadata_encryption_key, or delete this image", "image", l.ImageID)
			w.db.undecryptable.Store(new(l))
			l.URL = at.URL
		}
		//mutate:false TestURLsAreStoredEncrypted
		if at.IsTwin(l.Location) {
			if all = append(all, l); at.MayShareObject(l.Location) {
				break
			}
		}
	}
	return all, nil
}

// UndecryptableImage returns the image whose location has stopped a deletion, or "". It does no I/O.
func (db *Deletions) UndecryptableImage() string {
	if l := db.undecryptable.Load(); l != nil {
		return l.ImageID
	}
	return ""
}

// RecheckUndecryptable forgets that location if it has changed or gone, and then returns true.
func (db *Deletions) RecheckUndecryptable(ctx context.Context) bool {
	l := db.undecryptable.Load()
	if l == nil {
		return false
	}
	now, err := db.queryLocations(ctx, "l.id = ? AND "+usedLocations, l.ID)
	return err == nil && (len(now) == 0 || now[0].URL != l.URL) && db.undecryptable.CompareAndSwap(l, nil)
}

func sharesObject(twins []registry.ImageLocation, at image.Location) bool {
	return slices.ContainsFunc(twins, func(l registry.ImageLocation) bool { return at.MayShareObject(l.Location) })
}

// findUsers reports whether a location needs an object of an image. Otherwise it returns the conditions for a
// permission to delete the object.
func (w *writer) findUsers(imageID string, at image.Location) (used bool, conditions registry.Disposal, err error) {
	twins, err := w.findTwins(at, engine.Clause{SQL: usedLocations})
	for _, l := range twins {
		conditions |= registry.HasTwin
		if !strings.EqualFold(l.ImageID, imageID) {
			conditions |= registry.HasTwinElsewhere
		}
	}
	return sharesObject(twins, at), conditions, err
}

// WaitingDeletions counts the recorded deletions that have not happened yet, by the id of their store.
func (db *Deletions) WaitingDeletions(ctx context.Context) (map[string]int64, error) {
	defer db.pool.Observe("waiting deletions")()
	const query = "SELECT store, COUNT(*) FROM glimpse_uploads WHERE locator <> ''" +
		" AND (state IN ('failed', 'foreign') OR state = 'done' AND lease_until = ?) GROUP BY store"
	counts := map[string]int64{}
	for c, err := range engine.ReadRows(ctx, db.pool, query, dueLease) {
		if err != nil {
			return nil, db.pool.Wrap(ctx, "waiting deletions", err)
		}
		counts[c[0].String] = c[1].Int()
	}
	return counts, nil
}
