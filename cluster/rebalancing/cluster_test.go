package rebalancing

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/time/rate"

	"glimpse/bench/testkit"
	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/clustertest"
	"glimpse/cluster/placement"
	"glimpse/cluster/routing"
	"glimpse/registry/base/pause"
)

var smallGeometry = chunk.Geometry{ChunkSize: 8 << 10, ChunksPerExtent: 4}

// testCluster simulates a cluster with an in-memory network, some images and one origin.
type testCluster struct {
	t       *testing.T
	network *clustertest.Network
	images  map[chunk.Key][]byte
	nodes   map[string]*testNode

	originBytes atomic.Int64 // bytes read from the origin
	staleKey    chunk.Key    // object with an outdated key
	originZone  string       // as the receivers of an inventory know it
	listedZone  string       // the same for its sender

	mu    sync.Mutex
	moved map[string]int64 // bytes that each node has copied from others, by node id
}

type testNode struct {
	cluster    *testCluster
	placement  atomic.Pointer[placement.Map]
	self       atomic.Pointer[placement.Node]
	store      *cachestore.Store
	zone       *cachestore.Level
	client     *cachestore.Level
	router     *routing.Router
	rebalancer *Rebalancer
	replicator *Replicator
	pinned     []cluster.Extent
}

func (n *testNode) Self() placement.Node                              { return *n.self.Load() }
func (n *testNode) Placement() *placement.Map                         { return n.placement.Load() }
func (n *testNode) Watch(func(old, now *placement.Map)) (stop func()) { return func() {} }

// zoneCache implements Cache, like cmd/glimpse/node.
type zoneCache struct {
	*cachestore.Store
	zone    *cachestore.Level
	cluster *testCluster
}

func (c zoneCache) Objects() []chunk.Object {
	all := c.Store.Objects()
	for i := range all {
		all[i].OriginZone = c.cluster.listedZone
	}
	return all
}

func (c zoneCache) FetchFrom(ctx context.Context, o chunk.Object, index int, from chunk.Source) error {
	return c.zone.FetchFrom(ctx, o, index, from)
}

// peerCache answers requests of other nodes.
type peerCache struct{ node *testNode }

func (peerCache) Stat(context.Context, chunk.Object) (chunk.Object, error) {
	return chunk.Object{}, cluster.ErrUnresolved
}

func (peerCache) Drop(context.Context, string, bool) error { return nil }

// OpenRange counts the resident data that it sends.
func (c peerCache) OpenRange(ctx context.Context, q cluster.Request, off, k int64) (chunk.Stream, error) {
	st, err := c.node.router.Serve(ctx, q, off, k)
	if err != nil || !q.ResidentOnly {
		return st, err
	}
	return &countingStream{st, c.node.cluster, q.From}, nil
}

type countingStream struct {
	chunk.Stream
	cluster  *testCluster
	receiver string
}

func (s *countingStream) Next() (chunk.Piece, error) {
	p, err := s.Stream.Next()
	if err == nil {
		s.cluster.mu.Lock()
		s.cluster.moved[s.receiver] += int64(len(p.Data))
		s.cluster.mu.Unlock()
	}
	return p, err
}

func (c peerCache) ListObjects(ctx context.Context, q cluster.InventoryRequest) (cluster.InventoryPage, error) {
	return c.node.rebalancer.ListObjects(ctx, q)
}

func (c peerCache) ListPopular(ctx context.Context, q cluster.InventoryRequest) (cluster.InventoryPage, error) {
	return c.node.replicator.ListPopular(ctx, q)
}

func (c peerCache) TakeOver(ctx context.Context, from string) (cluster.TransferStats, error) {
	return c.node.rebalancer.TakeOver(ctx, from)
}

// origin implements the source of the home level.
type origin struct{ cluster *testCluster }

func (s origin) OpenRange(_ context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
	return &originStream{cluster: s.cluster, data: s.cluster.images[o.Key], pos: off, end: off + n}, nil
}

type originStream struct {
	cluster  *testCluster
	data     []byte
	pos, end int64
}

