package sqlstore

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// A kept image is deleted, but keeps its data: hosts hold the image, or it can be restored. Its data must be able to
// leave a store like that of other images.

const (
	isKeptImage = "i.deleted = 1 AND (i.status = 'pending_delete' OR i.id IN (SELECT image_id FROM glimpse_holds))"
	// keptCopyMark begins the token of an upload for a kept image. All other uploads end when their image is deleted.
	// The mark is in the token, because a node in the zone of the store may renew the upload.
	keptCopyMark = "0000000000000000"
)

func (a lockedUpload) isKeptCopy() bool {
	return a.keepsData && strings.HasPrefix(a.Token, keptCopyMark)
}

// KeptLocations returns the locations of the kept images. With onlyHeld, a host must still hold the image.
func (db *Inventory) KeptLocations(ctx context.Context, onlyHeld bool) ([]registry.ImageLocation, error) {
	defer db.pool.Observe("kept locations")()
	images := "SELECT i.id FROM images i WHERE " + isKeptImage
	if onlyHeld {
		images = "SELECT image_id FROM glimpse_holds WHERE expires > " + db.dialect.CurrentTime()
	}
	all, err := db.queryLocations(ctx, "l.status = 'pending_delete' AND l.image_id IN ("+images+")")
	return all, db.pool.Wrap(ctx, "kept locations", err)
}

// WithKeptImages returns the registry for a move between stores. In its methods, a kept image looks active and has
// DeletedAt. Only its locations can change. Users never get such a record.
func (db *DB) WithKeptImages() registry.Registry { return withKeptImages{db.Registry, db.core} }

type withKeptImages struct {
	registry.Registry
	*core
}

// loadKeptImage returns NotFound for all other images.
func (db *core) loadKeptImage(ctx context.Context, q engine.Querier, id string) (image.Image, error) {
	r, err := db.loadOne(ctx, q, id, nil)
	if err != nil {
		return image.Image{}, err
	}
	//mutate:replace TestOnlyKeptImagesGetCopies AND "+isKeptImage => AND i.deleted = 1"
	kept, err := engine.QueryRow(ctx, q, "SELECT 1 FROM images i WHERE i.id = ? AND "+isKeptImage, id)
	if err != nil || kept == nil {
		return image.Image{}, cmp.Or(err, notFound(id))
	}
	m := r.Image
	if m.Locations, err = db.pendingLocations(ctx, q, m.ID); err != nil || len(m.Locations) == 0 {
		return image.Image{}, cmp.Or(err, notFound(id))
	}
	m.Status, m.DeletedAt = image.Active, cmp.Or(m.DeletedAt, &m.UpdatedAt)
	for i := range m.Locations {
		m.Locations[i].Status = string(image.Active)
	}
	return m, nil
}

// Get also returns a kept image.
func (k withKeptImages) Get(ctx context.Context, id string) (image.Image, error) {
	m, err := k.Registry.Get(ctx, id)
	if image.KindOf(err) != image.NotFound {
		return m, err
	}
	m, err = k.loadKeptImage(ctx, k.pool, id)
	return m, k.pool.Wrap(ctx, "kept image", err)
}

// Update also adds and removes the locations of a kept image.
func (k withKeptImages) Update(ctx context.Context, id string, fn func(*image.Image) error) (image.Image, error) {
	m, err := k.Registry.Update(ctx, id, fn)
	if image.KindOf(err) != image.NotFound {
		return m, err
	}
	err = k.write(ctx, "update kept image", func(w *writer) (err error) {
		m, err = w.changeKeptImage(id, fn)
		return err
	})
	return m, err
}

func (w *writer) changeKeptImage(id string, fn func(*image.Image) error) (image.Image, error) {
	id, _, _, err := w.lockAnyImage(id)
	if err != nil {
		return image.Image{}, err
	}
	w.incrementVersion(id) // the end of the last hold writes this row too, also on another server
	old, err := w.db.loadKeptImage(w.Ctx, w, id)
	if err != nil {
		return old, err
	}
	m := old.Clone()
	if err := fn(&m); err != nil {
		return old, engine.CallbackError{Err: err}
	}
	w.updateLocations(&record{Image: old}, m)
	w.Exec("UPDATE image_locations SET status = 'pending_delete', deleted = 1, deleted_at = ?"+
		" WHERE image_id = ? AND status = 'active'", w.TimeText(), id)
	w.Fail(w.markRemoved(&record{Image: old}, m))
	return w.db.loadKeptImage(w.Ctx, w, id)
}

// BeginCopy also begins the copy of a kept image.
func (k withKeptImages) BeginCopy(ctx context.Context, imageID, store, node string) (registry.Upload, error) {
	up, err := k.Registry.BeginCopy(ctx, imageID, store, node)
	if image.KindOf(err) != image.NotFound {
		return up, err
	}
	token := keptCopyMark + engine.NewToken()[len(keptCopyMark):]
	err = k.write(ctx, "begin kept copy", func(w *writer) error {
		m, err := k.loadKeptImage(ctx, w, imageID)
		if err == nil {
			up, err = w.insertLiveUpload(token, m.ID, store, node, false)
		}
		return err
	})
	return up, err
}

// CompleteCopy also completes the copy of a kept image.
func (k withKeptImages) CompleteCopy(
	ctx context.Context, token, holder string, fn func(*image.Image) error,
) (m image.Image, err error) {
	if !strings.HasPrefix(token, keptCopyMark) {
		return k.Registry.CompleteCopy(ctx, token, holder, fn)
	}
	err = k.withLockedUpload(ctx, "adopt kept copy", token, func(w *writer, at lockedUpload, _ *record) (err error) {
		//mutate:false TestOnlyKeptImagesGetCopies
		if !at.isLive() {
			return errUploadOver()
		}
		if m, err = w.changeKeptImage(at.ImageID, fn); err != nil {
			return err
		}
		w.settleName(&at, m.Locations...)
		if i := slices.IndexFunc(m.Locations, func(l image.Location) bool { return l.URL == at.Locator }); i >= 0 {
			w.facts().insertHolder(m.Locations[i].ID, holder)
		}
		w.setUploadState(at, registry.UploadDone)
		return nil
	})
	return m, err
}
