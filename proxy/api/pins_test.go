package api

import (
	"slices"
	"sync"
	"testing"
	"time"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/services/caching"
)

// retainingCache records the extents that must not be evicted.
type retainingCache struct {
	*cachestore.Store
	mu      sync.Mutex
	extents map[chunk.Key][]bool
	limit   int64
}

func (c *retainingCache) RetainLimit() int64 { return c.limit }

func (c *retainingCache) Retain(extents map[chunk.Key][]bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.extents = extents
}

func (c *retainingCache) retained() map[chunk.Key][]bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.extents
}

func TestOwnedExtentsOfPinnedImageAreRetained(t *testing.T) {
	n := newNode(t, nil)
	cache := &retainingCache{Store: n.cache}
	n.runCaching(caching.Config{
		Registry: n.registry, Images: n.registry, Cache: cache, Interval: 20 * time.Millisecond,
		Owns: func(_ chunk.Object, extent int) bool { return extent != 1 },
	})
	id := n.newActiveImage(memberToken, "", backendtest.MakeData(300<<10)) // 3 extents
	n.newActiveImage(memberToken, "", []byte("other"))
	testkit.Must(t, n.registry.PinImage(t.Context(), id))
	testkit.WaitUntil(t, "the data of the pinned image is retained", func() bool { return len(cache.retained()) == 1 })
	for key, extents := range cache.retained() {
		if !slices.Equal(extents, []bool{true, false, true}) {
			t.Errorf("retained: %v", extents)
		}
		testkit.WaitUntil(t, "the retained object is the cached one", func() bool {
			return slices.ContainsFunc(n.cache.Objects(), func(o chunk.Object) bool { return o.Key == key && o.Size == 300<<10 })
		})
	}
	if _, err := n.registry.UnpinImage(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	testkit.WaitUntil(t, "nothing is retained", func() bool { return len(cache.retained()) == 0 })
}

func TestPinsAreKnownRightAfterStart(t *testing.T) {
	n := newNode(t, nil)
	testkit.Must(t, n.registry.PinImage(t.Context(), n.newActiveImage(memberToken, "", []byte("data"))))
	cache := &retainingCache{Store: n.cache}
	n.runCaching(caching.Config{Registry: n.registry, Images: n.registry, Cache: cache, Interval: 1000 * time.Hour}).WaitForPins(t.Context())
	if got := cache.retained(); len(got) != 1 {
		t.Errorf("retained: %v", got)
	}
}

// The cache has space for one second copy besides the owned extents.
func TestPinnedImagesKeepSecondCopies(t *testing.T) {
	n := newNode(t, nil)
	cache := &retainingCache{Store: n.cache, limit: 300 << 10}
	service := n.runCaching(caching.Config{
		Registry: n.registry, Images: n.registry, Cache: cache, Interval: 20 * time.Millisecond,
		Owns:      func(_ chunk.Object, extent int) bool { return extent == 3 },
		KeepsCopy: func(_ chunk.Object, extent int) bool { return extent > 0 },
	})
	id := n.newActiveImage(memberToken, "", backendtest.MakeData(512<<10)) // 4 extents
	testkit.Must(t, n.registry.PinImage(t.Context(), id))
	testkit.WaitUntil(t, "a second copy is needed", func() bool { return len(service.PinnedCopies()) == 1 })
	c := service.PinnedCopies()[0]
	if !slices.Equal(c.Extents, []int{1}) || !slices.Equal(cache.retained()[c.Object.Key], []bool{false, true, false, true}) {
		t.Errorf("second copies %v, retained %v", c.Extents, cache.retained())
	}
}

// No periodic service runs, so the queue does not bring the data back. Start carries out the removals.
func TestRemovalKeepsDataOfPinnedImageWithSameContent(t *testing.T) {
	for pinned := range 2 { // the cache knows the data under the id of only one image
		n := newNode(t, nil)
		service := n.newCaching(caching.Config{Registry: n.registry, Images: n.registry, Cache: n.cache})
		data := backendtest.MakeData(300 << 10)
		ids := []string{n.newActiveImage(memberToken, "", data), n.newActiveImage(memberToken, "", data)}
		n.request(memberToken, "GET", "/v2/images/"+ids[0]+"/file", "")
		n.waitUntilCached(ids[pinned])
		testkit.Must(t, n.registry.PinImage(t.Context(), ids[pinned]))
		for _, removed := range []int{1 - pinned, pinned} {
			if r := n.request(adminToken, "DELETE", "/v2/cache/"+ids[removed], ""); r.code != 204 {
				t.Fatal(r.code)
			}
			before := n.cacheState().has(ids[pinned])
			testkit.Must(t, service.Start(t.Context()))
			if after, want := n.cacheState().has(ids[pinned]), removed != pinned; before != want || after != want {
				t.Errorf("image %d is pinned, %d is removed: listed at once: %v, later: %v", pinned, removed, before, after)
			}
		}
	}
}