func (s *originStream) Next() (chunk.Piece, error) {
	if s.pos == s.end {
		return chunk.Piece{}, io.EOF
	}
	i := smallGeometry.ChunkIndex(s.pos)
	to := min(s.end, smallGeometry.ChunkOffset(i+1))
	p := chunk.Piece{Index: i, Off: s.pos, Len: to - s.pos, Data: bytes.Clone(s.data[s.pos:to])}
	s.pos = to
	s.cluster.originBytes.Add(p.Len)
	return p, nil
}

func (s *originStream) Close() error { return nil }

// newTestCluster creates images of the given sizes. The third chunk of each image has only
// zeros.
func newTestCluster(t *testing.T, sizes ...int) *testCluster {
	cl := &testCluster{t: t, network: clustertest.NewNetwork(smallGeometry), images: map[chunk.Key][]byte{}, nodes: map[string]*testNode{}, moved: map[string]int64{}}
	for i, size := range sizes {
		b := testkit.Bytes(size)
		for j := range b {
			b[j] |= 1
		}
		clear(b[2*smallGeometry.ChunkSize : 3*smallGeometry.ChunkSize])
		key := chunk.Key(fmt.Sprintf("p:image-%d", i))
		if i%2 == 1 {
			key = chunk.ContentKey("sha512", fmt.Sprintf("%0128x", i), int64(size), "")
		}
		cl.images[key] = b
	}
	return cl
}

// startNode starts a node with a memory cache that the other nodes don't know yet.
func (cl *testCluster) startNode(d placement.Node) *testNode {
	n := &testNode{cluster: cl}
	n.self.Store(&d)
	n.placement.Store(placement.New([]placement.Node{d}, nil))
	var all int64
	for _, b := range cl.images {
		all += int64(smallGeometry.ChunkCount(int64(len(b))))
	}
	var err error
	n.store, err = cachestore.Open(cl.t.Context(), cachestore.Config{Geometry: smallGeometry, Memory: (all + 32) * smallGeometry.ChunkSize, ReadAhead: 4, FetchStreams: 2})
	if err != nil {
		cl.t.Fatal(err)
	}
	peers := cl.network.Client(d.ID)
	n.router = routing.New(routing.Config{Members: n, Peers: peers, Geometry: smallGeometry, Origin: origin{cl}})
	home := n.store.NewLevel("home", n.router.ToOrigin())
	n.zone = n.store.NewLevelWithRemote("zone", home, cachestore.Remote{Source: n.router.ToHome(), Owns: n.router.OwnsHome})
	never := func(chunk.Object, int) bool { return false }
	n.client = n.store.NewLevelWithRemote("client", n.zone, cachestore.Remote{Source: n.router.ToZone(), Owns: n.router.OwnsZone, KeepOnDisk: never, OnRead: n.router.RecordRead})
	n.router.Bind(n.zone, home)
	config := Config{
		Members: n, Peers: peers, Cache: zoneCache{n.store, n.zone, cl}, Geometry: smallGeometry,
		ToLocalObject: func(_ context.Context, o chunk.Object) (chunk.Object, bool) {
			o.OriginZone = cl.originZone
			return o, o.Key != cl.staleKey
		},
		Popular: n.router.PopularExtents, Pinned: func() []cluster.Extent { return n.pinned },
	}
	n.rebalancer, n.replicator = New(config), NewReplicator(config)
	cl.nodes[d.ID] = n
	cl.network.Serve(d.ID, peerCache{n}, peerCache{n})
	return n
}

// setMembers gives all nodes a placement of the given nodes.
func (cl *testCluster) setMembers(nodes ...placement.Node) *placement.Map {
	for _, d := range nodes {
		n := cl.nodes[d.ID]
		if n == nil {
			n = cl.startNode(d)
		}
		n.self.Store(&d)
		n.placement.Store(placement.New(nodes, n.placement.Load()))
	}
	return placement.New(nodes, nil)
}

func (cl *testCluster) closeNodes() {
	cl.network.Close()
	for id, n := range cl.nodes {
		if err := n.store.Close(context.Background()); err != nil {
			cl.t.Errorf("node %s: %v", id, err)
		}
	}
}

