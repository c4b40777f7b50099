package cachestore

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"glimpse/cachestore/chunk"
)

const (
	// maxObservedBytes holds the observed digests of 4 TiB of images with chunks of 4 MiB.
	maxObservedBytes = 32 << 20
	// segmentOverhead is the memory that a segment needs besides its digests.
	segmentOverhead = 128
)

// segmentID names a segment of an object's digests.
type segmentID struct {
	key   chunk.Key
	index int
}

// segmentOf returns the segment of a chunk, and the position of the chunk in it.
func segmentOf(id chunkID) (segment segmentID, i int) {
	return segmentID{id.key, id.index / chunk.SegmentChunks}, id.index % chunk.SegmentChunks
}

// digestIn returns the digest of a chunk from its segment, which can be nil.
func digestIn(s chunk.Segment, id chunkID) (chunk.Digest, bool) {
	if _, i := segmentOf(id); i < s.ChunkCount() {
		if d, _, known := s.Digest(i); known {
			return d, true
		}
	}
	return chunk.Digest{}, false
}

// knownDigest returns the digest of a chunk from a cached manifest, or else the observed one. Chunks of zeros have the zero
// digest.
func (s *Store) knownDigest(id chunkID) (chunk.Digest, bool) {
	if d, known := s.manifests.digest(id); known {
		return d, true
	}
	return s.observed.lookup(id)
}

// isZero reports whether a chunk is known to have only zeros.
func (s *Store) isZero(id chunkID) bool {
	d, known := s.knownDigest(id)
	return known && d == chunk.Digest{}
}

// knownDigests returns the known digests of one segment of an object with count chunks.
func (s *Store) knownDigests(id segmentID, count int) chunk.Segment {
	first := id.index * chunk.SegmentChunks
	digests := chunk.NewSegment(min(chunk.SegmentChunks, count-first))
	for i := range digests.ChunkCount() {
		if d, known := s.knownDigest(chunkID{id.key, first + i}); known {
			digests.SetDigest(i, d)
		}
	}
	return digests
}

// observedDigests are those of the chunks that were fetched or uploaded. At the limit the least recently used segments are
// forgotten. Then digests are observed again, and zero chunks that have no mark on disk are fetched again.
//
// These digests may exist nowhere else, so they are not in a lossy cache, which can lose a value in use. After a chunk was sent
// and evicted, only its digest can show that the chunk was wrong. proxy/upstream checks this before a client gets the end of an
// image. For a zero chunk without a mark on disk, the digest is all that a fetch leaves.
type observedDigests struct {
	mu       sync.Mutex
	segments *simplelru.LRU[segmentID, chunk.Segment]
	size     int
	added    atomic.Int64 // digests
}

func newObservedDigests() *observedDigests {
	c := new(observedDigests)
	// NewLRU fails only for a size of 0. addLocked bounds the bytes.
	c.segments, _ = simplelru.NewLRU(math.MaxInt, func(_ segmentID, s chunk.Segment) { c.size -= len(s) + segmentOverhead })
	return c
}

// addLocked adds or replaces a segment, and forgets the oldest ones at the limit.
func (c *observedDigests) addLocked(id segmentID, s chunk.Segment) {
	c.segments.Remove(id)
	c.segments.Add(id, s)
	for c.size += len(s) + segmentOverhead; c.size > maxObservedBytes; {
		c.segments.RemoveOldest()
	}
}

func (c *observedDigests) lookup(id chunkID) (chunk.Digest, bool) {
	segment, _ := segmentOf(id)
	c.mu.Lock()
	defer c.mu.Unlock()
	s, _ := c.segments.Get(segment)
	return digestIn(s, id)
}

// add records the digest of a verified chunk. count is the number of chunks of the object.
func (c *observedDigests) add(id chunkID, d chunk.Digest, count int) {
	segment, i := segmentOf(id)
	c.mu.Lock()
	defer c.mu.Unlock()
	s, _ := c.segments.Get(segment)
	if n := min(chunk.SegmentChunks, count-segment.index*chunk.SegmentChunks); s.ChunkCount() < n {
		grown := chunk.NewSegment(n)
		copy(grown, s)
		s = grown
		c.addLocked(segment, s)
	}
	s.SetDigest(i, d)
	c.added.Add(1)
}

func (c *observedDigests) forget(id chunkID) {
	segment, i := segmentOf(id)
	c.mu.Lock()
	defer c.mu.Unlock()
	if s, _ := c.segments.Get(segment); i < s.ChunkCount() {
		s.SetDigest(i, chunk.UnknownDigest)
	}
}

// renameObject moves the segments of an object to its new key, unless that key has them.
func (c *observedDigests) renameObject(from, to chunk.Key) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for index, s := range c.removeObjectLocked(from) {
		if id := (segmentID{to, index}); !c.segments.Contains(id) {
			c.addLocked(id, s)
		}
	}
}

func (c *observedDigests) removeObject(key chunk.Key) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeObjectLocked(key)
}

// removeObjectLocked forgets an object. It returns the segments by their index.
func (c *observedDigests) removeObjectLocked(key chunk.Key) map[int]chunk.Segment {
	removed := map[int]chunk.Segment{}
	for _, id := range c.segments.Keys() {
		if id.key == key {
			removed[id.index], _ = c.segments.Peek(id)
			c.segments.Remove(id)
		}
	}
	return removed
}
