package caching

import (
	"context"
	"maps"
	"slices"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry"
)

// refusalTime is the time after a removal during which this node copies no data of the image
// from other nodes on its own. By then, they have removed it too.
const refusalTime = time.Minute

// applyRemovals removes images from the cache as the API has requested. It returns the last
// answer of the registry.
func (s *Service) applyRemovals(ctx context.Context) (r registry.CacheRemovals, err error) {
	for {
		last := s.removals.Load()
		if r, err = s.cfg.Registry.CacheRemovals(ctx, last); err != nil || r.Last == last {
			return r, err
		}
		s.remove(r)
		s.removals.Store(r.Last)
	}
}

func (s *Service) remove(r registry.CacheRemovals) {
	removed := map[string]bool{}
	for _, name := range append(r.Images, r.Keys...) {
		removed[name] = true
	}
	for _, key := range r.Kept {
		delete(removed, key)
	}
	isRemoved := func(o chunk.Object) bool {
		//mutate:replace proxy/api.TestRemovalKeepsDataOfPinnedImageWithSameContent && !slices.Contains(r.Kept, string(o.Key)) =>
		return r.All || removed[string(o.Key)] || removed[o.ImageID()] && !slices.Contains(r.Kept, string(o.Key))
	}
	objects := s.cfg.Cache.Objects()
	until := time.Now().Add(refusalTime)
	s.mu.Lock()
	for read := range s.reading {
		if r.All || removed[read.imageID] {
			read.cancel()
		}
	}
	for _, o := range s.queued.Values() {
		if isRemoved(o) {
			objects = append(objects, o)
			s.queued.Remove(o.Ref)
		}
	}
	if r.All {
		s.allUntil = until
	}
	for name := range removed {
		s.recent[name] = until
	}
	maps.DeleteFunc(s.recent, func(_ string, end time.Time) bool { return time.Now().After(end) })
	s.mu.Unlock()
	for _, o := range objects {
		if isRemoved(o) {
			s.cfg.Cache.Drop(o.Key)
		}
	}
}

// WasRemoved reports whether the API has removed an object recently. This node then doesn't
// copy it from another node, which may not have removed it yet.
func (s *Service) WasRemoved(o chunk.Object) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	return now.Before(s.allUntil) || now.Before(s.recent[o.ImageID()]) || now.Before(s.recent[string(o.Key)])
}
