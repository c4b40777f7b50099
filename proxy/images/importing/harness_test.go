package importing

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/access/quota"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/importing/plugins"
	"glimpse/proxy/images/importing/remote"
	"glimpse/proxy/images/operations"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/periodic"
	"glimpse/registry/sqlstore/sqltest"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var geometry = chunk.Geometry{ChunkSize: 64 << 10, ChunksPerExtent: 2}

// brokenStore refuses new objects while broken is set.
type brokenStore struct {
	*mem.Store
	broken atomic.Bool
	down   atomic.Bool           // the store does not answer
	fault  atomic.Pointer[error] // of its folder
	held   atomic.Bool           // a new object waits
	cloned atomic.Bool           // all objects are in use
	begun  atomic.Int32          // objects
	read   atomic.Int32          // requests for data
}

func (s *brokenStore) Caps() backends.Caps {
	c := s.Store.Caps()
	c.InUse = true
	return c
}

func (s *brokenStore) InUse(context.Context, backends.Locator) (bool, error) {
	return s.cloned.Load(), nil
}

func (s *brokenStore) Open(ctx context.Context, at backends.Locator, validator string, off, n int64) (io.ReadCloser, error) {
	if s.read.Add(1); s.down.Load() {
		return nil, backends.ErrUnavailable
	}
	return s.Store.Open(ctx, at, validator, off, n)
}

func (s *brokenStore) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	if size != 0 {
		s.begun.Add(1)
	}
	for s.held.Load() {
		if err := pause.For(ctx, time.Millisecond); err != nil {
			return nil, err
		}
	}
	if s.down.Load() {
		return nil, backends.ErrUnavailable
	}
	if fault := s.fault.Load(); fault != nil {
		return nil, errors.Join(*fault, backends.ErrUnavailable)
	}
	if s.broken.Load() {
		return nil, backends.ErrFull
	}
	return s.Store.Create(ctx, key, size)
}

// site is a registry with three stores for several nodes.
type site struct {
	t       *testing.T
	reg     *sqltest.Store
	stores  map[string]*brokenStore
	web     *fakeWeb
	plugins *fakePlugins
	signer  signer
	quotas  *quota.Service // may be nil
	remote  string         // id of a node that can't reach the stores
	raw     string         // id of a store that keeps raw disks
	// zones has the zone of some stores. A node belongs to the zone with its id.
	zones map[string]string

	configure func(*Config) // changes the nodes that start afterwards; may be nil
}

func newSite(t *testing.T) *site {
	s := &site{t: t, reg: sqltest.New(t, time.Minute), stores: map[string]*brokenStore{}, web: &fakeWeb{}, plugins: &fakePlugins{}}
	for _, id := range []string{"main", "second", "third"} {
		s.stores[id] = &brokenStore{Store: mem.New(id)}
	}
	return s
}

// testNode is a node of a site.
type testNode struct {
	*Service
	site  *site
	drain func() // begins the stop
	stop  func() // ends Run, and waits for it
}

type clientCache struct {
	*cachestore.Store
	client *cachestore.Level
}

func (c clientCache) Open(ctx context.Context, o chunk.Object, off, n int64) (chunk.Body, error) {
	return c.client.Open(ctx, o, off, n)
}

// start starts a node.
func (s *site) start(id string) *testNode {
	return s.startWith(id, s.reg, func(s backends.Store) backends.Store { return s })
}

