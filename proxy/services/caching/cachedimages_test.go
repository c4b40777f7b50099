package caching

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/periodic"
	"glimpse/registry/sqlstore/sqltest"
)

// fakeCache has the listed chunks of objects.
type fakeCache struct {
	Cache
	objects map[chunk.Object][]int
}

func (c *fakeCache) Objects() (all []chunk.Object) {
	for o := range c.objects {
		all = append(all, o)
	}
	return all
}

func (c *fakeCache) IsResident(o chunk.Object, index int) bool {
	return slices.Contains(c.objects[o], index)
}

func (c *fakeCache) Drop(key chunk.Key) {
	for o := range c.objects {
		if o.Key == key {
			delete(c.objects, o)
		}
	}
}

// peers connect the nodes of a test.
type peers struct {
	nodes map[string]func(context.Context, []byte) ([]byte, error)
	self  string
}

func (p peers) Others() (ids []string) {
	for id := range p.nodes {
		if id != p.self {
			ids = append(ids, id)
		}
	}
	return ids
}

func (p peers) Report(ctx context.Context, node string, question []byte) ([]byte, error) {
	return p.nodes[node](ctx, question)
}

type testCluster struct {
	t        *testing.T
	registry registry.ImageCaches
	images   registry.Images
	nodes    map[string]func(context.Context, []byte) ([]byte, error)
}

func newTestCluster(t *testing.T) *testCluster {
	db := sqltest.New(t, time.Minute)
	return &testCluster{t, db, db, map[string]func(context.Context, []byte) ([]byte, error){}}
}

func (c *testCluster) add(id string) (*Service, *fakeCache) {
	c.t.Helper()
	cache := &fakeCache{objects: map[chunk.Object][]int{}}
	s := New(Config{
		Registry: c.registry, Images: c.images,
		Cache: cache, Geometry: chunk.Geometry{ChunkSize: 10, ChunksPerExtent: 2}, NodeID: id, NodeName: "name of " + id,
		Peers: peers{c.nodes, id}, API: func() string { return id + ":9292" },
	})
	testkit.Must(c.t, s.Start(c.t.Context()))
	c.nodes[id] = s.Answer
	return s, cache
}

func (c *testCluster) newImage() string {
	c.t.Helper()
	m, err := c.images.Create(c.t.Context(), image.Image{ID: uuid.New().String(), Status: image.Queued, Visibility: image.Private})
	testkit.Must(c.t, err)
	return m.ID
}

func cachedIDs(t *testing.T, s *Service) (ids []string) {
	t.Helper()
	all, err := s.CachedImages(t.Context(), "")
	testkit.Must(t, err)
	for _, m := range all {
		ids = append(ids, m.ID)
	}
	slices.Sort(ids)
	return ids
}

func TestNodesHaveImageTogether(t *testing.T) {
	c := newTestCluster(t)
	n1, cache1 := c.add("1")
	n2, cache2 := c.add("2")
	id, part := c.newImage(), c.newImage()
	whole, incomplete := chunk.Object{Key: "k", Size: 55, Ref: id + "/1"}, chunk.Object{Key: "l", Size: 55, Ref: part + "/1"}
	cache1.objects[whole] = []int{0, 1, 2, 4, 5}
	cache1.objects[incomplete] = []int{0, 1, 2, 4, 5}
	if ids := cachedIDs(t, n2); len(ids) > 0 {
		t.Errorf("incomplete images are cached: %v", ids)
	}
	cache2.objects[whole] = []int{2, 3}
	for _, s := range []*Service{n1, n2} {
		s.CountRead("k")
		s.CountRead("k")
		all, err := s.CachedImages(t.Context(), id)
		testkit.Must(t, err)
		if len(all) != 1 || all[0].ID != id || all[0].Size != 55 || !slices.Equal(all[0].Names, []string{"name of 1", "name of 2"}) || !slices.Equal(all[0].Nodes, []string{"1:9292", "2:9292"}) {
			t.Fatalf("%+v", all)
		}
	}
	if all, err := n1.CachedImages(t.Context(), ""); err != nil || len(all) != 1 || all[0].Hits != 4 || time.Since(all[0].LastRead) > time.Minute || all[0].LastRead.Before(all[0].CachedAt) {
		t.Errorf("%+v, %v", all, err)
	}
	c.nodes["2"] = func(context.Context, []byte) ([]byte, error) { return nil, errors.New("it has stopped") }
	if ids := cachedIDs(t, n1); len(ids) > 0 {
		t.Errorf("a part was on a node that has stopped: %v", ids)
	}
}

