package edge_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/ca"
	"glimpse/cluster/edge"
	"glimpse/cluster/placement"
	"glimpse/cluster/transport"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testCluster simulates the gossip: the nodes of an edge zone know only each other, all
// other nodes know one another.
type testCluster struct {
	t         *testing.T
	ca        *ca.Authority
	authority ca.KeyPair
	linkDelay time.Duration // until a node takes over the link that it has accepted

	mu    sync.Mutex
	nodes map[string]*testNode
}

// testNode is a node of a testCluster, with a real peer client and server.
type testNode struct {
	cluster   *testCluster
	connector *edge.Connector
	peers     *transport.Client
	server    *transport.Server
	stopped   func()

	mu        sync.Mutex
	self      placement.Node
	remote    []placement.Node
	placement *placement.Map
	watchers  cluster.Listeners[[2]*placement.Map]
	dropped   map[string]bool
}

func newTestCluster(t *testing.T) *testCluster {
	p, err := ca.CreateAuthority("test", time.Now(), time.Hour)
	testkit.Must(t, err)
	a, err := ca.LoadAuthority(p)
	testkit.Must(t, err)
	return &testCluster{t: t, ca: a, authority: p, nodes: map[string]*testNode{}}
}

func (cl *testCluster) newIdentity(id string) *ca.Identity {
	cl.t.Helper()
	p, err := cl.ca.Issue("test", id, time.Now(), time.Hour)
	testkit.Must(cl.t, err)
	dir := cl.t.TempDir()
	c := ca.Config{CA: filepath.Join(dir, "ca"), Cert: filepath.Join(dir, "cert"), Key: filepath.Join(dir, "key"), Label: "test", Node: id}
	for name, b := range map[string][]byte{c.CA: cl.authority.Cert, c.Cert: p.Cert, c.Key: p.Key} {
		testkit.Must(cl.t, os.WriteFile(name, b, 0o600))
	}
	i, err := ca.OpenIdentity(c)
	testkit.Must(cl.t, err)
	return i
}

// start adds a node. The test fails if another zone connects directly to an edge node.
func (cl *testCluster) start(id, zone string, isEdge bool) *testNode {
	return cl.startEpoch(id, zone, isEdge, 7)
}

func (cl *testCluster) startEpoch(id, zone string, isEdge bool, epoch uint32) *testNode {
	cl.t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(cl.t, err)
	n := &testNode{cluster: cl, dropped: map[string]bool{}, placement: placement.New(nil, nil)}
	n.self = placement.Node{ID: id, Name: "name of " + id, Zone: zone, Weight: int64(len(id)) << 30, Peer: l.Addr().String(), Epoch: epoch, State: placement.Ready, Edge: isEdge}
	identity := cl.newIdentity(id)
	n.peers = transport.NewClient(transport.ClientConfig{
		Self: id, Identity: identity, StallTimeout: testkit.WaitLimit, ConnectTimeout: 30 * time.Second,
		DialEdge: func(ctx context.Context, at placement.Node) (net.Conn, bool, error) {
			c, ok, err := n.connector.DialEdge(ctx, at)
			if !ok && at.Edge && at.Zone != zone {
				cl.t.Errorf("%s connects directly to %s", id, at.ID)
			}
			return c, ok, err
		},
	})
	n.connector = edge.New(edge.Config{
		Members: n, Peers: n.peers, Log: slog.New(slog.DiscardHandler),
		ServeConn: func(c net.Conn) { n.server.ServeConn(c) },
		ListNodes: func(context.Context) ([]placement.Node, error) { return cl.listDialableNodes(), nil },
	})
	n.server = transport.NewServer(transport.ServerConfig{
		Node: id, Geometry: chunk.Geometry{ChunkSize: 1 << 20, ChunksPerExtent: 4}, Local: cacheStub{n},
		Identity: identity, EdgeRelay: lateRelay{n.connector, cl.linkDelay}, Log: slog.New(slog.DiscardHandler),
	})
	ctx, stop := context.WithCancel(context.Background())
	var all sync.WaitGroup
	all.Go(func() {
		if err := n.server.Serve(l); err != nil {
			cl.t.Error(err)
		}
	})
	all.Go(func() { n.connector.Run(ctx) })
	n.stopped = sync.OnceFunc(func() {
		cl.mu.Lock()
		delete(cl.nodes, id)
		cl.mu.Unlock()
		cl.updatePlacements()
		stop()
		cut, cancel := context.WithCancel(context.Background())
		cancel()
		_ = n.server.Shutdown(cut) // end running requests at once
		n.connector.Close()
		n.peers.Close()
		all.Wait()
	})
	cl.t.Cleanup(n.stopped)
	cl.mu.Lock()
	cl.nodes[id] = n
	cl.mu.Unlock()
	cl.updatePlacements()
	return n
}

