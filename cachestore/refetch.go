package cachestore

import (
	"math/big"
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"glimpse/cachestore/chunk"
)

// These limits bound sentChunks to 16 MiB, and cover the first 128 GiB of an image. Images of 4 GiB need about 1 MiB.
const maxSentObjects, maxSentChunks = 4096, 1 << 15

// sentChunks has a bit for each chunk that the origin has sent to this process. It forgets data that has left the
// cache for another reason than space. So the origin sends a known chunk again only after an eviction.
type sentChunks struct {
	mu      sync.Mutex
	objects *simplelru.LRU[chunk.Key, *big.Int]
}

func newSentChunks() *sentChunks {
	objects, _ := simplelru.NewLRU[chunk.Key, *big.Int](maxSentObjects, nil) // fails only for a size of 0
	return &sentChunks{objects: objects}
}

func (c *sentChunks) add(id chunkID) (wasKnown bool) {
	if id.index >= maxSentChunks {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	bits, ok := c.objects.Get(id.key)
	if !ok {
		bits = new(big.Int)
		c.objects.Add(id.key, bits)
	}
	wasKnown = bits.Bit(id.index) == 1
	bits.SetBit(bits, id.index, 1)
	return wasKnown
}

func (c *sentChunks) rename(from, to chunk.Key) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if bits, ok := c.objects.Peek(from); ok {
		c.objects.Remove(from)
		c.objects.Add(to, bits)
	}
}

func (c *sentChunks) forget(key chunk.Key) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.objects.Remove(key)
}

func (c *sentChunks) forgetAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.objects.Purge()
}

// countRefetch notes a chunk that has entered the cache. It counts the chunk if a larger cache had saved its read.
func (r *sourceReader) countRefetch(id chunkID, length int64) {
	b, s := r.batch, r.batch.level.store
	isFromOrigin := b.byteSource() == sourceOrigin && len(r.senders) == 0
	needsSpace := !b.object.MemoryOnly && b.object.Purpose != chunk.ForArchive
	if !isFromOrigin || !needsSpace || s.disk != nil && s.disk.health.down.Load() || !s.sent.add(id) {
		return
	}
	if s.disk == nil || s.lacksDiskSpace() {
		s.stats.refetched.Add(length)
		r.meter.AddRefetched(length)
	}
}

// lacksDiskSpace is false if a chunk was lost for another reason, for example because another program has deleted its
// file. The space of unread snapshots is as good as free.
func (s *Store) lacksDiskSpace() bool {
	d := s.disk.tier.Stats()
	return d.Evicted+s.stats.bytesNotOnDisk.Load() > s.stats.refetched.Load() && s.disk.tier.ArchiveBytes() <= d.Limit/10
}
