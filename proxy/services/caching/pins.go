package caching

import (
	"context"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/base/pause"
)

// lookupInterval is the time after which this node looks for the data of a pinned image again.
// It may have got another key.
const lookupInterval = 10 * time.Minute

// maxWaitForPins is short, because the file system may be full until the cache has shrunk.
const maxWaitForPins = 30 * time.Second

// pinnedObject is the data of a pinned image.
type pinnedObject struct {
	chunk.Object
	found time.Time
}

// PinnedCopy lists the extents of a pinned image of which this node keeps the second copy.
type PinnedCopy struct {
	Object  chunk.Object
	Extents []int
}

// PinnedCopies returns the second copies that this node keeps of pinned images. They fit into the cache
// besides the extents of pinned images that this node owns.
func (s *Service) PinnedCopies() []PinnedCopy { return *s.copies.Load() }

// WaitForPins waits until the first search for the pinned images has ended. The pruner calls it before it shrinks
// the cache. After a start, the cache does not know the pins that are younger than its last stop.
func (s *Service) WaitForPins(ctx context.Context) {
	select {
	case <-s.pinsTried:
	case <-ctx.Done():
	case <-time.After(maxWaitForPins):
		s.markPinsTried()
	}
}

// retainPinned makes the cache retain the extents of pinned images that this node owns, and the
// second copies that fit. It does nothing until pinsDue is set. After an error, the cache retains the
// same extents as before.
func (s *Service) retainPinned(ctx context.Context) (r registry.Report, err error) {
	defer s.markPinsTried()
	if !s.pinsDue.Swap(false) {
		return r, nil
	}
	ids, err := s.cfg.Registry.PinnedImages(ctx)
	if err != nil {
		s.pinsDue.Store(true)
		return r, err
	}
	pinned, extents := make(map[string]pinnedObject, len(ids)), map[chunk.Key][]bool{}
	for _, id := range ids {
		r.Seen++
		o, ok := s.pinned[id]
		if !ok || time.Since(o.found) > lookupInterval {
			_ = pause.ForRequest(ctx) // the end of ctx is noticed below
			o, ok = s.findPinned(ctx, id)
		}
		if ctx.Err() != nil {
			return r, context.Cause(ctx)
		}
		if !ok {
			r.Kept++
			continue
		}
		pinned[id] = o
		if o.Size > 0 {
			extents[o.Key] = s.ownedExtents(o.Object)
		}
	}
	s.pinned = pinned
	copies := s.addCopies(ids, extents)
	s.cfg.Cache.Retain(extents)
	s.copies.Store(&copies)
	return r, nil
}

// addCopies adds second copies to the extents that this node owns, in the order of the images, while
// the cache has space for them.
func (s *Service) addCopies(ids []string, extents map[chunk.Key][]bool) (copies []PinnedCopy) {
	if s.cfg.KeepsCopy == nil {
		return nil
	}
	free := s.cfg.Cache.RetainLimit()
	objects := make([]chunk.Object, 0, len(extents))
	seen := map[chunk.Key]bool{} // images can share their data
	for _, id := range ids {
		if o := s.pinned[id].Object; o.Size > 0 && !seen[o.Key] {
			seen[o.Key] = true
			objects = append(objects, o)
			for e, owned := range extents[o.Key] {
				if owned {
					free -= s.extentSize(o, e)
				}
			}
		}
	}
	for _, o := range objects {
		c := PinnedCopy{Object: o}
		for e, retained := range extents[o.Key] {
			size := s.extentSize(o, e)
			//mutate:replace proxy/api.TestPinnedImagesKeepSecondCopies size > free => false
			if retained || !s.cfg.KeepsCopy(o, e) || size > free {
				continue
			}
			free -= size
			extents[o.Key][e] = true
			c.Extents = append(c.Extents, e)
		}
		if len(c.Extents) > 0 {
			copies = append(copies, c)
		}
	}
	return copies
}

// extentSize returns the bytes of an extent. The checksums on disk need less than a thousandth more.
func (s *Service) extentSize(o chunk.Object, extent int) int64 {
	size := s.cfg.Geometry.ChunkSize * int64(s.cfg.Geometry.ChunksPerExtent)
	return min(size, o.Size-int64(extent)*size)
}

// findPinned finds the data of an image. If its store does not answer, the cached data is more
// important than ever, so findPinned returns what this node knows about it.
func (s *Service) findPinned(ctx context.Context, imageID string) (pinnedObject, bool) {
	if m, err := s.cfg.Images.Get(ctx, imageID); err == nil {
		if d, err := s.cfg.Downloader.Data(ctx, m); err == nil {
			return pinnedObject{d.Object(), time.Now()}, true
		}
	}
	if o, ok := s.pinned[imageID]; ok {
		return o, true
	}
	for _, o := range s.cfg.Cache.Objects() {
		if o.ImageID() == imageID {
			return pinnedObject{Object: o}, true
		}
	}
	return pinnedObject{}, false
}

// ownedExtents returns true for each extent that this node owns.
func (s *Service) ownedExtents(o chunk.Object) []bool {
	chunks, per := s.cfg.Geometry.ChunkCount(o.Size), s.cfg.Geometry.ChunksPerExtent
	owned := make([]bool, (chunks+per-1)/per)
	for e := range owned {
		owned[e] = s.cfg.Owns == nil || s.cfg.Owns(o, e)
	}
	return owned
}
