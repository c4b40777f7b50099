package api

import (
	"context"
	"encoding/json"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/services/caching"
	"glimpse/registry"
	"glimpse/registry/periodic"
)

// cacheState is the response of GET /v2/cache.
type cacheState struct {
	Cached []struct {
		ID           string  `json:"image_id"`
		Size         int64   `json:"size"`
		Hits         int64   `json:"hits"`
		LastAccessed float64 `json:"last_accessed"`
		LastModified float64 `json:"last_modified"`
	} `json:"cached_images"`
	Queued []string `json:"queued_images"`
}

func (s cacheState) has(id string) bool {
	for _, m := range s.Cached {
		if m.ID == id {
			return true
		}
	}
	return false
}

// nodeCaches are the caches of all nodes, as seen by the running caching.Service.
type nodeCaches struct {
	registry.ImageCaches
	service atomic.Pointer[caching.Service]
}

func (c *nodeCaches) CachedImages(ctx context.Context, imageID string) ([]registry.CachedImage, error) {
	return c.service.Load().CachedImages(ctx, imageID)
}

func (c *nodeCaches) PruneCachedImages(ctx context.Context) (int, int64, error) {
	return c.service.Load().PruneCachedImages(ctx)
}

func (n *node) cacheState() (s cacheState) {
	n.t.Helper()
	r := n.get(adminToken, "/v2/cache")
	if r.code != 200 {
		n.t.Fatalf("%d %s", r.code, r.body)
	}
	testkit.Must(n.t, json.Unmarshal(r.body, &s))
	return s
}

// startCaching runs the background work of the cache API until the end of the test.
func (n *node) startCaching() { n.startCachingWith(n.registry) }

func (n *node) startCachingWith(r registry.ImageCaches) {
	n.runCaching(caching.Config{Registry: r, Images: n.registry, Cache: n.cache, Interval: 20 * time.Millisecond})
}

func (n *node) runCaching(c caching.Config) *caching.Service {
	s, stop := n.runCachingUntil(c)
	n.t.Cleanup(stop)
	return s
}

func (n *node) newCaching(c caching.Config) *caching.Service {
	c.Downloader = n.ops.Downloader
	c.Geometry, c.NodeID, c.API = smallGeometry, "n", func() string { return "n:9292" }
	s := caching.New(c)
	n.caches.service.Store(s)
	return s
}

// runCachingUntil is runCaching until stop is called.
func (n *node) runCachingUntil(c caching.Config) (s *caching.Service, stop func()) {
	s = n.newCaching(c)
	testkit.Must(n.t, s.Start(n.t.Context()))
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	run := s.Register(ctx, periodic.New(periodic.Config{}), true)
	go func() { defer close(done); run() }()
	return s, func() { cancel(); <-done }
}

func (n *node) waitUntilCached(id string) {
	n.t.Helper()
	testkit.WaitUntil(n.t, "the image is cached", func() bool { return n.cacheState().has(id) })
}

// delayedQueue hands out no job until mayClaim is closed.
type delayedQueue struct {
	registry.ImageCaches
	mayClaim chan struct{}
}

func (q delayedQueue) ClaimCacheJob(ctx context.Context, zone string, hold time.Duration) (registry.Job, bool, error) {
	select {
	case <-q.mayClaim:
		return q.ImageCaches.ClaimCacheJob(ctx, zone, hold)
	default:
		return registry.Job{}, false, nil
	}
}

