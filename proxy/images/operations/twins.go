package operations

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"glimpse/proxy/images/twins"
	"glimpse/registry"
	"glimpse/registry/image"
)

// Twins returns the guard for objects with twins.
func (s *Deleter) Twins() *twins.Guard { return s.twins }

// MayDelete implements registry.Deleter.
func (s *Deleter) MayDelete(ctx context.Context, at registry.ImageLocation, everywhere bool) (bool, error) {
	may, err := s.twins.MayDelete(ctx, at, everywhere)
	if !may && err == nil {
		s.log.InfoContext(ctx, "a deletion ends without deleting: the object is gone, or another location uses it",
			"image", at.ImageID, "store", s.stores.NameOf(at.Location))
	}
	return may, classifyDeleteError(ctx, err)
}

// findProvenCopy returns a location with all data of the image that is provably not the object of l. The location
// with the id complete has all data.
func (s *Deleter) findProvenCopy(ctx context.Context, m image.Image, l image.Location, complete int64) (int64, error) {
	others, silent, err := s.twins.OtherObjects(ctx, m, l)
	if doubt, ok := errors.AsType[*registry.DoubtError](err); ok && image.KindOf(err) != image.Unavailable {
		return 0, image.Wrap(image.Conflict, err, "The stores can't prove that the image's data in the store "+
			doubt.Store+" is another copy. One of the two stores must take writes, and their nodes must be upgraded.")
	}
	if err != nil || slices.ContainsFunc(others, func(o image.Location) bool { return o.ID == complete }) {
		return complete, err
	}
	m.Locations = others
	if complete, err = s.resolver.FindOtherCopy(ctx, m, l); complete == 0 {
		return 0, cmp.Or[error](err, silent, errLast)
	}
	return complete, nil
}