// startWith starts a node that has its own access to the registry and to the stores.
func (s *site) startWith(id string, reg registry.Registry, access func(backends.Store) backends.Store) *testNode {
	t := s.t
	t.Helper()
	var list []origin.Store
	for _, id := range slices.Sorted(maps.Keys(s.stores)) {
		list = append(list, origin.Store{ID: id, Type: "mem", Schemes: []string{"mem"}, Backend: access(s.stores[id]), StoreRaw: id == s.raw, Zone: s.zones[id]})
	}
	stores, err := origin.NewStores(list, "main", false)
	testkit.Must(t, err)
	near := func(zone string) bool { return id != s.remote && (zone == "" || zone == id) }
	source := origin.New(origin.Config{Registry: reg, Images: reg, Stores: stores, Secret: []byte("s"), Share: "verified", Geometry: geometry, NodeID: id, Near: near})
	cache, err := cachestore.Open(t.Context(), cachestore.Config{Geometry: geometry, Memory: 64 * geometry.ChunkSize, ReadAhead: 4, FetchStreams: 2, Manifests: source.Resolver})
	testkit.Must(t, err)
	ops, err := operations.New(operations.Config{
		Registry: reg, Resolver: source.Resolver, Reader: source.Reader,
		Stores: stores, Cache: clientCache{cache, cache.NewLevel("client", source.Reader)},
		HashLimit: hashing.NewLimit(2), Geometry: geometry,
		Limits: image.DefaultLimits(), HashAlgo: "sha512", RequireFormatMatch: true, Certificates: &s.signer, Quotas: s.quotas, NodeID: id,
	})
	testkit.Must(t, err)
	c := Config{
		Registry: reg, Uploader: ops.Uploader, Copier: ops.Copier,
		Locations: ops.Locations, Deleter: ops.Deleter, Stores: stores, Quotas: s.quotas,
		Methods: []Method{GlanceDirect, WebDownload, CopyImage, GlanceDownload}, Fetcher: s.web, Remote: regions{s.web}, Plugins: s.plugins,
		Limits: image.DefaultLimits(), NodeID: id, StageHost: "http://" + id, MaxParallel: 2, MaxParallelStores: 2, LeaseRenew: 10 * time.Millisecond, Poll: 5 * time.Millisecond,
	}
	if s.configure != nil {
		s.configure(&c)
	}
	n := &testNode{site: s, Service: New(c)}
	cut, stop := context.WithCancel(context.Background())
	done := make(chan struct{})
	var drain context.Context
	drain, n.drain = context.WithCancel(cut)
	run := n.Register(drain, cut, periodic.New(periodic.Config{}))
	go func() { defer close(done); run() }()
	n.stop = func() { stop(); <-done }
	t.Cleanup(func() {
		n.stop()
		testkit.Must(t, source.Close(context.Background()))
		testkit.Must(t, cache.Close(context.Background()))
	})
	return n
}

func (n *testNode) queue() image.Image { return origintest.Queue(n.site.t, n.site.reg, nil) }

func (n *testNode) stage(data string) image.Image {
	n.site.t.Helper()
	m, err := n.Stage(n.site.t.Context(), operations.Upload{Image: n.queue(), Body: strings.NewReader(data), Announced: int64(len(data))})
	testkit.Must(n.site.t, err)
	return m
}

func (n *testNode) start(r Request) registry.Task {
	n.site.t.Helper()
	r.Caller.ProjectID = cmp.Or(r.Caller.ProjectID, "p")
	task, err := n.Import(n.site.t.Context(), r)
	testkit.Must(n.site.t, err)
	return task
}

// wait waits until the task has ended.
func (s *site) wait(id string) (task registry.Task) {
	s.t.Helper()
	testkit.WaitUntil(s.t, "the task ends", func() bool {
		var err error
		task, err = s.reg.Task(s.t.Context(), id)
		testkit.Must(s.t, err)
		return task.Status.Ended()
	})
	return task
}

func (s *site) get(id string) image.Image {
	s.t.Helper()
	m, err := s.reg.Get(s.t.Context(), id)
	testkit.Must(s.t, err)
	return m
}

// checkObjects runs the reaper, and compares the number of objects in each store.
func (s *site) checkObjects(n *testNode, want map[string]int) {
	s.t.Helper()
	testkit.WaitUntil(s.t, "the node is idle", func() bool { return n.Running() == 0 })
	r := registry.Reaper{Uploads: s.reg, Deleter: n.cfg.Deleter, Log: n.cfg.Log}
	_, err := r.RunOnce(s.t.Context())
	testkit.Must(s.t, err)
	for id, store := range s.stores {
		if got := store.Len(); got != want[id] {
			s.t.Errorf("store %s has %d objects, want %d", id, got, want[id])
		}
	}
}