func TestQueuedImageIsListedUntilRemoved(t *testing.T) {
	n := newNode(t, nil)
	mayClaim := make(chan struct{})
	n.startCachingWith(delayedQueue{n.registry, mayClaim})
	id := n.newActiveImage(memberToken, "", make([]byte, 300<<10))
	other := n.newActiveImage(memberToken, "", []byte("other"))
	empty := n.newActiveImage(memberToken, "", nil)
	for _, id := range []string{id, other, empty} {
		if r := n.request(adminToken, "PUT", "/v2/cache/"+id, ""); r.code != 202 {
			t.Fatalf("%d %s", r.code, r.body)
		}
	}
	if s := n.cacheState(); !slices.Contains(s.Queued, id) {
		t.Errorf("not queued: %+v", s)
	}
	close(mayClaim)
	for _, id := range []string{id, other, empty} {
		n.waitUntilCached(id)
	}
	testkit.WaitUntil(t, "the queue is empty", func() bool { return len(n.cacheState().Queued) == 0 })
	s := n.cacheState()
	for _, m := range s.Cached {
		if m.ID == id && (m.Size != 300<<10 || m.LastAccessed < 1e9 || m.LastModified < 1e9) {
			t.Errorf("%+v", m)
		}
	}
	if r := n.get(adminToken, "/v2/cache/nodes/"+id); r.code != 200 || string(r.body) != `["http://n:9292"]` {
		t.Errorf("%d %s", r.code, r.body)
	}
	if r := n.get(memberToken, "/v2/images/"+id+"/file?prefer=nowhere"); r.code != 200 {
		t.Errorf("an unknown store for a cached image: %d %s", r.code, r.body)
	}
	if r := n.request(adminToken, "DELETE", "/v2/cache/"+id, ""); r.code != 204 {
		t.Errorf("%d %s", r.code, r.body)
	}
	if s := n.cacheState(); s.has(id) || !s.has(other) {
		t.Errorf("after the removal: %+v", s)
	}
	if r := n.request(adminToken, "DELETE", "/v2/cached_images", ""); r.code != 200 || string(r.body) != `{"num_deleted":2}` {
		t.Errorf("%d %s", r.code, r.body)
	}
	testkit.WaitUntil(t, "the cache is empty", func() bool { return len(n.cache.Objects()) == 0 })
	time.Sleep(100 * time.Millisecond) // several reports
	if s := n.cacheState(); len(s.Cached) > 0 {
		t.Errorf("after the removal of all: %+v", s)
	}
}

// All nodes have carried out the earlier removals, so the registry has forgotten them. A new node must
// still copy its data from the others.
func TestNewNodeCopiesDataAfterEarlierRemovals(t *testing.T) {
	n := newNode(t, nil)
	_, stop := n.runCachingUntil(caching.Config{
		Registry: n.registry, Images: n.registry, Cache: n.cache, Interval: 20 * time.Millisecond,
	})
	testkit.Must(t, n.registry.RemoveCachedImages(t.Context(), "an earlier image"))
	testkit.WaitUntil(t, "the removal is forgotten", func() bool {
		purged, err := n.registry.PurgeCachingNodes(t.Context(), time.Hour)
		testkit.Must(t, err)
		return purged > 0
	})
	stop()
	s := caching.New(caching.Config{Registry: n.registry, Images: n.registry, Cache: n.cache, NodeID: "new"})
	testkit.Must(t, s.Start(t.Context()))
	if s.WasRemoved(chunk.Object{Key: "k", Ref: "image/1"}) {
		t.Error("the new node refuses to copy an image that nobody has removed")
	}
}

func TestReadsOfCachedImagesAreCountedAcrossRestarts(t *testing.T) {
	n := newNode(t, nil)
	id := n.newActiveImage(memberToken, "", backendtest.MakeData(300<<10))
	c := caching.Config{Registry: n.registry, Images: n.registry, Cache: n.cache, Interval: 20 * time.Millisecond, StatisticsFile: filepath.Join(t.TempDir(), "statistics")}
	var first cacheState
	for i := range int64(3) {
		s, stop := n.runCachingUntil(c)
		if i == 0 {
			testkit.Must(t, n.registry.QueueImage(t.Context(), id, 0))
		}
		n.waitUntilCached(id)
		now := n.cacheState()
		if i == 0 {
			first = now
		}
		if m := now.Cached[0]; m.Hits != 2*i || m.LastModified != first.Cached[0].LastModified || i > 0 && m.LastAccessed < first.Cached[0].LastAccessed {
			t.Errorf("after %d restarts: %+v, first %+v", i, m, first.Cached[0])
		}
		for _, o := range n.cache.Objects() {
			s.CountRead(o.Key)
			s.CountRead(o.Key)
		}
		stop()
	}
}

