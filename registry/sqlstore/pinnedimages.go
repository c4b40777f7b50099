package sqlstore

import (
	"context"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
)

// pinDelay is the time in which the nodes learn about a pin, and then admit all data of the image.
const pinDelay = 10 * time.Second

const livePins = " FROM glimpse_pinned_images p JOIN images i ON i.id = p.image_id WHERE i.deleted = 0"

// PinImage makes the caches retain an image, and queues it.
func (db *DB) PinImage(ctx context.Context, imageID string) error {
	if err := registry.CheckText("id", imageID, idLength); err != nil {
		return err
	}
	return db.write(ctx, "pin image", func(w *writer) error {
		others := w.value("SELECT COUNT(*)"+livePins+" AND i.id <> ?", imageID).int()
		if others >= registry.MaxPinnedImages {
			return callbackError{image.Errorf(image.TooLarge, "%d images are pinned, which is the maximum; unpin others first", others)}
		}
		w.exec(db.dialect.insertIgnore()+" glimpse_pinned_images (image_id, added) VALUES (?, "+db.dialect.currentTime()+")", imageID)
		w.addCacheJobs(imageID, pinDelay, "")
		w.requestReports()
		return nil
	})
}

// UnpinImage ends PinImage.
func (db *DB) UnpinImage(ctx context.Context, imageID string) (found bool, err error) {
	err = db.write(ctx, "unpin image", func(w *writer) error {
		if found = w.exec("DELETE FROM glimpse_pinned_images WHERE image_id = ?", imageID) > 0; found {
			w.requestReports()
		}
		return nil
	})
	return found && err == nil, err
}

// keysOfOtherPins returns the keys of removals that pinned images use, unless one of these images is itself removed.
func (db *DB) keysOfOtherPins(ctx context.Context, r registry.CacheRemovals) ([]string, error) {
	return queryStrings(ctx, db.pool, "SELECT c.content_key FROM glimpse_content c JOIN image_locations l ON l.id = c.location_id"+
		" JOIN glimpse_pinned_images p ON p.image_id = l.image_id JOIN images i ON i.id = l.image_id"+
		" WHERE +l.deleted = 0 AND +i.deleted = 0 AND c.content_key"+inList(r.Keys)+
		" GROUP BY c.content_key HAVING MAX(i.id"+inList(r.Images)+") = 0", appendStrings(appendStrings(nil, r.Keys), r.Images)...)
}

// PinnedImages returns the ids of the pinned images.
func (db *DB) PinnedImages(ctx context.Context) ([]string, error) {
	defer db.observe("pinned images")()
	ids, err := queryStrings(ctx, db.pool, "SELECT i.id"+livePins+" ORDER BY p.added, i.id")
	return ids, db.wrap(ctx, "pinned images", err)
}
