package sqlstore

import (
	"context"
	"slices"

	"glimpse/registry"
	"glimpse/registry/image"
)

// AttachObject adds the location of an existing object whose data the caller has compared with the record m. version is
// the size and the validator of that data, and holder is the node with a private file, or "". The locations in missing
// go, without a permission to delete their objects: a store may have answered wrongly.
func (db *Uploads) AttachObject(
	ctx context.Context, m image.Image, l image.Location, version registry.Pin, holder string, missing []image.Location,
) error {
	err := db.write(ctx, "attach object", func(w *writer) error {
		old, err := w.lockImage(m.ID)
		if err != nil {
			return err
		}
		if old.Version != m.Version || !old.HasData() {
			return errChanged
		}
		stored, err := w.changeImage(old, func(m *image.Image) error {
			m.Locations = append(slices.DeleteFunc(m.Locations, func(l image.Location) bool {
				return slices.ContainsFunc(missing, func(o image.Location) bool { return o.ID == l.ID })
			}), l)
			return nil
		})
		if err != nil {
			return err
		}
		for _, added := range stored.Locations {
			if added.URL == l.URL {
				version.LocationID, version.Identity = added.ID, added.Identity(m.ID)
				w.facts().insertHolder(added.ID, holder)
			}
		}
		return w.abandonUploads(m.ID, func(up registry.Upload) bool {
			return slices.ContainsFunc(missing, up.Location().MayShareObject)
		})
	})
	if err == nil {
		_, _ = db.hashes.SavePin(ctx, version) // without it, the first read determines the version
	}
	return err
}