func TestCacheRequestsAnswerLikeGlance(t *testing.T) {
	n := newNode(t, nil)
	active, queued := n.newActiveImage(memberToken, "", []byte("x")), n.newImage(memberToken, "")
	for _, o := range n.cache.Objects() {
		n.cache.Drop(o.Key)
	}
	const unknown = "5f2e4a8c-0000-4000-8000-000000000001"
	for _, c := range []struct {
		method, path string
		admin        int
		member       int
		body         string
	}{
		{"PUT", "/v2/cache/" + active, 202, 403, ""},
		{"PUT", "/v2/cache/" + queued, 400, 403, ""},
		{"PUT", "/v2/cache/" + unknown, 404, 404, ""},
		{"PUT", "/v2/cache/nope", 404, 404, ""},
		{"GET", "/v2/cache", 200, 403, `{"cached_images":[],"queued_images":["` + active + `"]}`},
		{"DELETE", "/v2/cache/" + active, 204, 403, ""},
		{"DELETE", "/v2/cache/" + unknown, 404, 404, ""},
		{"GET", "/v2/cache/nodes/" + active, 200, 403, "[]"},
		{"GET", "/v2/cache/nodes/" + unknown, 404, 403, ""},
		{"POST", "/v2/cache/clean", 200, 403, "null"},
		{"POST", "/v2/cache/prune", 200, 403, `{"total_bytes_pruned":0,"total_files_pruned":0}`},
		{"POST", "/v2/cache", 405, 405, ""},
		{"GET", "/v2/cache/" + active, 405, 405, ""},
		{"PUT", "/v2/queued_images/" + active, 200, 403, "null"},
		{"GET", "/v2/queued_images", 200, 403, `{"queued_images":["` + active + `"]}`},
		{"DELETE", "/v2/queued_images/" + active, 200, 403, "null"},
		{"PUT", "/v2/queued_images/" + active, 200, 403, "null"},
		{"DELETE", "/v2/queued_images", 200, 403, `{"num_deleted":1}`},
		{"PUT", "/v2/queued_images/nope", 200, 403, "null"},
		{"GET", "/v2/cached_images", 200, 403, `{"cached_images":[]}`},
		{"DELETE", "/v2/cached_images/" + active, 200, 403, "null"},
		{"DELETE", "/v2/cached_images", 200, 403, `{"num_deleted":0}`},
		{"DELETE", "/v2/cache", 204, 403, ""},
	} {
		if r := n.request(memberToken, c.method, c.path, ""); r.code != c.member {
			t.Errorf("%s %s by a member: %d %s", c.method, c.path, r.code, r.body)
		}
		if r := n.request(adminToken, c.method, c.path, ""); r.code != c.admin || c.body != "" && string(r.body) != c.body {
			t.Errorf("%s %s: %d %s", c.method, c.path, r.code, r.body)
		}
	}
	for target, want := range map[string]int{"cache": 204, "Queue": 204, "both": 400} {
		if r := n.request(adminToken, "DELETE", "/v2/cache", "", "X-Image-Cache-Clear-Target", target); r.code != want {
			t.Errorf("target %s: %d %s", target, r.code, r.body)
		}
	}
}

// removingRegistry calls remove after a node has claimed a queued image.
type removingRegistry struct {
	registry.ImageCaches
	remove      func()
	laterClaims *atomic.Int64 // since the last claim that has found a job
}

func (r removingRegistry) ClaimCacheJob(ctx context.Context, zone string, hold time.Duration) (registry.Job, bool, error) {
	j, ok, err := r.ImageCaches.ClaimCacheJob(ctx, zone, hold)
	if r.laterClaims.Add(1); ok {
		r.laterClaims.Store(0)
		r.remove()
	}
	return j, ok, err
}