func TestRemovedImagesAreMissingAtOnce(t *testing.T) {
	c := newTestCluster(t)
	n1, _ := c.add("1")
	n2, cache := c.add("2")
	id, other := c.newImage(), c.newImage()
	object := chunk.Object{Key: "k", Size: 5, Ref: id + "/1"}
	cache.objects[object], cache.objects[chunk.Object{Key: "l", Size: 5, Ref: other + "/1"}] = []int{0}, []int{0}
	testkit.Must(t, c.registry.RemoveCachedImages(t.Context(), id))
	for _, s := range []*Service{n1, n2} {
		if ids := cachedIDs(t, s); !slices.Equal(ids, []string{other}) {
			t.Errorf("after the removal of %s: %v", id, ids)
		}
	}
	_, err := n2.applyRemovals(t.Context())
	testkit.Must(t, err)
	cache.objects[object] = []int{0} // a client has read it again
	if ids := cachedIDs(t, n1); len(ids) != 2 {
		t.Errorf("after node 2 has carried out the removal: %v", ids)
	}
	testkit.Must(t, c.registry.RemoveCachedImages(t.Context(), ""))
	if ids := cachedIDs(t, n1); len(ids) > 0 {
		t.Errorf("after the removal of all images: %v", ids)
	}
}

func TestDataOfDeletedImagesIsRemoved(t *testing.T) {
	c := newTestCluster(t)
	n1, _ := c.add("1")
	n2, cache := c.add("2")
	id := c.newImage()
	cache.objects[chunk.Object{Key: "k", Size: 5, Ref: id + "/1"}] = []int{0}
	cache.objects[chunk.Object{Key: "l", Size: 7, Ref: "gone/1"}] = []int{0}
	if n, err := n1.CountUnused(t.Context(), time.Hour); err != nil || n != 1 {
		t.Errorf("%d unused images, %v", n, err)
	}
	for _, want := range []int{1, 0} {
		if n, size, err := n1.PruneCachedImages(t.Context()); err != nil || n != want || size != int64(7*want) {
			t.Errorf("pruned %d objects with %d bytes, %v", n, size, err)
		}
	}
	_, err := n2.applyRemovals(t.Context())
	testkit.Must(t, err)
	if len(cache.objects) != 1 {
		t.Errorf("cached: %v", cache.objects)
	}
	_, err = c.images.Update(t.Context(), id, func(m *image.Image) error { m.Status = image.Deleted; return nil })
	testkit.Must(t, err)
	n2.reports.lastPurge = time.Time{}
	if r, err := n2.report(t.Context()); err != nil || r.Done != 1 || len(cache.objects) > 0 {
		t.Errorf("%+v, %v; cached: %v", r, err, cache.objects)
	}
}

// An empty image has no chunks, so the cache can't forget it.
func TestEmptyDeletedImageIsForgotten(t *testing.T) {
	s, _ := newTestCluster(t).add("1")
	s.rememberQueued(chunk.Object{Key: "empty:gone", Ref: "gone/0"})
	if n, err := s.CountUnused(t.Context(), 0); err != nil || n != 1 {
		t.Errorf("%d unused images before, %v", n, err)
	}
	s.reports.lastPurge = time.Time{}
	_, err := s.report(t.Context())
	testkit.Must(t, err)
	if n, err := s.CountUnused(t.Context(), 0); err != nil || n != 0 {
		t.Errorf("%d unused images, %v", n, err)
	}
}

func TestQueuedImageIsListedAfterManyOthers(t *testing.T) {
	c := newTestCluster(t)
	s, _ := c.add("1")
	for i := range maxQueuedObjects {
		s.rememberQueued(chunk.Object{Key: chunk.Key(fmt.Sprint("empty:", i)), Ref: fmt.Sprint(i, "/0")})
	}
	id := c.newImage()
	s.rememberQueued(chunk.Object{Key: chunk.Key("empty:" + id), Ref: id + "/0"})
	if list, err := s.Caches.CachedImages(t.Context(), id); err != nil || len(list) != 1 {
		t.Errorf("the newest image is listed as %v, %v", list, err)
	}
	if n := len(s.objects()); n != maxQueuedObjects {
		t.Errorf("the node remembers %d objects", n)
	}
}