// listDialableNodes returns the nodes that accept connections, like the database.
func (cl *testCluster) listDialableNodes() (all []placement.Node) {
	for i := range 3 { // these nodes have failed
		all = append(all, placement.Node{ID: fmt.Sprint("dead-", i), Zone: "a", Peer: "127.0.0.1:1"})
	}
	for _, n := range cl.allNodes() {
		if self := n.Self(); !self.Edge {
			all = append(all, self)
		}
	}
	return all
}

func (cl *testCluster) allNodes() (all []*testNode) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	for _, n := range cl.nodes {
		all = append(all, n)
	}
	return all
}

// updatePlacements lets all nodes see the current members.
func (cl *testCluster) updatePlacements() {
	for _, n := range cl.allNodes() {
		n.updatePlacement()
	}
}

func (n *testNode) Self() placement.Node {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.self
}

func (n *testNode) GossipMembers() (near []placement.Node) {
	self := n.Self()
	for _, o := range n.cluster.allNodes() {
		if s := o.Self(); s.Edge == self.Edge && (!s.Edge || s.Zone == self.Zone) {
			near = append(near, s)
		}
	}
	return near
}

func (n *testNode) Placement() *placement.Map {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.placement
}

func (n *testNode) SetRemoteMembers(nodes []placement.Node) {
	n.mu.Lock()
	n.remote = nodes
	n.mu.Unlock()
	n.updatePlacement()
}

func (n *testNode) updatePlacement() {
	near := n.GossipMembers()
	n.mu.Lock()
	old := n.placement
	n.placement = placement.New(append(near, n.remote...), old)
	same := slices.Equal(old.Nodes(), n.placement.Nodes())
	now := n.placement
	n.mu.Unlock()
	if !same {
		n.watchers.Notify([2]*placement.Map{old, now})
	}
}

func (n *testNode) Watch(fn func(old, now *placement.Map)) (stop func()) {
	return n.watchers.Add(func(r [2]*placement.Map) { fn(r[0], r[1]) })
}

func (n *testNode) setState(s placement.State) {
	n.mu.Lock()
	n.self.State = s
	n.mu.Unlock()
	n.cluster.updatePlacements()
}

func (n *testNode) hasDropped(image string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.dropped[image]
}

// lateRelay is the relay of a node with busy processors.
type lateRelay struct {
	*edge.Connector
	delay time.Duration
}

func (r lateRelay) ServeLink(from string, conn net.Conn) {
	time.Sleep(r.delay)
	r.Connector.ServeLink(from, conn)
}

type cacheStub struct{ node *testNode }

func (l cacheStub) OpenRange(context.Context, cluster.Request, int64, int64) (chunk.Stream, error) {
	return nil, cluster.ErrNotResident
}

func (l cacheStub) Stat(context.Context, chunk.Object) (chunk.Object, error) {
	return chunk.Object{}, cluster.ErrUnresolved
}

func (l cacheStub) Drop(_ context.Context, image string, _ bool) error {
	l.node.mu.Lock()
	defer l.node.mu.Unlock()
	l.node.dropped[image] = true
	return nil
}

// waitForAllMembers waits until every placement contains all nodes in their current state.
func (cl *testCluster) waitForAllMembers() {
	cl.t.Helper()
	testkit.WaitUntil(cl.t, "all placements are current", func() bool {
		var want []placement.Node
		for _, n := range cl.allNodes() {
			want = append(want, n.Self())
		}
		list := placement.New(want, nil).Nodes()
		for _, n := range cl.allNodes() {
			if !slices.Equal(n.Placement().Nodes(), list) {
				return false
			}
		}
		return true
	})
}

