package caching

import (
	"fmt"
	"hash/crc32"
	"testing"

	"glimpse/cachestore/chunk"
)

// CompleteExtents has the geometry of testCluster.add.
func (c *fakeCache) CompleteExtents(o chunk.Object) (complete []bool) {
	for i, last := 0, int(o.Size+9)/10-1; i <= last; i += 2 {
		complete = append(complete, c.IsResident(o, i) && c.IsResident(o, min(i+1, last)))
	}
	return complete
}

func (c *fakeCache) Changes() int64 { return int64(crc32.ChecksumIEEE(fmt.Append(nil, c.objects))) }

// watchedCache counts the lists of its objects.
type watchedCache struct {
	*fakeCache
	lists int
}

func (c *watchedCache) Objects() []chunk.Object {
	c.lists++
	return c.fakeCache.Objects()
}

func TestIdleNodeDoesNotLookAtItsCache(t *testing.T) {
	c := newTestCluster(t)
	s, objects := c.add("1")
	cache := &watchedCache{fakeCache: objects}
	s.cfg.Cache = cache
	for i, step := range []struct {
		name   string
		change func()
	}{
		{"the start", func() {}},
		{"a new object", func() { cache.objects[chunk.Object{Key: "k", Size: 5, Ref: c.newImage() + "/1"}] = []int{0} }},
		{"a read", func() { s.CountRead("k") }},
		{"an eviction", func() { cache.Drop("k") }},
	} {
		step.change()
		report(t, s, s, s)
		if cache.lists != i+1 {
			t.Fatalf("after %s, the node has listed its objects %d times, want %d", step.name, cache.lists, i+1)
		}
	}
}