// fakeWeb serves the same data for each URL.
type fakeWeb struct {
	data    string
	blocked chan struct{} // closed to let downloads continue; nil: they don't wait
	reached chan struct{} // gets an element when a download waits
	opened  atomic.Int32
}

func (w *fakeWeb) Check(uri string) error {
	if strings.Contains(uri, "forbidden") {
		return image.Errorf(image.Invalid, "forbidden")
	}
	return nil
}

func (w *fakeWeb) OpenExpecting(ctx context.Context, uri string, _ image.FileHash) (io.ReadCloser, int64, error) {
	w.opened.Add(1)
	if strings.Contains(uri, "missing") {
		return nil, 0, image.Errorf(image.Invalid, "The server has no such file.")
	}
	return &blockedBody{Reader: strings.NewReader(w.data), w: w, ctx: ctx, closed: make(chan struct{})}, -1, nil
}

type blockedBody struct {
	*strings.Reader
	w      *fakeWeb
	ctx    context.Context
	closed chan struct{}
	once   atomic.Bool
}

func (b *blockedBody) Read(p []byte) (int, error) {
	if b.w.blocked != nil {
		select {
		case b.w.reached <- struct{}{}:
		default:
		}
		select {
		case <-b.w.blocked:
		case <-b.closed:
			return 0, errors.New("closed")
		case <-b.ctx.Done():
			return 0, b.ctx.Err()
		}
	}
	return b.Reader.Read(p)
}

func (b *blockedBody) Close() error {
	if !b.once.Swap(true) {
		close(b.closed)
	}
	return nil
}

// openRemote is Open for images of other regions.
func (w *fakeWeb) openRemote(ctx context.Context, token secret.Text) (remote.Image, error) {
	if token == "" {
		return remote.Image{}, image.Errorf(image.Unauthenticated, "no token")
	}
	body, _, err := w.OpenExpecting(ctx, "", "")
	return remote.Image{Body: body, Size: int64(len(w.data)), DiskFormat: "raw", ContainerFormat: "bare", Properties: map[string]string{"hw_disk_bus": "scsi"}}, err
}

// regions implements RemoteSource.
type regions struct{ *fakeWeb }

func (r regions) Open(ctx context.Context, token secret.Text, _, _, _ string) (remote.Image, error) {
	return r.openRemote(ctx, token)
}

// fakePlugins add a property, and change the data to upper case if convert is set.
type fakePlugins struct{ convert, inject bool }

func (p *fakePlugins) NeedsData() bool { return p.convert }

func (p *fakePlugins) IsEmpty() bool { return !p.convert && !p.inject }

func (p *fakePlugins) Apply(_ context.Context, d plugins.Data, _ []string) (plugins.Data, error) {
	d.Image = d.Image.Clone()
	if p.inject {
		d.Image.Properties["injected"] = "yes"
	}
	if !p.convert || d.Body == nil {
		return d, nil
	}
	defer d.Body.Close()
	b, err := io.ReadAll(d.Body)
	d.Body, d.Size = io.NopCloser(bytes.NewReader(bytes.ToUpper(b))), -1
	return d, err
}

func (n *testNode) stageData(m image.Image) (image.Image, error) {
	return n.Stage(n.site.t.Context(), operations.Upload{Image: m, Body: strings.NewReader(data), Announced: int64(len(data))})
}

// makeQcow2 makes an image a qcow2 image, and returns a file with data as its disk.
func (n *testNode) makeQcow2(m image.Image) string {
	n.site.t.Helper()
	_, err := n.site.reg.Update(n.site.t.Context(), m.ID, func(m *image.Image) error {
		format := "qcow2"
		m.DiskFormat = &format
		return nil
	})
	testkit.Must(n.site.t, err)
	return string(origintest.MakeQcow2([]byte(data)))
}

// checkTasksEnd waits until all tasks of an image have ended.
func (s *site) checkTasksEnd(imageID string) {
	s.t.Helper()
	tasks, err := s.reg.Tasks(s.t.Context(), registry.TaskQuery{ImageID: imageID, Limit: 9})
	testkit.Must(s.t, err)
	for _, task := range tasks {
		s.wait(task.ID)
	}
}
