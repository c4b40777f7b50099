package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore"
	"glimpse/cachestore/blake3"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
	"glimpse/cluster"
	"glimpse/cluster/clustertest"
	"glimpse/cluster/placement"
	"glimpse/cluster/rebalancing"
	"glimpse/cluster/routing"
	"glimpse/registry/base/vfs/memfs"
)

var geometry = chunk.Geometry{ChunkSize: chunkSize, ChunksPerExtent: 4}

const day = 24 * time.Hour

// layout describes a cloud. All sizes in this file are in chunks.
type layout struct {
	nodes, zones, disk int
	hasEdge            bool // the zones after the first one are edge zones
}

// cloud is a cluster with one store.
type cloud struct {
	layout
	t       *testing.T
	all     []*node
	network *clustertest.Network
	members atomic.Pointer[placement.Map]
	store   origin
	images  int

	uploads, uploaders      sync.Map // by key
	betweenNodes, overLinks atomic.Int64
}

// node connects its parts like cmd/glimpse/node.
type node struct {
	*cachestore.Store
	*rebalancing.Rebalancer
	*rebalancing.Replicator
	cloud        *cloud
	id           string
	fs           *countingFS
	router       *routing.Router
	client, zone *cachestore.Level
	fetcher      *routing.UploadFetcher
	stop         func()
}

func simulate(t *testing.T, name string, l layout, test func(*testing.T, *cloud)) {
	t.Run(fmt.Sprintf("%s %v", name, l), func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := &cloud{layout: l, t: t}
			var members []placement.Node
			for i := range l.nodes {
				id, zone := fmt.Sprint("n", i), i%max(1, l.zones)
				members = append(members, placement.Node{
					ID: id, Peer: id, Zone: fmt.Sprint(zone), Weight: 1, State: placement.Ready, Edge: l.hasEdge && zone > 0,
				})
				c.all = append(c.all, &node{cloud: c, id: id, fs: &countingFS{FS: memfs.New(0)}})
			}
			c.members.Store(placement.New(members, nil))
			c.start()
			defer c.stop()
			test(t, c)
		})
	})
}

func (c *cloud) start() {
	c.network = clustertest.NewNetwork(geometry)
	for _, n := range c.all {
		n.start()
	}
}

func (c *cloud) stop() {
	c.network.Close()
	for _, n := range c.all {
		n.stop()
	}
}

func (c *cloud) restartAfter(downtime time.Duration) {
	c.stop()
	time.Sleep(downtime)
	c.start()
}

// restartAfterIdle lets the nodes run without clients. The restart then empties their memory.
func (c *cloud) restartAfterIdle(idle time.Duration) {
	time.Sleep(idle)
	c.restartAfter(0)
}

func (n *node) start() {
	c := n.cloud
	s, err := cachestore.Open(c.t.Context(), cachestore.Config{
		Geometry: geometry, Memory: 8 * chunkSize, ReadAhead: 4, FetchStreams: 2, DiskCheckInterval: day,
		Disk: disk.Config{Path: "/cache", Size: int64(c.disk) * diskBytesPerChunk, FS: n.fs},
	})
	testkit.Must(c.t, err)
	peers := c.network.Client(n.id)
	r := routing.New(routing.Config{Members: n, Peers: peers, Geometry: geometry, Origin: &c.store, Uploader: c.uploader})
	home := s.NewLevel("home", r.ToOrigin())
	n.Store, n.router = s, r
	n.zone = s.NewLevelWithRemote("zone", home, cachestore.Remote{Source: r.ToHome(), Owns: r.OwnsHome})
	n.client = s.NewLevelWithRemote("client", n.zone, cachestore.Remote{
		Source: r.ToZone(), Owns: r.OwnsZone, KeepOnDisk: r.IsPopular, OnRead: r.RecordRead, Storms: true,
	})
	r.Bind(n.zone, home)
	r.RelayFrom(n.client)
	s.SetCluster(r)
	config := rebalancing.Config{Members: n, Peers: peers, Cache: n, Geometry: geometry, Popular: r.PopularExtents}
	n.Rebalancer, n.Replicator = rebalancing.New(config), rebalancing.NewReplicator(config)
	n.fetcher = routing.NewUploadFetcher(routing.UploadFetcherConfig{
		Router: r, FindObject: c.findUpload, IsResident: s.IsResident, Source: s.NewLevel("fresh", r.ToUploader()),
		MaxBytes: int64(c.disk) * chunkSize / 2, Log: slog.New(slog.DiscardHandler),
	})
	c.network.Serve(n.id, n, n)
	ctx, cancel := context.WithCancel(c.t.Context())
	var services sync.WaitGroup
	services.Go(func() { n.fetcher.Run(ctx) })
	services.Go(func() { r.SendReports(ctx, c.deliverReport) })
	n.stop = func() {
		cancel()
		services.Wait()
		testkit.Must(c.t, s.Close(c.t.Context()))
	}
}

