package caching

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/base/pause"
)

func report(t *testing.T, nodes ...*Service) {
	t.Helper()
	for _, s := range nodes {
		s.reports.last = time.Time{}
		_, err := s.report(t.Context())
		testkit.Must(t, err)
	}
}

func (c *testCluster) savedObjects(node string) int {
	c.t.Helper()
	list, err := c.registry.LoadCacheList(c.t.Context(), node, nil)
	testkit.Must(c.t, err)
	return len(list)
}

func TestNodesWithoutClusterListEachOther(t *testing.T) {
	c := newTestCluster(t)
	n1, cache1 := c.add("1")
	n2, cache2 := c.add("2")
	n1.cfg.Peers, n2.cfg.Peers = nil, nil
	id := c.newImage()
	object := chunk.Object{Key: "k", Size: 35, Ref: id + "/1"}
	cache1.objects[object], cache2.objects[object] = []int{0, 1}, []int{2, 3}
	report(t, n1)
	if n := c.savedObjects("1"); n != 0 {
		t.Errorf("a single node has saved %d objects", n)
	}
	report(t, n2, n1)
	for _, s := range []*Service{n1, n2} {
		if ids := cachedIDs(t, s); !slices.Equal(ids, []string{id}) {
			t.Errorf("node %s lists %v", s.cfg.NodeID, ids)
		}
	}
	testkit.Must(t, c.registry.RemoveCachedImages(t.Context(), id))
	_, err := n1.applyRemovals(t.Context())
	testkit.Must(t, err)
	cache1.objects[object] = []int{0, 1}
	if ids := cachedIDs(t, n1); len(ids) > 0 {
		t.Errorf("a part that node 2 must remove counts: %v", ids)
	}
	n2.close(t.Context())
	report(t, n1)
	if n := c.savedObjects("1"); n != 0 {
		t.Errorf("%d objects stay in the registry without a reader", n)
	}
}

func TestLargeClusterSharesListsWithNewStranger(t *testing.T) {
	c := newTestCluster(t)
	lucky, _ := c.add("1")
	other, cache := c.add("2")
	cache.objects[chunk.Object{Key: "k", Size: 5, Ref: c.newImage() + "/1"}] = []int{0}
	report(t, lucky, other)
	other.isTurn = func(int) bool { return false }
	stranger, _ := c.add("3")
	stranger.cfg.Peers = nil
	report(t, stranger, other)
	if n := c.savedObjects("2"); n != 0 {
		t.Errorf("a node has read the list of nodes without its turn, and saved %d objects", n)
	}
	report(t, lucky, other)
	if n := c.savedObjects("2"); n != 1 {
		t.Errorf("the stranger finds %d objects", n)
	}
}

func TestCommandWithoutNodeGetsCurrentList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		s, cache := c.add("1")
		report(t, s)
		stop := pause.Every(t.Context(), defaultInterval, func(ctx context.Context) { _, _ = s.report(ctx) })
		list := func(want int, within time.Duration) {
			t.Helper()
			begin := time.Now()
			if all, err := FromRegistry(c.registry).CachedImages(t.Context(), ""); err != nil || len(all) != want || time.Since(begin) > within {
				t.Errorf("after %v: %+v, %v; want %d images", time.Since(begin), all, err, want)
			}
		}
		for i, key := range []chunk.Key{"k", "l"} {
			time.Sleep(time.Second)
			cache.objects[chunk.Object{Key: key, Size: 5, Ref: c.newImage() + "/1"}] = []int{0}
			list(i+1, defaultInterval)
		}
		time.Sleep(requestTime + 2*reportInterval)
		if n := c.savedObjects("1"); n != 0 {
			t.Errorf("%d objects stay in the registry without a reader", n)
		}
		list(2, 2*defaultInterval)
		stop()
		list(2, answerTimeout+time.Second)
		time.Sleep(reportTTL)
		list(0, 0)
	})
}

func TestImageLeavesQueueWhenNodesWithoutClusterListIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		n1, cache := c.add("1")
		n2, _ := c.add("2")
		n1.cfg.Peers, n2.cfg.Peers = nil, nil
		report(t, n1, n2, n1)
		id := c.newImage()
		cache.objects[chunk.Object{Key: "k", Size: 5, Ref: id + "/1"}] = []int{0}
		for _, s := range []*Service{n1, n2} {
			defer pause.Every(t.Context(), defaultInterval, func(ctx context.Context) { _, _ = s.report(ctx) })()
		}
		time.Sleep(time.Second)
		testkit.Must(t, n1.waitUntilListed(t.Context(), registry.Job{ImageID: id}))
		if ids := cachedIDs(t, n2); len(ids) != 1 {
			t.Error("the image is neither queued nor cached for the other node")
		}
	})
}

// lostAnswers is a database that saves lists, and then returns an error.
type lostAnswers struct{ registry.ImageCaches }

func (r lostAnswers) SaveCacheList(ctx context.Context, node string, changed []registry.CachedObject) error {
	return errors.Join(r.ImageCaches.SaveCacheList(ctx, node, changed), errors.New("no answer"))
}

func TestSavedListIsCorrectAfterOutage(t *testing.T) {
	c := newTestCluster(t)
	s, cache := c.add("1")
	testkit.Must(t, c.registry.RequestCacheLists(t.Context(), time.Hour))
	cache.objects[chunk.Object{Key: "k", Size: 5, Ref: "image/1"}] = []int{0}
	s.cfg.Registry = lostAnswers{c.registry}
	if _, err := s.report(t.Context()); err == nil || c.savedObjects("1") != 1 {
		t.Fatal("the list was not saved with an error:", err)
	}
	s.cfg.Registry = c.registry
	cache.Drop("k")
	report(t, s)
	if n := c.savedObjects("1"); n != 0 {
		t.Errorf("%d evicted objects stay in the list", n)
	}
}
