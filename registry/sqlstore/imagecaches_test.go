package sqlstore

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/dbtest"
)

// testImageCaches needs a registry without other caches, because one removal affects all.
func testImageCaches(t *testing.T, r testRegistry) {
	t.Run("removals", func(t *testing.T) { testCacheRemoval(t, r) })
	t.Run("lists", func(t *testing.T) { testCacheLists(t, r) })
	t.Run("queue", func(t *testing.T) { testCacheQueue(t, r) })
	t.Run("queue after a removal", func(t *testing.T) { testCacheQueueAfterRemoval(t, r) })
	t.Run("queue of zones", func(t *testing.T) { testCacheQueueOfZones(t, r) })
	t.Run("pinned images", func(t *testing.T) { testPinnedImages(t, r) })
}

func reportNode(t *testing.T, r testRegistry, node string, removals int64, ttl time.Duration) {
	t.Helper()
	testkit.Must(t, r.ReportCachingNode(t.Context(), registry.CachingNode{ID: node, API: node + ":9292", Removals: removals, TTL: ttl}))
}

func testCacheRemoval(t *testing.T, r testRegistry) {
	m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
	begin, err := r.CacheRemovals(t.Context(), 0)
	testkit.Must(t, err)
	reportNode(t, r, "n1", begin.Last, time.Hour)
	testkit.Must(t, r.RemoveCachedImages(t.Context(), m.ID))
	next, err := r.CacheRemovals(t.Context(), begin.Last)
	if err != nil || next.All || next.Last != begin.Last+1 || !slices.Equal(next.Images, []string{m.ID}) {
		t.Errorf("%+v %v", next, err)
	}
	reportNode(t, r, "n1", next.Last, time.Hour)
	reportNode(t, r, "n2", next.Last, time.Hour)
	if _, err := r.PurgeCachingNodes(t.Context(), time.Hour); err != nil {
		t.Error(err)
	}
	if done, err := r.CacheRemovals(t.Context(), begin.Last); err != nil || !done.All {
		t.Errorf("a removal that all nodes have carried out is kept: %+v %v", done, err)
	}
	testkit.Must(t, r.RemoveCachedImages(t.Context(), ""))
	testkit.Must(t, r.RemoveCachedImages(t.Context(), m.ID))
	if late, err := r.CacheRemovals(t.Context(), begin.Last); err != nil || !late.All || late.Last != begin.Last+3 {
		t.Errorf("a node that was away gets %+v %v", late, err)
	}
	_, err = r.PurgeCachingNodes(t.Context(), 0)
	testkit.Must(t, err)
	if late, err := r.CacheRemovals(t.Context(), begin.Last+2); err != nil || !late.All || late.Last != begin.Last+3 {
		t.Errorf("a node that missed a purged removal gets %+v %v", late, err)
	}
	testkit.Must(t, r.RemoveCachedImages(t.Context(), m.ID))
	if late, err := r.CacheRemovals(t.Context(), begin.Last+2); err != nil || !late.All || late.Last != begin.Last+4 {
		t.Errorf("a node that missed a purged removal and then a new one gets %+v %v", late, err)
	}
	if n, err := r.StartCaching(t.Context(), "n1"); err != nil || n != next.Last {
		t.Errorf("after a restart, the last removal is %d, want %d: %v", n, next.Last, err)
	}
}

