package cachestore

import (
	"context"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cachestore/lossy"
)

const (
	// maxManifestBytes holds the manifests of 4 TiB of images with chunks of 4 MiB.
	maxManifestBytes = 32 << 20
	// typicalManifest is the size of the manifest of an image of 512 MiB.
	typicalManifest = 4 << 10
	// missingManifestRetry is the time until an absent manifest is requested again.
	missingManifestRetry = time.Minute
	// failedManifestRetry is the time until a failed request is repeated.
	failedManifestRetry = time.Second
)

// manifestCache saves requests for manifests. It may lose each one at any time, so a fetch keeps the segment that
// loadManifest has returned.
type manifestCache struct {
	source   Manifests // nil: there are none
	segments *lossy.Cache[segmentID, manifestSegment]

	mu      sync.Mutex
	loading map[segmentID]*manifestRequest
}

// manifestSegment is the result of a request.
type manifestSegment struct {
	digests chunk.Segment // nil if there is no manifest
	retryAt time.Time     // when a missing manifest may be requested again
}

type manifestRequest struct {
	done    chan struct{} // closed when digests is set
	digests chunk.Segment
}

func newManifestCache(source Manifests) *manifestCache {
	size := func(s manifestSegment) int64 { return int64(len(s.digests)) + segmentOverhead }
	return &manifestCache{source: source, segments: lossy.New[segmentID](maxManifestBytes, typicalManifest, size), loading: map[segmentID]*manifestRequest{}}
}

// get returns false if the segment must be requested.
func (c *manifestCache) get(id segmentID) (chunk.Segment, bool) {
	s, _ := c.segments.Get(id)
	return s.digests, s.digests != nil || time.Now().Before(s.retryAt)
}

// loadManifest returns the segment of an object's manifest that covers a chunk. Concurrent calls share one request. A
// missing or failed manifest is no error: the result is nil, and the cache relies on observed digests.
func (s *Store) loadManifest(ctx context.Context, o chunk.Object, index int) (chunk.Segment, error) {
	c, count := s.manifests, s.geometry.ChunkCount(o.Size)
	id, _ := segmentOf(s.currentID(o, index))
	c.mu.Lock()
	if digests, ok := c.get(id); ok || c.source == nil {
		c.mu.Unlock()
		return digests, nil
	}
	r, running := c.loading[id]
	if !running {
		r = &manifestRequest{done: make(chan struct{})}
		c.loading[id] = r
	}
	c.mu.Unlock()
	if !running && !s.startTask(func(ctx context.Context) { c.finish(id, r, c.request(ctx, id, count)) }) {
		c.finish(id, r, manifestSegment{})
	}
	if err := wait(ctx, r.done); err != nil {
		return nil, err
	}
	return r.digests, nil
}

func (c *manifestCache) request(ctx context.Context, id segmentID, count int) manifestSegment {
	digests, err := c.source.Segment(ctx, id.key, id.index, count)
	if err == nil && digests == nil {
		return manifestSegment{retryAt: time.Now().Add(missingManifestRetry)}
	}
	if err == nil {
		digests, err = chunk.ParseSegment(digests, id.index, count)
	}
	if err != nil {
		return manifestSegment{retryAt: time.Now().Add(failedManifestRetry)}
	}
	return manifestSegment{digests: digests}
}

func (c *manifestCache) finish(id segmentID, r *manifestRequest, s manifestSegment) {
	c.segments.Set(id, s)
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.loading, id)
	r.digests = s.digests
	close(r.done)
}

func (c *manifestCache) removeObject(key chunk.Key) {
	for id := range c.segments.All() {
		if id.key == key {
			c.segments.Delete(id)
		}
	}
}
