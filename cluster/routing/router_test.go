package routing

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
)

var small = chunk.Geometry{ChunkSize: 64 << 10, ChunksPerExtent: 4}

// simulation is a cluster of nodes with a simulated network and one origin.
type simulation struct {
	random *rand.Rand
	t      *testing.T
	zone   string // zone of the origin
	alone  string // the only node that has the origin, or ""
	data   []byte
	nodes  map[string]*node

	mu       sync.Mutex
	read     int64 // bytes that the origin has sent
	readBy   map[string]int64
	readAt   map[portion]int // number of reads
	pace     time.Duration   // delay for each chunk of the origin
	lag      time.Duration   // delay of a request and of its answer
	jitter   time.Duration   // largest random addition to lag
	pause    time.Duration   // delay before each piece between nodes
	dead     map[string]bool
	halted   map[string]chan struct{} // closed when the node continues
	asks     atomic.Int64
	crossed  map[string]int64 // bytes received from other nodes, by node
	uploader string           // according to the registry
	busy     func(at string, q cluster.Request) bool
	apart    map[string]int // side of a network partition, by node
	former   chunk.Key      // "" if the object still has its first key
	lies     map[string]func(p chunk.Piece) chunk.Piece
}

// portion is a range that a node read from the origin at once.
type portion struct {
	node string
	off  int64
}

type node struct {
	w        *simulation
	self     placement.Node
	ring     atomic.Pointer[placement.Map]
	store    *cachestore.Store
	client   *cachestore.Level
	fresh    *cachestore.Level
	r        *Router
	noOrigin bool // it can't find the origin
}

func (n *node) Self() placement.Node                              { return n.self }
func (n *node) Placement() *placement.Map                         { return n.ring.Load() }
func (n *node) Watch(func(old, now *placement.Map)) (stop func()) { return func() {} }
func (n *node) Stat(context.Context, placement.Node, chunk.Object) (chunk.Object, error) {
	return chunk.Object{}, cluster.ErrUnresolved
}
func (n *node) Drop(context.Context, placement.Node, string, bool) error { return nil }

// OpenRange simulates the network. A dead node does not answer, and its running answers
// break off.
func (n *node) OpenRange(ctx context.Context, at placement.Node, q cluster.Request, off, k int64) (chunk.Stream, error) {
	w := n.w
	w.asks.Add(1)
	if err := w.travel(ctx); err != nil {
		return nil, err
	}
	if err := w.awake(ctx, at.ID); err != nil {
		return nil, err
	}
	if w.isDead(at.ID) || w.isDead(n.self.ID) || w.isApart(n.self.ID, at.ID) {
		return nil, cluster.ErrUnreachable
	}
	if w.busy != nil && w.busy(at.ID, q) {
		return nil, cluster.ErrBusy
	}
	ctx, cancel := context.WithCancel(ctx)
	st, err := w.nodes[at.ID].r.Serve(ctx, q, off, k)
	if w.jitter > 0 {
		if late := w.travel(ctx); late != nil && err == nil {
			_ = st.Close()
			err = late
		}
	}
	if err != nil {
		cancel()
		return nil, err
	}
	return &wire{w: w, ctx: ctx, from: n.self.ID, to: at.ID, st: st, cancel: cancel}, nil
}

