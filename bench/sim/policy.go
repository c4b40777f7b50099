package sim

import (
	"github.com/hashicorp/golang-lru/v2/simplelru"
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
