package sqlstore

import (
	"context"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// pinDelay is the time in which the nodes learn about a pin, and then admit all data of the image.
const pinDelay = 10 * time.Second

const livePins = " FROM glimpse_pinned_images p JOIN images i ON i.id = p.image_id WHERE i.deleted = 0"

// PinImage makes the caches retain an image, and queues it.
func (db *Caches) PinImage(ctx context.Context, imageID string) error {
	if err := registry.CheckText("id", imageID, engine.IDLength); err != nil {
		return err
	}
	return db.write(ctx, "pin image", func(w *writer) error {
		others := w.Value("SELECT COUNT(*)"+livePins+" AND i.id <> ?", imageID).Int()
		if others >= registry.MaxPinnedImages {
			return engine.CallbackError{Err: image.Errorf(image.TooLarge, "%d images are pinned, which is the maximum; unpin others first", others)}
		}
		w.Exec(db.dialect.InsertIgnore()+" glimpse_pinned_images (image_id, added) VALUES (?, "+db.dialect.CurrentTime()+")", imageID)
		w.addCacheJobs(imageID, pinDelay, "")
		w.requestReports()
		return nil
	})
}

// UnpinImage ends PinImage.
func (db *Caches) UnpinImage(ctx context.Context, imageID string) (found bool, err error) {
	err = db.write(ctx, "unpin image", func(w *writer) error {
		if found = w.Exec("DELETE FROM glimpse_pinned_images WHERE image_id = ?", imageID) > 0; found {
			w.requestReports()
		}
		return nil
	})
	return found && err == nil, err
}

// keysOfOtherPins returns the keys of removals that pinned images use, unless one of these images is itself removed.
func (db *Caches) keysOfOtherPins(ctx context.Context, r registry.CacheRemovals) ([]string, error) {
	return engine.QueryStrings(ctx, db.pool, "SELECT c.content_key FROM glimpse_content c JOIN image_locations l ON l.id = c.location_id"+
		" JOIN glimpse_pinned_images p ON p.image_id = l.image_id JOIN images i ON i.id = l.image_id"+
		" WHERE +l.deleted = 0 AND +i.deleted = 0 AND c.content_key"+engine.InList(r.Keys)+
		" GROUP BY c.content_key HAVING MAX(i.id"+engine.InList(r.Images)+") = 0", engine.AppendStrings(engine.AppendStrings(nil, r.Keys), r.Images)...)
}

// PinnedImages returns the ids of the pinned images.
func (db *Caches) PinnedImages(ctx context.Context) ([]string, error) {
	defer db.pool.Observe("pinned images")()
	ids, err := engine.QueryStrings(ctx, db.pool, "SELECT i.id"+livePins+" ORDER BY p.added, i.id")
	return ids, db.pool.Wrap(ctx, "pinned images", err)
}
