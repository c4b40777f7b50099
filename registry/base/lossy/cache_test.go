package lossy

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"
)

func newTestCache(t *testing.T, maxBytes int64) *Cache[int, string] {
	c := New[int](maxBytes, 100, func(v string) int64 { return int64(len(v)) })
	t.Cleanup(c.Close)
	return c
}

func TestValuesAreVisibleAtOnce(t *testing.T) {
	c := newTestCache(t, 1<<20)
	for i := range 1000 {
		c.Set(i, "old")
		if v, ok := c.Get(i); !ok || v != "old" {
			t.Fatalf("value %d right after Set: %q, %v", i, v, ok)
		}
		c.Set(i, "new")
		if v, _ := c.Get(i); v != "new" {
			t.Fatalf("value %d after the second Set: %q", i, v)
		}
		c.Delete(i)
		if v, ok := c.Get(i); ok {
			t.Fatalf("value %d after Delete: %q", i, v)
		}
	}
}

func TestKeysWithTheSameHashDontMix(t *testing.T) {
	c := newTestCache(t, 1<<20)
	c.popular.Set(c.hash(2), entry[int, string]{1, "value of 1", 10}, 10)
	c.popular.Wait()
	if v, ok := c.Get(2); ok {
		t.Errorf("key 2 has %q", v)
	}
}

func TestMemoryIsBounded(t *testing.T) {
	const limit = 100_000
	c := newTestCache(t, limit)
	value := string(make([]byte, 1000))
	for i := range 1000 {
		c.Set(i, value)
	}
	total := 0
	for i := range 1000 {
		v, _ := c.Get(i)
		total += len(v)
	}
	if total == 0 || total > limit {
		t.Errorf("the cache holds %d bytes, the limit is %d", total, limit)
	}
}

// countReads gives ristretto the time to count the reads of a key. It counts in the background, and drops some reads.
func countReads(c *Cache[int, string], k int) {
	for range 4 {
		for range 64 {
			c.Get(k)
		}
		c.popular.Wait()
	}
}

func TestNewValuesAreFoundInCacheFullOfPopularOnes(t *testing.T) {
	const queue = 75 // values
	c := newTestCache(t, 100_000)
	value := string(make([]byte, 1000))
	for i := range 300 {
		c.Set(-1-i, value)
		countReads(c, -1-i)
	}
	for i := range 1000 {
		c.Set(i, value)
		for _, k := range []int{i, max(0, i-queue+1)} {
			if _, ok := c.Get(k); !ok {
				t.Fatalf("value %d is missing after value %d was added", k, i)
			}
		}
	}
}

// Each goroutine has its own keys, and the others move them from the queue to ristretto.
func TestOldValuesNeverReturn(t *testing.T) {
	c := newTestCache(t, 4000)
	var all sync.WaitGroup
	for g := range 4 {
		all.Go(func() {
			r, want := rand.New(rand.NewPCG(1, uint64(g))), map[int]string{}
			for i := range 3000 {
				k := g + 4*r.IntN(20)
				if r.IntN(4) == 0 {
					delete(want, k)
					c.Delete(k)
				} else {
					want[k] = fmt.Sprintf("%0*d", []int{50, 200, 5000}[r.IntN(3)], i)
					c.Set(k, want[k])
				}
				k = g + 4*r.IntN(20)
				if v, ok := c.Get(k); ok && v != want[k] {
					t.Errorf("Get returns an old value of key %d", k)
					return
				}
				if v, ok := maps.Collect(c.All())[k]; ok && v != want[k] {
					t.Errorf("All returns an old value of key %d", k)
					return
				}
			}
		})
	}
	all.Wait()
}

func TestClosedCacheIsEmpty(t *testing.T) {
	c := newTestCache(t, 1<<20)
	c.Set(1, "one")
	c.Close()
	c.Set(2, "two")
	c.Delete(1)
	for k := 1; k <= 2; k++ {
		if _, ok := c.Get(k); ok {
			t.Errorf("key %d is in a closed cache", k)
		}
	}
}
