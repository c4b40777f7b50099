package transport_test

import (
	"bytes"
	"context"
	"io"
	"sync/atomic"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/cluster/routing"
	"glimpse/cluster/transport"
)

// cacheNode is a node with a cache that talks to other nodes over the network.
type cacheNode struct {
	self     placement.Node
	ring     atomic.Pointer[placement.Map]
	router   *routing.Router
	client   *cachestore.Level
	store    *cachestore.Store
	corrupts atomic.Bool
}

func (n *cacheNode) Self() placement.Node                              { return n.self }
func (n *cacheNode) Placement() *placement.Map                         { return n.ring.Load() }
func (n *cacheNode) Watch(func(old, now *placement.Map)) (stop func()) { return func() {} }

// open answers other nodes. If corrupts is set, it changes the last byte of each chunk
// before the frames get their checksums.
func (n *cacheNode) open(ctx context.Context, q cluster.Request, off, k int64) (chunk.Stream, error) {
	st, err := n.router.Serve(ctx, q, off, k)
	if err == nil && n.corrupts.Load() {
		st = corruptingStream{st}
	}
	return st, err
}

type corruptingStream struct{ chunk.Stream }

func (l corruptingStream) Next() (chunk.Piece, error) {
	p, err := l.Stream.Next()
	if err == nil && (p.Off+p.Len)%testGeometry.ChunkSize == 0 {
		p.Data = bytes.Clone(p.Data)
		p.Data[p.Len-1] ^= 1
	}
	return p, err
}

// countingOrigin is an origin that counts the bytes read.
type countingOrigin struct {
	data []byte
	n    atomic.Int64
}

func (r *countingOrigin) OpenRange(ctx context.Context, _ chunk.Object, off, n int64) (chunk.Stream, error) {
	r.n.Add(n)
	var steps []streamStep
	for end := off + n; off < end; {
		i := testGeometry.ChunkIndex(off)
		to := min(end, testGeometry.ChunkOffset(i+1))
		steps = append(steps, streamStep{piece: chunk.Piece{Index: i, Off: off, Len: to - off, Data: r.data[off:to]}})
		off = to
	}
	return newScriptedStream(ctx, steps...), nil
}

func startCacheNode(t *testing.T, id string, role placement.Role, origin chunk.Source) *cacheNode {
	n := &cacheNode{}
	s := listen(t, transport.ServerConfig{Node: id, Local: &fakeCache{open: n.open}})
	n.self = placement.Node{ID: id, Name: "name of " + id, Zone: "a", Peer: s.at.Peer, Role: role, State: placement.Ready, Weight: 1 << 30}
	var err error
	n.store, err = cachestore.Open(t.Context(), cachestore.Config{Geometry: testGeometry, Memory: 16 << 20, ReadAhead: 2, FetchStreams: 1})
	testkit.Must(t, err)
	t.Cleanup(func() {
		if err := n.store.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	n.router = routing.New(routing.Config{Members: n, Peers: newClient(t, transport.ClientConfig{Self: id}), Geometry: testGeometry, Origin: origin})
	home := n.store.NewLevel("home", n.router.ToOrigin())
	zone := n.store.NewLevelWithRemote("zone", home, cachestore.Remote{Source: n.router.ToHome(), Owns: n.router.OwnsHome})
	n.client = n.store.NewLevelWithRemote("client", zone, cachestore.Remote{Source: n.router.ToZone(), Owns: n.router.OwnsZone})
	n.router.Bind(zone, home)
	return n
}

// A node sends wrong chunks in frames with correct checksums. Clients of other nodes still
// receive the correct data, and the origin sends it at most once more.
func TestWrongChunkWithValidChecksumIsFetchedAgain(t *testing.T) {
	origin := &countingOrigin{data: newTestObject(testGeometry, 4<<20).data}
	for i := range origin.data {
		origin.data[i] |= 2 // no chunk of zeros
	}
	size := int64(len(origin.data))
	reader := startCacheNode(t, "node-a", placement.Client, origin)
	all := []*cacheNode{startCacheNode(t, "node-b", placement.Member, origin), startCacheNode(t, "node-c", placement.Member, origin), reader}
	placementMap := placement.New([]placement.Node{all[0].self, all[1].self, all[2].self}, nil)
	for _, n := range all {
		n.ring.Store(placementMap)
	}
	o := chunk.Object{Key: "p:1", Size: size}
	fetch := func() {
		t.Helper()
		reader.store.Drop(o.Key)
		b, err := reader.client.Open(t.Context(), o, 0, -1)
		testkit.Must(t, err)
		defer b.Close()
		if got, err := io.ReadAll(b); err != nil || !bytes.Equal(got, origin.data) {
			t.Errorf("%d bytes of %d, %v", len(got), size, err)
		}
	}
	fetch()
	if n, wrong := origin.n.Load(), reader.router.Stats().WrongChunks; n != size || wrong != 0 {
		t.Errorf("the origin gave %d bytes of %d, and %d chunks were wrong", n, size, wrong)
	}
	owner, _ := placementMap.Owner("a", o.Key, 0)
	for _, n := range all {
		n.corrupts.Store(n.self.ID == owner.ID)
	}
	fetch()
	if n := origin.n.Load(); n > 2*size {
		t.Errorf("the origin gave %d bytes more than once, of %d", n-size, size)
	}
	if n := reader.router.Stats().WrongChunks; n < 4 {
		t.Errorf("%d wrong chunks were counted", n)
	}
	more := origin.n.Load()
	fetch()
	if n := origin.n.Load(); n != more {
		t.Errorf("the origin gave %d bytes again", n-more)
	}
}