func testCacheLists(t *testing.T, r testRegistry) {
	const lister = "5f2e4a8c-0000-4000-8000-000000000001"
	at := time.UnixMicro(1700000000123456)
	shared := registry.CachedObject{Key: "k", Images: []string{"one", "two"}, Size: 5, Extents: []byte{0xff, 0, 0x80}, Count: 24, Hits: 3, LastRead: at.Add(time.Hour), CachedAt: at}
	empty := registry.CachedObject{Key: "l", Images: []string{"three"}, Extents: []byte{}, LastRead: at, CachedAt: at}
	check := func(names []string, want ...registry.CachedObject) {
		t.Helper()
		if got, err := r.LoadCacheList(t.Context(), lister, names); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %+v, %v; want %+v", names, got, err, want)
		}
	}
	testkit.Must(t, r.SaveCacheList(t.Context(), "another node", []registry.CachedObject{shared}))
	testkit.Must(t, r.SaveCacheList(t.Context(), lister, []registry.CachedObject{empty, shared, {Key: strings.Repeat("k", 256), Images: []string{"long"}}}))
	check(nil, shared, empty)
	check([]string{"k"}, shared)
	check([]string{"three"}, empty)
	shared.Images = []string{"two"}
	testkit.Must(t, r.SaveCacheList(t.Context(), lister, []registry.CachedObject{{Key: "l"}, shared}))
	check(nil, shared)

	reportNode(t, r, lister, 7, time.Hour)
	defer reportNode(t, r, lister, 7, 0)
	find := func() (registry.CachingNode, bool) {
		nodes, requested, err := r.CachingNodes(t.Context())
		testkit.Must(t, err)
		return nodes[slices.IndexFunc(nodes, func(n registry.CachingNode) bool { return n.ID == lister })], requested
	}
	for _, keep := range []time.Duration{time.Hour, -time.Second} {
		testkit.Must(t, r.RequestCacheLists(t.Context(), keep))
		if n, requested := find(); requested != (keep > 0) || n.Name != lister+":9292" || n.Removals != 7 || n.TTL <= 0 || n.TTL > time.Hour {
			t.Errorf("after a request for %v: %+v, %v", keep, n, requested)
		}
	}
	// The second report is like one of 6a90564, after a crash of the later version.
	for i, answers := range []bool{true, false} {
		testkit.Must(t, r.ReportCachingNode(t.Context(), registry.CachingNode{ID: lister, API: lister + ":9292", TTL: time.Duration(i+1) * time.Hour, AnswersCalls: answers}))
		if n, _ := find(); n.AnswersCalls != answers {
			t.Errorf("report %d: %+v", i, n)
		}
	}
	_, err := r.StartCaching(t.Context(), lister)
	testkit.Must(t, err)
	check(nil)
	if n, _ := find(); n.API != "" {
		t.Errorf("a restarted node seems to have a list: %+v", n)
	}
}

func testCacheQueue(t *testing.T, r testRegistry) {
	for _, id := range []string{"one", "two", "one"} {
		testkit.Must(t, r.QueueImage(t.Context(), id, 0))
		time.Sleep(time.Millisecond) // the database orders the images by microseconds
	}
	if ids, err := r.QueuedImages(t.Context()); err != nil || !slices.Equal(ids, []string{"one", "two"}) {
		t.Errorf("queued: %v %v", ids, err)
	}
	one, ok, err := r.ClaimCacheJob(t.Context(), "", time.Hour)
	if err != nil || !ok || one.ImageID != "one" {
		t.Fatalf("claimed %+v %v %v", one, ok, err)
	}
	if two, ok, err := r.ClaimCacheJob(t.Context(), "", time.Hour); err != nil || !ok || two.ImageID != "two" {
		t.Errorf("claimed %+v %v %v", two, ok, err)
	}
	one.Tries = 3
	if ok, err := r.PostponeJob(t.Context(), one, 0); err != nil || !ok {
		t.Error(ok, err)
	}
	if again, ok, err := r.ClaimCacheJob(t.Context(), "", time.Hour); err != nil || !ok || again != one {
		t.Errorf("claimed %+v %v %v, want %+v", again, ok, err, one)
	}
	if n, err := r.UnqueueImages(t.Context(), "one"); err != nil || n != 1 {
		t.Error(n, err)
	}
	testkit.Must(t, r.QueueImage(t.Context(), "one", time.Hour))
	if ok, err := r.FinishJob(t.Context(), one); err != nil || ok {
		t.Errorf("an earlier job ends the new one: %v %v", ok, err)
	}
	if n, err := r.UnqueueImages(t.Context(), ""); err != nil || n != 2 {
		t.Error(n, err)
	}
}