// dropBetweenAll sends a request from each node to each other node.
func (cl *testCluster) dropBetweenAll(round string) {
	cl.t.Helper()
	n := 0
	for _, from := range cl.allNodes() {
		for _, to := range cl.allNodes() {
			if from == to {
				continue
			}
			image := fmt.Sprint(round, from.Self().ID, to.Self().ID)
			if err := from.peers.Drop(cl.t.Context(), to.Self(), image, false); err != nil || !to.hasDropped(image) {
				cl.t.Errorf("%s to %s: %v", from.Self().ID, to.Self().ID, err)
			}
			n++
		}
	}
	cl.t.Logf("%d requests", n)
}

// There are two core zones and two edge zones. All nodes must know each other and be able to
// send requests, also through third nodes, and after a node with links has stopped.
func TestEdgeZonesReachWholeCluster(t *testing.T) {
	cl := newTestCluster(t)
	for i, zone := range []string{"a", "b", "a", "b"} {
		cl.start(fmt.Sprint("home-", i), zone, false)
	}
	var edges []*testNode
	for i, zone := range []string{"x", "x", "y"} {
		edges = append(edges, cl.start(fmt.Sprint("edge-", i), zone, true))
	}
	cl.waitForAllMembers()
	for _, n := range edges {
		testkit.WaitUntil(t, "two links", func() bool { return n.connector.LinkCount() == 2 })
	}
	cl.dropBetweenAll("first ")

	edges[0].setState(placement.Draining)
	cl.nodes["home-2"].setState(placement.Warming)
	cl.waitForAllMembers()

	// Stop the node with the most links.
	busiest := cl.nodes["home-0"]
	for _, n := range cl.allNodes() {
		if !n.Self().Edge && n.connector.LinkCount() > busiest.connector.LinkCount() {
			busiest = n
		}
	}
	if busiest.connector.LinkCount() == 0 {
		t.Fatal("no node has a link")
	}
	t.Logf("stopping %s with %d links", busiest.Self().ID, busiest.connector.LinkCount())
	busiest.stopped()
	for _, n := range edges {
		testkit.WaitUntil(t, "two links to other nodes", func() bool { return n.connector.LinkCount() == 2 })
	}
	cl.waitForAllMembers()
	cl.dropBetweenAll("second ")

	// A node that restarts is known again at once.
	edges[2].stopped()
	cl.startEpoch("edge-2", "y", true, 8)
	cl.waitForAllMembers()
}

func TestEdgeNodeIsReachableWhenItBecomesKnown(t *testing.T) {
	cl := newTestCluster(t)
	cl.linkDelay = time.Second
	cl.start("home", "a", false)
	cl.start("edge", "x", true)
	cl.waitForAllMembers()
	cl.dropBetweenAll("first ")
}

// An edge node can only open a link in its own name, and a relay fails without a link.
func TestLinkNeedsOwnCertificate(t *testing.T) {
	cl := newTestCluster(t)
	home := cl.start("home", "a", false)
	for name, c := range map[string]struct {
		self     string
		identity *ca.Identity
	}{
		"another node's name":   {"edge", cl.newIdentity("other")},
		"another cluster's CA":  {"edge", newTestCluster(t).newIdentity("edge")},
		"no link to the node":   {"edge", cl.newIdentity("edge")},
		"no certificate at all": {"edge", nil},
	} {
		p := transport.NewClient(transport.ClientConfig{Self: c.self, Identity: c.identity, ConnectTimeout: 5 * time.Second})
		path := "/glimpse/peer/v1/link"
		if name == "no link to the node" {
			path = "/glimpse/peer/v1/via"
		}
		conn, err := p.OpenConn(t.Context(), home.Self(), path, relayMessage("nobody"))
		if err == nil {
			conn.Close()
			t.Errorf("%s: the connection is accepted", name)
		}
		t.Logf("%s: %v", name, err)
		p.Close()
	}
	if n := home.connector.LinkCount(); n != 0 {
		t.Errorf("%d links", n)
	}
}

func relayMessage(through string) transport.Message { return transport.Message{RelayTo: through} }
