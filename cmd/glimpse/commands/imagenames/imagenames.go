// Package imagenames finds images by their ids or names, for the commands that work on the database.
package imagenames

import (
	"context"
	"errors"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
)

// ByIDOrName calls use with the text as an id, or else with the id of the image that has this name.
func ByIDOrName(
	ctx context.Context, db *sqlstore.DB, what string, deleted bool,
	use func(context.Context, string) (image.Image, error),
) (image.Image, error) {
	m, err := use(ctx, what)
	if image.KindOf(err) != image.NotFound {
		return m, err
	}
	id, err := findByName(ctx, db, what, deleted)
	if err != nil {
		return m, err
	}
	return use(ctx, id)
}

// Find returns the image with this id in the database, or else the image with this name.
func Find(ctx context.Context, db *sqlstore.DB, what string) (image.Image, error) {
	return ByIDOrName(ctx, db, what, false, db.Images.Get)
}

// FindIDs replaces the names in a list by ids. It fails unless each element means one image.
func FindIDs(ctx context.Context, db *sqlstore.DB, list []string) (ids []string, err error) {
	var errs []error
	for _, what := range list {
		m, err := Find(ctx, db, what)
		ids, errs = append(ids, m.ID), append(errs, err)
	}
	return ids, errors.Join(errs...)
}

// findByName returns the id of the image with this name; see imageapi.Choose and Images.ImagesWithName.
func findByName(ctx context.Context, db *sqlstore.DB, name string, restorable bool) (string, error) {
	list, err := db.Images.ImagesWithName(ctx, name, restorable)
	if err != nil {
		return "", err
	}
	// Commands that work on the database have the exit code 1 for an unknown image.
	switch {
	case len(list) == 0 && restorable:
		return "", image.Errorf(image.NotFound, "no image with the id or name %q waits for its deletion", name)
	case len(list) == 0:
		return "", image.Errorf(image.NotFound, "no image has the id or name %q", name)
	}
	var all []imageapi.Candidate
	for _, m := range list {
		all = append(all, imageapi.Candidate(m))
	}
	return imageapi.Choose(name, all)
}

// FindIDToRemove is like Find, but also accepts the id of a deleted image, which can still be in the caches.
func FindIDToRemove(ctx context.Context, db *sqlstore.DB, what string) (string, error) {
	m, err := Find(ctx, db, what)
	if image.KindOf(err) == image.NotFound && image.IsID(what) {
		return what, nil
	}
	return m.ID, err
}