// A node that learns late about a removal would also remove what a queued image has brought since.
func testCacheQueueAfterRemoval(t *testing.T, r testRegistry) {
	begin, err := r.CacheRemovals(t.Context(), 0)
	testkit.Must(t, err)
	reportNode(t, r, "n1", begin.Last, time.Hour)
	reportNode(t, r, "n2", begin.Last, time.Hour)
	testkit.Must(t, r.RemoveCachedImages(t.Context(), "one"))
	testkit.Must(t, r.QueueImage(t.Context(), "one", 0))
	testkit.Must(t, r.QueueImage(t.Context(), "two", 0))
	claim := func(want string) {
		t.Helper()
		if j, ok, err := r.ClaimCacheJob(t.Context(), "", time.Hour); err != nil || ok != (want != "") || j.ImageID != want {
			t.Errorf("claimed %+v %v, want %q", j, err, want)
		}
	}
	claim("two")
	reportNode(t, r, "n1", begin.Last+1, time.Hour)
	claim("")
	reportNode(t, r, "n2", begin.Last+1, time.Hour)
	claim("one")

	testkit.Must(t, r.RemoveCachedImages(t.Context(), ""))
	testkit.Must(t, r.QueueImage(t.Context(), "three", 0))
	claim("")
	reportNode(t, r, "n2", 0, 0) // it stops, and removes all when it starts
	reportNode(t, r, "n1", begin.Last+2, time.Hour)
	claim("three")
	_, err = r.UnqueueImages(t.Context(), "")
	testkit.Must(t, err)
}

func testCacheQueueOfZones(t *testing.T, r testRegistry) {
	testkit.Must(t, r.QueueImage(t.Context(), "one", 0, "east", "west"))
	testkit.Must(t, r.QueueImage(t.Context(), "one", 0, "west"))
	if ids, err := r.QueuedImages(t.Context()); err != nil || !slices.Equal(ids, []string{"one"}) {
		t.Errorf("queued: %v %v", ids, err)
	}
	claim := func(zone, want string) registry.Job {
		t.Helper()
		j, ok, err := r.ClaimCacheJob(t.Context(), zone, time.Hour)
		if err != nil || ok != (want != "") || j.ImageID != want {
			t.Errorf("a node in zone %q claimed %+v %v", zone, j, err)
		}
		return j
	}
	claim("", "")
	claim("north", "")
	west := claim("west", "one")
	claim("west", "")
	if ok, err := r.PostponeJob(t.Context(), west, 0); err != nil || !ok {
		t.Error(ok, err)
	}
	if ok, err := r.FinishJob(t.Context(), claim("west", "one")); err != nil || !ok {
		t.Error(ok, err)
	}
	claim("east", "one")
	testkit.Must(t, r.QueueImage(t.Context(), "one", 0))
	claim("north", "one")
	if n, err := r.UnqueueImages(t.Context(), "one"); err != nil || n != 1 {
		t.Errorf("unqueued %d images, %v", n, err)
	}
	if ids, err := r.QueuedImages(t.Context()); err != nil || len(ids) > 0 {
		t.Errorf("queued: %v %v", ids, err)
	}
}

func testPinnedImages(t *testing.T, r testRegistry) {
	m, other := dbtest.CreateImage(t, r, dbtest.NewQueuedImage()), dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
	before, err := r.CacheRemovals(t.Context(), 0)
	testkit.Must(t, err)
	for _, id := range []string{m.ID, other.ID, m.ID} {
		testkit.Must(t, r.PinImage(t.Context(), id))
		time.Sleep(time.Millisecond) // the database orders the images by microseconds
	}
	if ids, err := r.PinnedImages(t.Context()); err != nil || !slices.Equal(ids, []string{m.ID, other.ID}) {
		t.Errorf("pinned: %v %v", ids, err)
	}
	if ids, err := r.QueuedImages(t.Context()); err != nil || !slices.Equal(ids, []string{m.ID, other.ID}) {
		t.Errorf("queued: %v %v", ids, err)
	}
	if after, err := r.CacheRemovals(t.Context(), before.Last); err != nil || after.Reports == before.Reports {
		t.Errorf("the nodes don't notice the pins: %+v %v", after, err)
	}
	for _, want := range []bool{true, false} {
		if found, err := r.UnpinImage(t.Context(), m.ID); err != nil || found != want {
			t.Errorf("unpinned: %v %v, want %v", found, err, want)
		}
	}
	deleteImage(t, r, other.ID)
	if ids, err := r.PinnedImages(t.Context()); err != nil || len(ids) > 0 {
		t.Errorf("pinned: %v %v", ids, err)
	}
	_, err = r.UnqueueImages(t.Context(), "")
	testkit.Must(t, err)
}