func (cl *testCluster) imageObject(key chunk.Key) chunk.Object {
	return chunk.Object{Key: key, Size: int64(len(cl.images[key])), Validator: "v", Ref: "image/1"}
}

// forEachExtent calls fn for each extent with its chunks and its number of bytes, without
// chunks of zeros.
func (cl *testCluster) forEachExtent(fn func(o chunk.Object, extent, from, to int, bytes int64)) {
	for key, data := range cl.images {
		o := cl.imageObject(key)
		count := smallGeometry.ChunkCount(o.Size)
		for from := 0; from < count; from += smallGeometry.ChunksPerExtent {
			to, n := min(from+smallGeometry.ChunksPerExtent, count), int64(0)
			for i := from; i < to; i++ {
				if c := data[smallGeometry.ChunkOffset(i):][:smallGeometry.ChunkLen(i, o.Size)]; !chunk.IsZero(c) {
					n += int64(len(c))
				}
			}
			fn(o, smallGeometry.ExtentOf(from), from, to, n)
		}
	}
}

// fillOwners reads each extent once on its owner in each zone, so that no other node has it.
func (cl *testCluster) fillOwners(m *placement.Map) {
	cl.forEachExtent(func(o chunk.Object, extent, from, to int, _ int64) {
		for _, zone := range m.Zones() {
			owner, _ := m.Owner(zone, o.Key, extent)
			if err := cl.read(owner.ID, o, smallGeometry.ChunkOffset(from), min(smallGeometry.ChunkOffset(to), o.Size)-smallGeometry.ChunkOffset(from)); err != nil {
				cl.t.Errorf("filling %s: %v", owner.ID, err)
			}
		}
	})
}

func (cl *testCluster) read(id string, o chunk.Object, off, n int64) error {
	return cl.nodes[id].read(o, off, n)
}

func (n *testNode) read(o chunk.Object, off, k int64) error {
	b, err := n.client.Open(context.Background(), o, off, k)
	if err != nil {
		return err
	}
	defer b.Close()
	got := bytes.NewBuffer(make([]byte, 0, k))
	if _, err := b.WriteTo(got); err != nil {
		return err
	}
	if want := n.cluster.images[o.Key][off : off+k]; !bytes.Equal(got.Bytes(), want) {
		return fmt.Errorf("%d bytes differ from the %d bytes of the image", got.Len(), k)
	}
	return nil
}

// totalMoved returns the bytes that all nodes have copied from others.
func (cl *testCluster) totalMoved() (sum int64) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	for _, n := range cl.moved {
		sum += n
	}
	return sum
}

// expectedTransfers returns the bytes that each node must copy after a change of the
// placement: the extents that had another owner in its zone.
func (cl *testCluster) expectedTransfers(before, now *placement.Map) map[string]int64 {
	to := map[string]int64{}
	cl.forEachExtent(func(o chunk.Object, extent, _, _ int, bytes int64) {
		for _, zone := range now.Zones() {
			a, had := before.Owner(zone, o.Key, extent)
			b, _ := now.Owner(zone, o.Key, extent)
			if had && a.ID != b.ID {
				to[b.ID] += bytes
			}
		}
	})
	return to
}

func generateNodes(n int, zones ...string) (all []placement.Node) {
	for i := range n {
		id := fmt.Sprintf("node-%02d", i)
		all = append(all, placement.Node{ID: id, Peer: id, Zone: zones[i%len(zones)], Weight: 1 << 30, State: placement.Ready})
	}
	return all
}

// limited returns a context that limits the transfer rate.
func (cl *testCluster) limited(bytesPerSecond int64) context.Context {
	return pause.WithLimiter(cl.t.Context(), byteLimiter{rate.NewLimiter(rate.Limit(bytesPerSecond), int(smallGeometry.ChunkSize))})
}

// byteLimiter implements pause.Limiter. Nobody waits for more than a chunk at once.
type byteLimiter struct{ *rate.Limiter }

func (l byteLimiter) WaitBytes(ctx context.Context, n int64) error { return l.WaitN(ctx, int(n)) }
func (byteLimiter) WaitRequest(context.Context) error              { return nil }