// travel delays a message.
func (w *simulation) travel(ctx context.Context) error {
	d := w.lag
	if w.jitter > 0 {
		d += time.Duration(w.random.Int64N(int64(w.jitter)))
	}
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

type wire struct {
	w        *simulation
	ctx      context.Context
	from, to string
	st       chunk.Stream
	cancel   context.CancelFunc
}

func (s *wire) Next() (chunk.Piece, error) {
	if s.w.isDead(s.to) || s.w.isApart(s.from, s.to) {
		return chunk.Piece{}, cluster.ErrUnreachable
	}
	if s.w.pause > 0 {
		time.Sleep(s.w.pause)
	}
	if err := s.w.awake(s.ctx, s.to); err != nil {
		return chunk.Piece{}, err
	}
	p, err := s.st.Next()
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	if s.w.dead[s.to] {
		return chunk.Piece{}, cluster.ErrUnreachable
	}
	s.w.crossed[s.from] += int64(len(p.Data))
	if lie := s.w.lies[s.to]; lie != nil && err == nil {
		p = lie(p)
	}
	return p, err
}

func (s *wire) IsPopular() bool { return cluster.IsPopular(s.st) }

func (s *wire) Close() error { s.cancel(); return s.st.Close() }

func (w *simulation) isDead(id string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.dead[id]
}

// awake waits while a node is halted, at most for a second.
func (w *simulation) awake(ctx context.Context, id string) error {
	w.mu.Lock()
	on := w.halted[id]
	w.mu.Unlock()
	if on == nil {
		return nil
	}
	select {
	case <-on:
		return nil
	case <-time.After(time.Second):
		return cluster.ErrUnreachable
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// isApart reports whether a partition separates two nodes.
func (w *simulation) isApart(a, b string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.apart[a] != w.apart[b]
}

// halt stops a node for some time without an error.
func (w *simulation) halt(id string, d time.Duration) {
	on := make(chan struct{})
	w.mu.Lock()
	w.halted[id] = on
	w.mu.Unlock()
	time.Sleep(d)
	w.mu.Lock()
	delete(w.halted, id)
	w.mu.Unlock()
	close(on)
}

func (w *simulation) kill(id string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dead[id] = true
}

// source is the origin as seen by one node.
type source struct{ n *node }

func (s source) OpenRange(ctx context.Context, _ chunk.Object, off, n int64) (chunk.Stream, error) {
	if s.n.noOrigin {
		return nil, chunk.ErrUnresolved
	}
	return &originStream{ctx: ctx, n: s.n, pos: off, end: off + n}, nil
}

type originStream struct {
	ctx      context.Context
	n        *node
	pos, end int64
}

func (s *originStream) Next() (chunk.Piece, error) {
	if s.pos == s.end {
		return chunk.Piece{}, io.EOF
	}
	w := s.n.w
	select {
	case <-time.After(w.pace):
	case <-s.ctx.Done():
		return chunk.Piece{}, s.ctx.Err()
	}
	i := small.ChunkIndex(s.pos)
	to := min(s.end, small.ChunkOffset(i+1))
	p := chunk.Piece{Index: i, Off: s.pos, Len: to - s.pos, Data: bytes.Clone(w.data[s.pos:to])}
	s.pos = to
	w.mu.Lock()
	w.read += p.Len
	w.readBy[s.n.self.ID] += p.Len
	w.readAt[portion{s.n.self.ID, p.Off}]++
	w.mu.Unlock()
	return p, nil
}

func (s *originStream) Close() error { return nil }

// settle creates nodes that all know the same member list.
func settle(t *testing.T, size int, descriptions ...placement.Node) *simulation {
	return settleOn(t, size, func() cachestore.Config {
		return cachestore.Config{Geometry: small, Memory: 64 * small.ChunkSize, ReadAhead: 4, FetchStreams: 2}
	}, descriptions...)
}

// settleOn is settle with a separate cache configuration for each node.
func settleOn(t *testing.T, size int, store func() cachestore.Config, descriptions ...placement.Node) *simulation {
	w := &simulation{t: t, nodes: map[string]*node{}, dead: map[string]bool{}, halted: map[string]chan struct{}{}, readBy: map[string]int64{}, readAt: map[portion]int{}, crossed: map[string]int64{}, pace: 5 * time.Millisecond, lag: time.Millisecond}
	w.data = testkit.Bytes(size)
	for i := range w.data {
		w.data[i] |= 1
	}
	w.random = testkit.Rand(t)
	all := placement.New(descriptions, nil)
	for _, d := range descriptions {
		n := &node{w: w, self: d}
		n.ring.Store(all)
		s, err := cachestore.Open(t.Context(), store())
		testkit.Must(t, err)
		n.store = s
		n.r = New(Config{Members: n, Peers: n, Geometry: small, Origin: source{n}, HedgeBudget: 0.05, Uploader: w.whoUploaded})
		home := s.NewLevel("home", n.r.ToOrigin())
		zone := s.NewLevelWithRemote("zone", home, cachestore.Remote{Source: n.r.ToHome(), Owns: n.r.OwnsHome})
		n.client = s.NewLevelWithRemote("client", zone, cachestore.Remote{
			Source: n.r.ToZone(), Owns: n.r.OwnsZone, KeepOnDisk: n.r.IsPopular, OnRead: n.r.RecordRead, Storms: true,
		})
		n.r.Bind(zone, home)
		n.r.RelayFrom(n.client)
		n.fresh = s.NewLevel("fresh", n.r.ToUploader())
		w.nodes[d.ID] = n
	}
	return w
}

func (w *simulation) close() {
	for _, n := range w.nodes {
		if err := n.store.Close(context.Background()); err != nil {
			w.t.Errorf("node %s: %v", n.self.ID, err)
		}
	}
	for _, n := range w.nodes {
		n.r.mu.Lock()
		if len(n.r.fetching)+len(n.r.chainFetches) > 0 {
			w.t.Errorf("node %s still waits for %v and %v", n.self.ID, n.r.fetching, n.r.chainFetches)
		}
		n.r.mu.Unlock()
	}
}

func (w *simulation) object() chunk.Object {
	return chunk.Object{Key: "p:test", Size: int64(len(w.data)), Validator: "v", Ref: "image/1", OriginZone: w.zone, OriginNode: w.alone}
}

// fetch reads the whole image from a node.
func (w *simulation) fetch(id string) error {
	b, err := w.nodes[id].client.Open(context.Background(), w.named(), 0, -1)
	if err != nil {
		return err
	}
	defer b.Close()
	got := &testkit.Comparison{Want: w.data}
	if _, err := b.WriteTo(got); err != nil {
		return err
	}
	return got.CheckComplete()
}

// storm starts many clients at the same time and returns the number of failures.
func (w *simulation) storm(clients int, ids ...string) (failed int) {
	var wg sync.WaitGroup
	errs := make([]error, clients)
	for i := range clients {
		wg.Go(func() { errs[i] = w.fetch(ids[i%len(ids)]) })
	}
	wg.Wait()
	for i, err := range errs {
		if err != nil {
			failed++
			w.t.Logf("client %d: %v", i, err)
		}
	}
	return failed
}

// once fails if the origin has sent any byte twice.
func (w *simulation) once() {
	w.t.Helper()
	if w.read != int64(len(w.data)) {
		w.t.Errorf("the origin sent %d bytes of an image of %d bytes: %v", w.read, len(w.data), w.readBy)
	}
}

// onceEach fails if a node has read a part of the origin more than once.
func (w *simulation) onceEach() {
	w.t.Helper()
	for p, n := range w.readAt {
		if n > 1 {
			w.t.Errorf("node %s has read the data at offset %d %d times", p.node, p.off, n)
		}
	}
}

func members(n int, zones ...string) (all []placement.Node) {
	for i := range n {
		all = append(all, placement.Node{ID: fmt.Sprintf("node-%02d", i), Zone: zones[i%len(zones)], Weight: 1 << 30, Peer: fmt.Sprintf("%02d:9293", i), State: placement.Ready})
	}
	return all
}

func ids(nodes []placement.Node) (all []string) {
	for _, n := range nodes {
		all = append(all, n.ID)
	}
	return all
}

// Only the nodes of a store's zone read the store, even in an edge zone.
func TestOnlyZoneOfStoreReadsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(8, "a", "b")
		for i := range nodes {
			nodes[i].Edge = nodes[i].Zone == "b"
		}
		w := settle(t, imageSize, nodes...)
		w.zone = "b"
		if failed := w.storm(16, ids(nodes)...); failed > 0 {
			t.Errorf("%d clients failed", failed)
		}
		w.once()
		for _, n := range nodes {
			if read := w.readBy[n.ID]; read > 0 && n.Zone != "b" {
				t.Errorf("node %s of zone %s read %d bytes", n.ID, n.Zone, read)
			}
		}
		w.close()
	})
}

