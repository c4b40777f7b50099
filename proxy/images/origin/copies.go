package origin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// Copies are the locations of an image, in the order in which they are read. The embedded Resolved
// is the current one. It is the zero value for an image of 0 bytes.
type Copies struct {
	Resolved
	s     *Resolver
	m     image.Image
	rest  []image.Location // the locations after the current one
	last  error            // why the locations before the current one have failed
	again bool             // a location was resolved again because its object has changed
}

// FindCopies returns the locations of an image, beginning with the first one that can be resolved.
// Stores in prefer come first, in this order. The error is ErrNoData only if the image never got
// data. Lost data is another error, because clients take "no data" for an empty image.
func (s *Resolver) FindCopies(ctx context.Context, m image.Image, prefer ...string) (Copies, error) {
	if m.Status != image.Active && m.Status != image.Deactivated || len(m.Locations) == 0 && m.Size == nil {
		return Copies{}, ErrNoData
	}
	if m.Size != nil && *m.Size == 0 {
		return Copies{}, nil
	}
	r, rest, err := s.resolveAny(ctx, m, s.sortLocations(m, prefer...))
	if err != nil {
		return Copies{}, unreadable(m, err)
	}
	return Copies{Resolved: r, s: s, m: m, rest: rest, last: ErrNoData}, nil
}

// Record returns the image and the current location.
func (c Copies) Record() (image.Image, image.Location) {
	for _, l := range c.m.Locations {
		if l.ID == c.LocationID {
			return c.m, l
		}
	}
	return c.m, image.Location{}
}

// Alone returns the current location without the others.
func (c Copies) Alone() Copies {
	c.rest, c.again = nil, true
	return c
}

// Next goes to the next location after cause has prevented a read from the current one. The new
// location has the same size and another cache key: the node that reads the store has tried all with the same key. But
// if only one node or zone can read the current location, this node or zone may have failed.
func (c *Copies) Next(ctx context.Context, cause error) error {
	c.last = moreImportantError(c.last, cause)
	if ctx.Err() != nil {
		return unreadable(c.m, c.last)
	}
	if errors.Is(cause, backends.ErrChanged) && !c.again { // its data may have been accepted since
		c.again = true
		c.s.Forget(c.LocationID)
		if i := slices.IndexFunc(c.m.Locations, func(l image.Location) bool { return l.ID == c.LocationID }); i >= 0 {
			c.rest = slices.Concat(c.m.Locations[i:i+1], c.rest)
		}
	}
	for {
		r, rest, err := c.s.resolveAny(ctx, c.m, c.rest)
		if err != nil {
			return unreadable(c.m, moreImportantError(c.last, err))
		}
		c.rest = rest
		otherNode := c.Object.OriginNode != "" && r.Object.OriginNode != c.Object.OriginNode
		otherReaders := otherNode || r.Object.OriginZone != c.Object.OriginZone
		if r.Object.Size == c.Object.Size && (r.Object.Key != c.Object.Key || otherReaders) {
			c.Resolved = r
			return nil
		}
	}
}

// unreadable returns the error for an image without readable data, with its id for the log. It wraps neither
// ErrNoData nor backends.ErrNotFound: callers would take the image for one without data.
func unreadable(m image.Image, err error) error {
	if isMissing(err) {
		err = image.Wrap(image.Unavailable, errors.New(err.Error()), "The image's data is missing from its store.")
	}
	return fmt.Errorf("image %s: %w", m.ID, UserError(err))
}

// FindObject returns the data of an image as caches know it, for work without a client, or ErrNoData.
func (s *Resolver) FindObject(ctx context.Context, imageID string) (chunk.Object, error) {
	m, err := s.cfg.Images.Get(ctx, imageID)
	if err != nil {
		return chunk.Object{}, err
	}
	c, err := s.FindCopies(ctx, m)
	switch {
	case err != nil:
		return chunk.Object{}, err
	case c.Object.Size <= 0:
		return chunk.Object{}, ErrNoData
	}
	return c.Object.With(chunk.BackgroundPurpose(m.Properties)), nil
}

// copyPatience is the time after which FindOtherCopy also asks the next store.
const copyPatience = 500 * time.Millisecond

// FindOtherCopy returns a location other than l with all data now, or 0. The error says that a store could not tell.
func (s *Resolver) FindOtherCopy(ctx context.Context, m image.Image, l image.Location) (locationID int64, err error) {
	locations := s.sortLocations(m)
	errs := make([]error, len(locations))
	var questions []func(context.Context) (int64, error)
	for i, o := range locations {
		//mutate:replace TestOnlyCompleteObjectIsAnotherCopy o.MayShareObject(l) => false
		if o.ID == l.ID || o.MayShareObject(l) { // the same object is no other copy
			continue
		}
		errs[i] = context.Canceled // until the store is asked
		questions = append(questions, func(ctx context.Context) (int64, error) {
			complete, err := s.isComplete(ctx, m, o)
			errs[i] = err
			if !complete {
				return 0, ErrNoData
			}
			return o.ID, nil
		})
	}
	if id, err := pause.FirstAnswer(ctx, copyPatience, questions, func(error) bool { return false }); err == nil {
		return id, nil
	}
	for _, oerr := range errs {
		if oerr != nil && !isMissing(oerr) && !errors.Is(oerr, ErrBadData) && !errors.Is(oerr, backends.ErrUnnamedPlace) {
			err = Unavailable(oerr)
		}
	}
	return 0, err
}

// FindCopyInStore is FindOtherCopy for the locations in the store of l.
func (s *Resolver) FindCopyInStore(ctx context.Context, m image.Image, l image.Location) (locationID int64, err error) {
	m.Locations = slices.DeleteFunc(slices.Clone(m.Locations), func(o image.Location) bool { return s.stores.Of(o) != s.stores.Of(l) })
	return s.FindOtherCopy(ctx, m, l)
}

func (s *Resolver) isComplete(ctx context.Context, m image.Image, l image.Location) (bool, error) {
	r, err := s.ResolveLocation(ctx, m, l)
	if err != nil {
		return false, err
	}
	var info backends.Info
	if info, err = r.Store.Backend.Stat(ctx, r.Locator); err != nil {
		return false, s.missingHere(r.Store, err)
	}
	return info.Size < 0 || info.Size == r.Object.Size, nil
}
