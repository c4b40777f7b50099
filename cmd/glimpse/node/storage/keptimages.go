package storage

import (
	"context"
	"slices"

	"glimpse/proxy/images/operations"
	"glimpse/registry/image"
)

// A deleted image keeps its data for running guests, or for a restore. Such a kept image still needs its store.

// GetAny returns an image that exists, or a kept one. A kept image looks active, and has DeletedAt.
func (a *Admin) GetAny(ctx context.Context, id string) (image.Image, error) {
	return a.DB.WithKeptImages().Get(ctx, id)
}

// ForEachAny is ForEachImage, followed by the kept images.
func (a *Admin) ForEachAny(ctx context.Context, fn func(image.Image) error) error {
	if err := a.ForEachImage(ctx, fn); err != nil {
		return err
	}
	locations, err := a.DB.Inventory.KeptLocations(ctx, false)
	if err != nil {
		return err
	}
	var ids []string
	for _, l := range locations {
		ids = append(ids, l.ImageID)
	}
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		m, err := a.GetAny(ctx, id)
		if image.KindOf(err) == image.NotFound { // the scrubber was faster
			continue
		}
		if err == nil {
			err = fn(m)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// CopyAny is Copy for a result of GetAny. A kept image never becomes a raw disk.
func (a *Admin) CopyAny(ctx context.Context, m image.Image, to string, progress func(bytes int)) error {
	return a.CopyWith(ctx, m, to, operations.CopyOptions{Progress: progress})
}

// CopyWith is CopyAny with further options, which a conversion ignores.
func (a *Admin) CopyWith(ctx context.Context, m image.Image, to string, o operations.CopyOptions) error {
	if a.CopyConverts(m, to) || m.Status != image.Active && m.Status != image.Deactivated {
		return a.Copier.Copy(ctx, m, to, o.Progress)
	}
	return a.withKept.Copier.CopyImport(ctx, operations.Upload{Image: m, Store: to}, o)
}

// CopyConverts reports whether CopyAny tries to replace an image by its raw disk.
func (a *Admin) CopyConverts(m image.Image, to string) bool {
	isNew := len(a.Stores().In(m, to)) == 0
	return isNew && m.DeletedAt == nil && m.Status == image.Active && a.Uploader.StoresDisk(m, []string{to})
}