func (c *cloud) deliverReport(_ context.Context, to placement.Node, report []byte) error {
	for _, n := range c.all {
		if n.id == to.ID {
			return n.router.ReceiveReport(report, n.AddReads)
		}
	}
	return cluster.ErrUnreachable
}

func (c *cloud) uploader(_ context.Context, o chunk.Object) (string, error) {
	id, _ := c.uploaders.LoadOrStore(o.Key, "")
	return id.(string), nil
}

func (c *cloud) findUpload(_ context.Context, key string) (chunk.Object, error) {
	o, _ := c.uploads.Load(chunk.Key(key))
	return o.(chunk.Object), nil
}

func (n *node) Self() placement.Node {
	self, _ := n.Placement().Node(n.id)
	return self
}

func (n *node) Placement() *placement.Map                                  { return n.cloud.members.Load() }
func (*node) Watch(func(old, now *placement.Map)) func()                   { return func() {} }
func (*node) Drop(context.Context, string, bool) error                     { return nil }
func (*node) Stat(_ context.Context, o chunk.Object) (chunk.Object, error) { return o, nil }

func (n *node) FetchFrom(ctx context.Context, o chunk.Object, index int, from chunk.Source) error {
	return n.zone.FetchFrom(ctx, o, index, from)
}

func (n *node) OpenRange(ctx context.Context, q cluster.Request, off, length int64) (chunk.Stream, error) {
	st, err := n.router.Serve(ctx, q, off, length)
	if err == nil {
		n.cloud.betweenNodes.Add(length / chunkSize)
		if from, _ := n.Placement().Node(q.From); from.Zone != n.Self().Zone {
			n.cloud.overLinks.Add(length / chunkSize)
		}
	}
	return st, err
}

// newImages returns images that only the store has.
func (c *cloud) newImages(count, size int) (images []chunk.Object) {
	for range count {
		c.images++
		key := chunk.Key(fmt.Sprint("p:", c.images))
		images = append(images, chunk.Object{Key: key, Size: int64(size) * chunkSize, Validator: "v", Ref: "image/1"})
	}
	return images
}

func (c *cloud) upload(at int, o chunk.Object, p chunk.Purpose) {
	n := c.all[at%c.nodes]
	w := n.NewWriter(string(o.Key), false).(chunk.SharingWriter)
	w.SetPurpose(p)
	data := &stream{&origin{}, o.Key, 0, o.Size}
	for piece, end := data.Next(); end == nil; piece, end = data.Next() {
		buffers, err := w.AcquireBuffers(c.t.Context(), 1)
		testkit.Must(c.t, err)
		w.AddChunk(piece.Index, buffers[0], copy(buffers[0].Bytes(), piece.Data), blake3.Sum256(piece.Data), false)
		time.Sleep(time.Millisecond)
	}
	w.Publish(o)
	time.Sleep(time.Millisecond)
	c.uploads.Store(o.Key, o.With(p))
	c.uploaders.Store(o.Key, n.id)
	for _, n := range c.all {
		n.fetcher.Add(string(o.Key))
	}
	time.Sleep(time.Second)
}

// hypervisor is slower than the disks.
type hypervisor struct{}

func (hypervisor) Write(b []byte) (int, error) {
	time.Sleep(time.Millisecond)
	return len(b), nil
}

func (c *cloud) read(at int, o chunk.Object, off, n int64) {
	body, err := c.all[at%c.nodes].client.Open(c.t.Context(), o, off, n)
	if err == nil {
		_, err = io.Copy(hypervisor{}, body)
		err = errors.Join(err, body.Close())
	}
	if err != nil {
		c.t.Error(err)
	}
}

// boot downloads an image from some nodes at once.
func (c *cloud) boot(o chunk.Object, nodes ...int) {
	var downloads sync.WaitGroup
	for _, at := range nodes {
		downloads.Go(func() { c.read(at, o, 0, -1) })
	}
	downloads.Wait()
	time.Sleep(time.Second)
}

func (c *cloud) bootEach(images []chunk.Object, rounds int) {
	for round := range rounds {
		for i, o := range images {
			c.boot(o, i+round)
		}
	}
}

func (c *cloud) replicate() {
	for _, n := range c.all {
		_, err := n.KeepCopies(c.t.Context())
		testkit.Must(c.t, err)
	}
}

func (c *cloud) written() (chunks int64) {
	for _, n := range c.all {
		chunks += n.fs.chunks.Load()
	}
	return chunks
}

// expectAtMost checks by how many chunks a counter grows during some work.
func (c *cloud) expectAtMost(most int, counter *atomic.Int64, what string, work func()) {
	c.t.Helper()
	before := counter.Load()
	work()
	if got := int(counter.Load() - before); got > most {
		c.t.Errorf("%s: %d chunks, want at most %d", what, got, most)
	}
}