// A transaction for each image takes long with a Galera cluster.
func TestPruningTakesOneTransaction(t *testing.T) {
	c := newTestCluster(t)
	db := &transactions{ImageCaches: c.registry}
	c.registry = db
	s, cache := c.add("1")
	for _, name := range []string{"k", "l", "m"} {
		cache.objects[chunk.Object{Key: chunk.Key(name), Size: 5, Ref: name + "/1"}] = []int{0}
	}
	for _, want := range []int{3, 0} {
		if n, _, err := s.PruneCachedImages(t.Context()); err != nil || n != want || db.removals != 1 {
			t.Errorf("pruned %d objects in %d transactions, %v", n, db.removals, err)
		}
	}
}

func TestPruningRemovesMoreImagesThanOneTransactionTakes(t *testing.T) {
	c := newTestCluster(t)
	db := &transactions{ImageCaches: c.registry}
	c.registry = db
	s, cache := c.add("1")
	const count = removalBatch + 1
	for i := range count {
		cache.objects[chunk.Object{Key: chunk.Key(fmt.Sprint(i)), Size: 5, Ref: fmt.Sprint("gone", i, "/1")}] = []int{0}
	}
	if n, size, err := s.PruneCachedImages(t.Context()); err != nil || n != count || size != 5*count || db.removals != 2 {
		t.Errorf("pruned %d objects with %d bytes in %d transactions, %v", n, size, db.removals, err)
	}
	_, err := s.applyRemovals(t.Context())
	testkit.Must(t, err)
	if len(cache.objects) > 0 {
		t.Errorf("%d objects remain", len(cache.objects))
	}
}

func TestNodeIsKnownBeforeItsFirstPeriodicReport(t *testing.T) {
	c := newTestCluster(t)
	s, _ := c.add("1")
	s.Register(t.Context(), periodic.New(periodic.Config{}), false)
	if nodes, _, err := c.registry.CachingNodes(t.Context()); err != nil || len(nodes) != 1 {
		t.Errorf("nodes: %v, %v", nodes, err)
	}
}

// transactions counts the transactions with removals.
type transactions struct {
	registry.ImageCaches
	removals int
}

func (r *transactions) RemoveCachedImages(ctx context.Context, imageIDs ...string) error {
	r.removals++
	return r.ImageCaches.RemoveCachedImages(ctx, imageIDs...)
}

// outage is a database that sometimes refuses the reports.
type outage struct {
	registry.ImageCaches
	refuse   bool
	removals int64 // in the last report
}

func (r *outage) ReportCachingNode(_ context.Context, n registry.CachingNode) error {
	if r.refuse {
		return errors.New("the database does not answer")
	}
	r.removals = n.Removals
	return nil
}

// Queued images wait until all nodes have reported the removals.
func TestRemovalIsReportedAfterOutage(t *testing.T) {
	c := newTestCluster(t)
	db := &outage{ImageCaches: c.registry}
	c.registry = db
	s, _ := c.add("1")
	run := func() error { _, err := s.report(t.Context()); return err }
	testkit.Must(t, run())
	testkit.Must(t, c.registry.RemoveCachedImages(t.Context(), "image"))
	db.refuse = true
	if run() == nil {
		t.Error("a lost report is no error")
	}
	db.refuse = false
	testkit.Must(t, run())
	if db.removals != s.removals.Load() || db.removals == 0 {
		t.Errorf("the last report has the removal %d, not %d", db.removals, s.removals.Load())
	}
}

func TestNodeReportsWhileDiskIsFull(t *testing.T) {
	c := newTestCluster(t)
	db := &outage{ImageCaches: c.registry, removals: -1}
	c.registry = db
	s, _ := c.add("1")
	s.cfg.StatisticsFile = filepath.Join(t.TempDir(), "missing", "file")
	if _, err := s.reportAndSave(t.Context()); err == nil || db.removals != 0 {
		t.Errorf("%v, reported: %v", err, db.removals == 0)
	}
}

