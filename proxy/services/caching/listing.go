package caching

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"maps"
	"slices"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/base/pause"
)

const (
	// maxAnswer is the size of an answer to another node in bytes, almost all of it for objects.
	maxAnswer = 60 << 10
	// maxObject is the size of an encoded object without its texts and extents.
	maxObject = 256
	// After lookupBatch chunks, a scan pauses for a moment, so that it delays no download.
	lookupBatch = 1 << 16
)

// question asks a node for its cached objects.
type question struct {
	Names []string `json:"names,omitempty"` // ids of images and keys of objects; empty: all objects
	After string   `json:"after"`           // key of the last object on the previous page
}

// answer is a page of the cached objects of a node, in the order of their keys.
type answer struct {
	Node     string                  `json:"node"`     // its name
	API      string                  `json:"api"`      // address of its Image API, host:port
	Removals int64                   `json:"removals"` // number of the last removal that it has carried out
	Objects  []registry.CachedObject `json:"objects"`
	More     bool                    `json:"more"`
}

// Answer answers the question of another node.
func (s *Service) Answer(ctx context.Context, b []byte) ([]byte, error) {
	var q question
	if err := json.Unmarshal(b, &q); err != nil {
		return nil, err
	}
	a, err := s.answer(ctx, q, maxAnswer)
	if err != nil {
		return nil, err
	}
	return json.Marshal(a)
}

func (s *Service) answer(ctx context.Context, q question, most int) (a answer, err error) {
	api := s.cfg.API()
	a = answer{Node: cmp.Or(s.cfg.NodeName, api), API: api, Removals: s.removals.Load()}
	a.Objects, a.More, err = s.listObjects(ctx, q, most)
	return a, err
}

// listObjects describes the objects of which this node has at least one complete extent. most limits their
// encoded size in bytes.
func (s *Service) listObjects(ctx context.Context, q question, most int) (list []registry.CachedObject, more bool, err error) {
	list = []registry.CachedObject{}
	found := map[string][]chunk.Object{} // images can share their data
	for _, o := range s.objects() {
		if key := string(o.Key); o.ImageID() != "" && key > q.After && (len(q.Names) == 0 || slices.Contains(q.Names, o.ImageID()) || slices.Contains(q.Names, key)) {
			found[key] = append(found[key], o)
		}
	}
	lookups := 0
	for _, key := range slices.Sorted(maps.Keys(found)) {
		o := found[key][0]
		chunks := s.cfg.Geometry.ChunkCount(o.Size)
		if lookups += chunks; lookups > lookupBatch {
			lookups = 0
			if err := pause.For(ctx, time.Millisecond); err != nil {
				return nil, false, err
			}
		}
		extents, count, some := s.findExtents(o)
		if !some {
			s.forgetQueued(found[key])
			continue
		}
		var images []string
		for _, o := range found[key] {
			images = append(images, o.ImageID())
		}
		slices.Sort(images)
		images = slices.Compact(images)
		size := maxObject + len(key) + 40*len(images) + len(extents)*4/3
		switch {
		case size > most && len(list) > 0:
			return list, true, nil
		case size > most: // more than 300,000 extents don't fit into any answer
			continue
		}
		most -= size
		r := s.counterOf(o)
		list = append(list, registry.CachedObject{
			Key: key, Images: images, Size: o.Size, Extents: extents, Count: count,
			Hits: r.hits.Load(), LastRead: time.UnixMicro(r.last.Load()), CachedAt: r.cachedAt,
		})
	}
	return list, false, nil
}

// objects returns the objects in the cache of this node, and those of queued images that share their data.
func (s *Service) objects() []chunk.Object {
	all := s.cfg.Cache.Objects()
	s.mu.Lock()
	defer s.mu.Unlock()
	return append(all, s.queued.Values()...)
}

// findExtents returns a bitmap of the completely cached extents. some is false if
// there are none. An empty object counts as cached.
func (s *Service) findExtents(o chunk.Object) (extents []byte, count int, some bool) {
	all := s.cfg.Cache.CompleteExtents(o)
	count = len(all)
	extents = make([]byte, (count+7)/8)
	for e, complete := range all {
		if complete {
			extents[e/8] |= 1 << (e % 8)
			some = true
		}
	}
	return extents, count, some || count == 0
}