// If only one node has the data, that node reads it for all others.
func TestNodeWithFolderReadsForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(8, "a", "b")
		w := settle(t, imageSize, nodes...)
		w.alone = nodes[3].ID
		if failed := w.storm(16, ids(nodes)...); failed > 0 {
			t.Errorf("%d clients failed", failed)
		}
		w.once()
		if read := w.readBy[w.alone]; read != int64(len(w.data)) {
			t.Errorf("the node with the folder has read %d of %d bytes", read, len(w.data))
		}
		w.close()

		w = settle(t, imageSize, nodes...)
		w.alone = nodes[3].ID
		w.kill(w.alone)
		if err := w.fetch(nodes[0].ID); !errors.Is(err, chunk.ErrUnavailable) {
			t.Errorf("the node with the folder has failed: %v", err)
		}
		now := append(slices.Clone(nodes[:3]), nodes[4:]...)
		for _, n := range now { // every node knows this from the member list
			w.nodes[n.ID].ring.Store(placement.New(now, w.nodes[n.ID].ring.Load()))
		}
		for _, n := range now {
			if err := w.fetch(n.ID); !errors.Is(err, chunk.ErrUnavailable) {
				t.Errorf("the node with the folder has left: %v", err)
			}
		}
		if w.read > 0 {
			t.Errorf("other nodes have read the origin: %v", w.readBy)
		}
		w.close()
	})
}

