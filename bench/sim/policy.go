package sim

import (
	"github.com/hashicorp/golang-lru/v2/simplelru"

	"glimpse/cachestore/evict"
)

// chunkID names a chunk of an image.
type chunkID uint64

func newChunkID(image, index int) chunkID { return chunkID(image)<<32 | chunkID(index) }

// cache simulates a cache for a fixed number of chunks. It has no data.
type cache interface {
	// read reads a chunk, and reports whether it was in the cache.
	read(id chunkID) bool
}

type lruCache struct {
	*simplelru.LRU[chunkID, struct{}]
}

func newLRUCache(size int) lruCache {
	l, err := simplelru.NewLRU[chunkID, struct{}](size, nil)
	if err != nil {
		panic(err) // the size is not positive
	}
	return lruCache{l}
}

func (c lruCache) read(id chunkID) bool {
	_, hit := c.Get(id)
	if !hit {
		c.Add(id, struct{}{})
	}
	return hit
}

// s3fifoCache is a cache that evicts with package evict and stores each chunk that it reads.
type s3fifoCache struct {
	size   int
	cached map[chunkID]bool
	policy *evict.S3FIFO[chunkID]
}

func newS3FIFOCache(size int, smallShare float64) *s3fifoCache {
	return &s3fifoCache{size, map[chunkID]bool{}, evict.NewS3FIFO[chunkID](smallShare)}
}

func (c *s3fifoCache) read(id chunkID) bool {
	if c.cached[id] {
		c.policy.Touch(id)
		return true
	}
	c.add(id)
	return false
}

func (c *s3fifoCache) add(id chunkID) {
	for len(c.cached) >= c.size {
		evicted, _ := c.policy.Evict(func(chunkID) bool { return true })
		delete(c.cached, evicted)
	}
	c.cached[id] = true
	c.policy.Insert(id, 1)
}