// One answer has less than 64 KiB.
func TestLongListsArriveInPages(t *testing.T) {
	c := newTestCluster(t)
	n1, _ := c.add("1")
	_, cache := c.add("2")
	for i := range 1000 {
		cache.objects[chunk.Object{Key: chunk.Key(fmt.Sprint("key ", i)), Size: int64(10 + i), Ref: fmt.Sprintf("%d/1", i)}] = []int{0, 1}
	}
	cache.objects[chunk.Object{Key: "an object that is too large", Size: 1 << 23, Ref: "large/1"}] = []int{0, 1}
	answers := 0
	answer := c.nodes["2"]
	c.nodes["2"] = func(ctx context.Context, question []byte) ([]byte, error) {
		answers++
		b, err := answer(ctx, question)
		if len(b) > 64<<10 {
			t.Errorf("an answer has %d bytes", len(b))
		}
		return b, err
	}
	if a, err := n1.ask(t.Context(), "2", question{}); err != nil || len(a.Objects) != 1000 || answers < 5 {
		t.Errorf("%d objects in %d answers, %v", len(a.Objects), answers, err)
	}
}

func TestRemovalBetweenPagesHidesImage(t *testing.T) {
	c := newTestCluster(t)
	n1, _ := c.add("1")
	n2, cache := c.add("2")
	id := c.newImage()
	cache.objects[chunk.Object{Key: "a", Size: 5, Ref: id + "/1"}] = []int{0}
	for i := range 300 {
		cache.objects[chunk.Object{Key: chunk.Key(fmt.Sprint("key ", i)), Size: 5, Ref: fmt.Sprintf("%d/1", i)}] = []int{0}
	}
	answers, answer := 0, c.nodes["2"]
	c.nodes["2"] = func(ctx context.Context, question []byte) ([]byte, error) {
		if answers++; answers == 2 {
			testkit.Must(t, c.registry.RemoveCachedImages(ctx, id))
			_, err := n2.applyRemovals(ctx)
			testkit.Must(t, err)
		}
		return answer(ctx, question)
	}
	if ids := cachedIDs(t, n1); len(ids) > 0 || answers != 2 {
		t.Errorf("%v after the removal, %d answers", ids, answers)
	}
}

func TestAnswersOfOtherVersionsAreIgnored(t *testing.T) {
	c := newTestCluster(t)
	n1, cache := c.add("1")
	id := c.newImage()
	cache.objects[chunk.Object{Key: "k", Size: 5, Ref: id + "/1"}] = []int{0}
	for _, b := range []string{
		`{"version": "0.2.0", "cache": {}}`, `[]`, `{"objects": [], "more": true}`,
		`{"objects": [{"key": "k", "count": -1}]}`, `{"objects": [{"key": "k", "count": 9, "extents": "/w=="}]}`,
	} {
		c.nodes["2"] = func(context.Context, []byte) ([]byte, error) { return []byte(b), nil }
		if list, err := n1.CachedImages(t.Context(), ""); err != nil || len(list) != 1 {
			t.Errorf("%s: %+v, %v", b, list, err)
		}
	}
}

func TestListOfLaterVersionIsRead(t *testing.T) {
	c := newTestCluster(t)
	n1, _ := c.add("1")
	id := c.newImage()
	c.nodes["2"] = func(ctx context.Context, _ []byte) ([]byte, error) {
		_, err := n1.Answer(ctx, []byte(`{"later": 1}`))
		return fmt.Appendf(nil, `{"later": 1, "objects": [{"later": 1, "key": "k", "images": [%q], "count": 1, "extents": "AQ=="}]}`, id), err
	}
	if ids := cachedIDs(t, n1); !slices.Equal(ids, []string{id}) {
		t.Errorf("cached: %v", ids)
	}
}

// imagesWithAnyData saves the creation of many records.
type imagesWithAnyData struct{ registry.ImageCaches }

func (imagesWithAnyData) ImagesWithData(_ context.Context, refs map[string][]string) (map[string][]string, error) {
	return refs, nil
}

func TestListHasAllCachedImages(t *testing.T) {
	const count = 10_001
	c := newTestCluster(t)
	c.registry = imagesWithAnyData{c.registry}
	n, cache := c.add("1")
	for i := range count {
		cache.objects[chunk.Object{Key: chunk.Key(fmt.Sprint(i)), Size: 1, Ref: uuid.New().String() + "/1"}] = []int{0}
	}
	if ids := cachedIDs(t, n); len(ids) != count {
		t.Errorf("%d images", len(ids))
	}
}
