package sim

import (
	"github.com/hashicorp/golang-lru/v2/simplelru"

	"glimpse/cachestore/evict"
)

// chunkID names a chunk of an image.
type chunkID uint64

func newChunkID(image, index int) chunkID { return chunkID(image)<<32 | chunkID(index) }

// realChunkSize is the size of the chunks of a node.
const realChunkSize = 4 << 20

// cache simulates a cache for a fixed number of chunks. It has no data.
type cache interface {
	// read reads a chunk, and reports whether it was in the cache.
	read(id chunkID) bool
}

// Policy is an eviction policy.
type Policy struct {
	Name string
	// newCache returns an empty cache for size chunks. trace contains all reads that follow.
	newCache func(size int, trace Trace) cache
	// Bound is set if no real cache can use the policy, because it knows the future.
	Bound bool
}

// Policies lists the policies that Compare compares. "Glimpse" is the way in which a node uses S3-FIFO
// for its two tiers, and "perfect" knows the future.
var Policies = []Policy{
	{Name: "LRU", newCache: func(size int, _ Trace) cache { return newLRUCache(size) }},
	{Name: "SIEVE", newCache: func(size int, _ Trace) cache { return newSieve(size) }},
	{Name: "S3-FIFO", newCache: func(size int, _ Trace) cache { return newS3FIFOCache(size, evict.DefaultSmallShare) }},
	{Name: "Glimpse", newCache: func(size int, _ Trace) cache { return newTwoTiers(size) }},
	{Name: "perfect", newCache: func(size int, t Trace) cache { return newPerfectCache(size, t) }, Bound: true},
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
