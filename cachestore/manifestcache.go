package cachestore

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/lossy"
	"glimpse/registry/base/pause"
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

// manifestCache saves requests for manifests. It may lose each one at any time, so a check keeps the digest that
// expectedDigest has returned.
type manifestCache struct {
	source   Manifests // nil: there are none
	segments *lossy.Cache[segmentID, manifestSegment]
	loaded   atomic.Int64 // segments

	mu      sync.Mutex
	loading map[segmentID]*manifestRequest
}

// manifestSegment is the result of a request.
type manifestSegment struct {
	digests chunk.Segment // nil if there is no manifest, and after an error
	err     error
	retryAt time.Time // when a request without digests may be repeated
}

type manifestRequest struct {
	done   chan struct{} // closed when result is set
	result manifestSegment
}

func newManifestCache(source Manifests) *manifestCache {
	size := func(s manifestSegment) int64 { return int64(len(s.digests)) + segmentOverhead }
	return &manifestCache{source: source, segments: lossy.New[segmentID](maxManifestBytes, typicalManifest, size), loading: map[segmentID]*manifestRequest{}}
}

// LoadManifest loads the whole manifest of an object, unless it is cached. So the chunks of the object can be checked
// during an outage that follows. The error is that of Config.Manifests.
func (s *Store) LoadManifest(ctx context.Context, o chunk.Object) error {
	count := s.geometry.ChunkCount(o.Size)
	for i := 0; i*chunk.SegmentChunks < count; i++ {
		if _, err := s.loadSegment(ctx, segmentID{o.Key, i}, count, true); err != nil {
			return err
		}
	}
	return nil
}

// expectedDigest returns the digest of a chunk in the manifest, or chunk.UnknownDigest if the object has none. If the
// manifest can't be loaded, only a digest that this process has checked or computed replaces it. Otherwise the error is
// chunk.ErrUnresolved, because another node may have the manifest.
func (s *Store) expectedDigest(ctx context.Context, o chunk.Object, index int) (chunk.Digest, error) {
	id := s.currentID(o, index)
	segment, _ := segmentOf(id)
	digests, err := s.loadSegment(ctx, segment, s.geometry.ChunkCount(o.Size), false)
	if d, known := digestIn(digests, id); known {
		return d, nil
	}
	//mutate:true TestChunksAreNotServedWithoutTheirManifest
	if err == nil {
		return chunk.UnknownDigest, nil
	}
	if ctx.Err() != nil {
		return chunk.UnknownDigest, context.Cause(ctx)
	}
	if d, known := s.observed.lookup(id); known {
		return d, nil
	}
	return chunk.UnknownDigest, fmt.Errorf("chunk %d can't be checked without its manifest: %w: %w", index, err, chunk.ErrUnresolved)
}

// loadSegment returns a segment of the manifest of an object with count chunks, or nil if there is no manifest.
// Concurrent calls share one request. With again, a request without digests is repeated at once.
func (s *Store) loadSegment(ctx context.Context, id segmentID, count int, again bool) (chunk.Segment, error) {
	c := s.manifests
	if c.source == nil {
		return nil, nil
	}
	c.mu.Lock()
	if last, _ := c.segments.Get(id); last.digests != nil || !again && time.Now().Before(last.retryAt) {
		c.mu.Unlock()
		return last.digests, last.err
	}
	r, running := c.loading[id]
	if !running {
		r = &manifestRequest{done: make(chan struct{})}
		c.loading[id] = r
	}
	c.mu.Unlock()
	if !running && !s.startTask(func(ctx context.Context) { c.finish(id, r, c.request(ctx, id, count)) }) {
		c.finish(id, r, manifestSegment{err: errClosed})
	}
	if err := pause.Until(ctx, r.done); err != nil {
		return nil, err
	}
	return r.result.digests, r.result.err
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
		return manifestSegment{err: err, retryAt: time.Now().Add(failedManifestRetry)}
	}
	return manifestSegment{digests: digests}
}

func (c *manifestCache) finish(id segmentID, r *manifestRequest, s manifestSegment) {
	c.segments.Set(id, s)
	c.loaded.Add(1)
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.loading, id)
	r.result = s
	close(r.done)
}

// digest returns the digest of a chunk if its manifest is cached.
func (c *manifestCache) digest(id chunkID) (chunk.Digest, bool) {
	segment, _ := segmentOf(id)
	s, _ := c.segments.Get(segment)
	return digestIn(s.digests, id)
}

func (c *manifestCache) removeObject(key chunk.Key) {
	for id := range c.segments.All() {
		if id.key == key {
			c.segments.Delete(id)
		}
	}
}