// A queued image may be removed while a node reads it, or just before. Its data must not come
// back.
func TestRemovalStopsReadOfQueuedImage(t *testing.T) {
	for _, during := range []bool{false, true} {
		n := newNode(t, nil)
		data := backendtest.MakeData(300 << 10)
		n.store.Replace("direct", data)
		id := n.newImage(memberToken, "")
		testkit.Must(t, n.setLocation(id, "mem://m/direct", int64(len(data))))
		release := n.origin.block()
		removed := make(chan struct{})
		remove := func() {
			if r := n.request(adminToken, "DELETE", "/v2/cache/"+id, ""); r.code != 204 {
				t.Errorf("%d %s", r.code, r.body)
			}
			close(removed)
		}
		var laterClaims atomic.Int64
		n.startCachingWith(removingRegistry{n.registry, func() {
			if during {
				time.AfterFunc(100*time.Millisecond, remove)
			} else {
				remove()
				time.Sleep(100 * time.Millisecond) // the node carries out the removal
			}
		}, &laterClaims})
		testkit.Must(t, n.registry.QueueImage(t.Context(), id, 0))
		<-removed
		release()
		// The node looks for a second job before it begins the first one.
		testkit.WaitUntil(t, "the job has ended", func() bool { return laterClaims.Load() >= 2 })
		time.Sleep(300 * time.Millisecond) // several reports
		if s := n.cacheState(); s.has(id) || len(s.Queued) > 0 {
			t.Errorf("removed during the read: %v; %+v", during, s)
		}
		testkit.WaitUntil(t, "the cache is empty", func() bool { return len(n.cache.Objects()) == 0 })
	}
}

func TestQueueReadsSmallImagesAtOnceAndLeavesTheRest(t *testing.T) {
	const atOnce = 16
	n := newNode(t, nil)
	for i := range atOnce + 2 {
		id := n.newImage(memberToken, "")
		n.store.Replace(id, backendtest.MakeData(1000+i))
		testkit.Must(t, n.setLocation(id, "mem://m/"+id, int64(1000+i)))
		testkit.Must(t, n.registry.QueueImage(t.Context(), id, 0))
	}
	release := n.origin.block()
	_, stop := n.runCachingUntil(caching.Config{
		Registry: n.registry, Images: n.registry, Cache: n.cache, Interval: 20 * time.Millisecond,
	})
	testkit.WaitUntil(t, "the reads have begun", func() bool { return n.origin.blockedReads.Load() >= atOnce })
	if _, ok, err := n.registry.ClaimCacheJob(t.Context(), "", 0); !ok {
		t.Errorf("no job is left for another node: %v", err)
	}
	stop()
	var jobs []registry.Job
	for i := range atOnce + 2 {
		j, ok, err := n.registry.ClaimCacheJob(t.Context(), "", time.Hour)
		if !ok {
			t.Fatalf("the stopped node has returned only %d jobs: %v", i, err)
		}
		jobs = append(jobs, j)
	}
	for _, j := range jobs {
		_, err := n.registry.PostponeJob(t.Context(), j, 0)
		testkit.Must(t, err)
	}
	release()
	n.startCaching()
	testkit.WaitUntil(t, "the queue is empty", func() bool { return len(n.cacheState().Queued) == 0 })
	if cached := n.cacheState().Cached; len(cached) != atOnce+2 {
		t.Errorf("%d images are cached", len(cached))
	}
}

// An image that can't be read leaves the queue after some attempts.
func TestUnreadableImageLeavesQueue(t *testing.T) {
	n := newNode(t, nil)
	n.startCaching()
	id := n.newImage(memberToken, "")
	testkit.Must(t, n.setLocation(id, "mem://m/missing", 5))
	testkit.Must(t, n.registry.QueueImage(t.Context(), id, 0))
	testkit.WaitUntil(t, "the queue is empty", func() bool { return len(n.cacheState().Queued) == 0 })
	if n.cacheState().has(id) {
		t.Error("an unreadable image is cached")
	}
}