const imageSize = 40*64<<10 + 777

func clustersOfAllSizes() map[string][]placement.Node {
	return map[string][]placement.Node{
		"3 nodes":               members(3, "a"),
		"8 nodes in 2 zones":    members(8, "a", "b"),
		"many nodes in 3 zones": members(testkit.ManyNodes, "a", "b", "c"),
	}
}

func TestOriginSendsOneCopy(t *testing.T) {
	clusters := clustersOfAllSizes()
	clusters["1 node"] = members(1, "a")
	for name, nodes := range clusters {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := settle(t, imageSize, nodes...)
				if failed := w.storm(2*len(nodes)+3, ids(nodes)...); failed > 0 {
					t.Errorf("%d clients failed", failed)
				}
				w.once()
				t.Logf("%d requests between nodes", w.asks.Load())
				w.close()
			})
		})
	}
}

// A client of the owner and another node that request the same data at the same time share
// one fetch.
func TestClientAndPeerShareFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(2, "a")
		w := settle(t, imageSize, nodes...)
		w.lag = 0
		if failed := w.storm(2, ids(nodes)...); failed > 0 {
			t.Errorf("%d clients failed", failed)
		}
		w.once()
		w.close()
	})
}

func TestNextCandidateContinuesAfterOwnerFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(4, "a", "b")
		w := settle(t, imageSize, nodes...)
		gone := nodes[2].ID
		go func() {
			time.Sleep(30 * time.Millisecond)
			w.kill(gone)
		}()
		if failed := w.storm(9, nodes[0].ID, nodes[1].ID, nodes[3].ID); failed > 0 {
			t.Errorf("%d clients of running nodes failed", failed)
		}
		if w.readBy[gone] == 0 {
			t.Error("the failed node had read nothing: the test proves nothing")
		}
		if over := float64(w.read) / float64(len(w.data)); over > 1.1 || w.read-int64(len(w.data)) > w.readBy[gone] {
			t.Errorf("the origin sent %.2f copies: %v", over, w.readBy)
		}
		w.onceEach()
		w.close()
	})
}

func TestNextCandidateReadsUnresolvedOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(3, "a")
		w := settle(t, imageSize, nodes...)
		w.nodes[nodes[1].ID].noOrigin = true
		// The client requests data that the node owns and that no node has requested before.
		n, asked := w.nodes[nodes[1].ID], 0
		for e := range small.ExtentOf(small.ChunkCount(imageSize)-1) + 1 {
			if asked > 0 || !n.r.OwnsHome(w.object(), e) {
				continue
			}
			asked++
			b, err := n.client.Open(t.Context(), w.object(), small.ChunkOffset(e*small.ChunksPerExtent), 10)
			if err == nil {
				_, err = io.ReadFull(b, make([]byte, 10))
				_ = b.Close()
			}
			if err != nil {
				t.Errorf("a client of the node: %v", err)
			}
		}
		if asked == 0 {
			t.Error("the node owns nothing: the test proves nothing")
		}
		if failed := w.storm(6, ids(nodes)...); failed > 0 {
			t.Errorf("%d clients failed", failed)
		}
		w.once()
		if w.readBy[nodes[1].ID] > 0 {
			t.Error("the node has read the origin")
		}
		w.close()

		w = settle(t, imageSize, nodes...)
		for _, n := range w.nodes {
			n.noOrigin = true
		}
		if err := w.fetch(nodes[0].ID); !errors.Is(err, chunk.ErrUnavailable) {
			t.Errorf("if no node can read the origin: %v", err)
		}
		w.close()
	})
}

// Edge zones and clients never read the origin, even if no other node can.
func TestEdgeZonesAndClientsReadNoOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(4, "core", "edge")
		for i := range nodes {
			nodes[i].Edge = nodes[i].Zone == "edge"
		}
		nodes = append(nodes, placement.Node{ID: "client", Zone: "core", Role: placement.Client, State: placement.Ready, Weight: 1 << 30})
		w := settle(t, imageSize, nodes...)
		if failed := w.storm(10, ids(nodes)...); failed > 0 {
			t.Errorf("%d clients failed", failed)
		}
		w.once()
		for _, n := range nodes {
			if got := w.readBy[n.ID]; got > 0 && (n.Edge || n.Role == placement.Client) {
				t.Errorf("%s has read %d bytes of the origin", n.ID, got)
			}
		}
		w.close()

		w = settle(t, imageSize, nodes...)
		w.kill(nodes[0].ID)
		w.kill(nodes[2].ID)
		for _, id := range []string{nodes[1].ID, "client"} {
			if err := w.fetch(id); !errors.Is(err, chunk.ErrUnavailable) {
				t.Errorf("%s without a home owner: %v", id, err)
			}
		}
		if w.read > 0 {
			t.Errorf("the origin was read: %v", w.readBy)
		}
		w.close()
	})
}

// A new node receives its extents from the previous owners, and nothing from the origin.
func TestNewOwnerReadsFromPreviousOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(4, "a")
		w := settle(t, imageSize, nodes...)
		before := placement.New(nodes[:3], nil)
		for _, d := range nodes[:3] {
			w.nodes[d.ID].ring.Store(before)
		}
		if failed := w.storm(3, ids(nodes[:3])...); failed > 0 {
			t.Fatalf("%d clients failed", failed)
		}
		w.once()
		now := placement.New(nodes, before)
		for _, n := range w.nodes {
			n.ring.Store(now)
		}
		moved := 0
		for e := range small.ExtentOf(small.ChunkCount(int64(len(w.data)))-1) + 1 {
			if o, _ := now.Owner("a", "p:test", e); o.ID == nodes[3].ID {
				moved++
			}
		}
		if moved == 0 {
			t.Fatal("the new node owns nothing: the test proves nothing")
		}
		if failed := w.storm(8, ids(nodes)...); failed > 0 {
			t.Errorf("%d clients failed", failed)
		}
		w.once()
		w.close()
	})
}
