package node

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/ca"
	"glimpse/cluster/capacity"
	"glimpse/cluster/edge"
	"glimpse/cluster/membership"
	"glimpse/cluster/placement"
	"glimpse/cluster/rebalancing"
	"glimpse/cluster/roster"
	"glimpse/cluster/routing"
	"glimpse/cluster/transport"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/node/listen"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/sending/delivery"
	"glimpse/registry"
	"glimpse/registry/base/dial"
	"glimpse/registry/base/loopback"

	"golang.org/x/time/rate"
)

// clusterNode contains the connections of this node to its cluster. It is nil without a cluster.
type clusterNode struct {
	members       *membership.Members
	roster        *roster.Roster
	edges         *edge.Connector
	isEdge        bool // the node gossips only within its zone
	zone          string
	peers         *transport.Client
	peerCounter   *countingPeers
	capacity      *capacity.Monitor
	router        *routing.Router
	uploadFetcher *routing.UploadFetcher
	images        imageData
	cache         *cachestore.Store
	uploadLevel   *cachestore.Level // reads new uploads from the nodes that received them
	handover      *handover
	files         *ownFiles
	hasSeeds      bool // cluster.join contains addresses
	server        *transport.Server
	listener      net.Listener
	toPeers       *delivery.Tracker
	identity      *ca.Identity // nil: connections are not encrypted, on loopback only
	heartbeat     *registry.Heartbeat
	nodeTable     registry.Nodes
	fetchLimiter  *rate.Limiter // limits the bytes of new uploads that this node fetches as their owner
	silentNodes   atomic.Int64  // nodes that did not confirm the invalidation of a record in time
}

// newCluster returns nil if the node does not belong to a cluster.
func newCluster(c config.Config, table registry.Nodes) *clusterNode {
	if !c.IsClustered() {
		return nil
	}
	return &clusterNode{nodeTable: table, isEdge: c.Cluster.Edge, zone: c.Node.Zone, hasSeeds: len(c.Cluster.Join) > 0, handover: &handover{drainRequested: make(chan struct{})}}
}

// leaseConfig returns the configuration of the leases, which keep cached records consistent between nodes. Client nodes hold no
// leases.
func (cl *clusterNode) leaseConfig(id string, c config.Config, log *slog.Logger) *registry.Cluster {
	if cl == nil {
		return nil
	}
	return &registry.Cluster{
		Self: id, Nodes: cl.nodeTable, RemoteCaches: cl, Log: log,
		Live:     func() bool { return c.Node.Role != "client" && cl.heartbeat != nil && cl.heartbeat.IsLive() },
		OnSilent: func(string) { cl.silentNodes.Add(1) },
		IsClient: func(r registry.NodeRow) bool {
			n, err := cl.node(r.ID) // in an edge zone, the rows of members and clients have the same role
			return r.Role == placement.Client.String() || err == nil && n.Role == placement.Client
		},
	}
}

// Invalidate makes another node remove an image record from its cache.
func (cl *clusterNode) Invalidate(ctx context.Context, n registry.NodeRow, imageID string, uploaded bool) error {
	return cl.peers.Drop(ctx, storage.ToNode(n), imageID, uploaded)
}

// Others returns the ids of the other nodes.
func (cl *clusterNode) Others() (ids []string) {
	self := cl.members.Self().ID
	for _, n := range cl.members.Placement().Nodes() {
		if n.ID != self {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

func (cl *clusterNode) node(id string) (placement.Node, error) {
	n, ok := cl.members.Placement().Node(id)
	if !ok {
		return n, fmt.Errorf("node %s has left: %w", id, cluster.ErrUnreachable)
	}
	return n, nil
}

// ask sends a question to another node. cluster.ErrUnsupported: the node has no handler for the call.
func (cl *clusterNode) ask(ctx context.Context, id string, c *transport.Call, question []byte) ([]byte, error) {
	n, err := cl.node(id)
	if err != nil {
		return nil, err
	}
	return cl.peers.Ask(ctx, n, c, question)
}

// handle makes this node answer a call, if the node is in a cluster. Each step of New after openCache may add handlers: the
// first request is read after New.
func (cl *clusterNode) handle(c *transport.Call, h transport.Handler) {
	if cl != nil {
		cl.server.Handle(c, h)
	}
}

// Report sends a question to another node, which answers with its function report.
func (cl *clusterNode) Report(ctx context.Context, id string, question []byte) ([]byte, error) {
	return cl.ask(ctx, id, transport.CallReport, question)
}

// statByCoordinator returns a function that sends the first request for an object to the store through one node only.
func (cl *clusterNode) statByCoordinator() origin.StatByCoordinator {
	if cl == nil {
		return nil
	}
	return func(ctx context.Context, o chunk.Object) (chunk.Object, bool, error) {
		return cl.router.StatByCoordinator(ctx, o)
	}
}

// keepsCopy returns a function that reports whether this node keeps the second copy of an extent in its zone.
func (cl *clusterNode) keepsCopy() func(chunk.Object, int) bool {
	if cl == nil {
		return nil
	}
	return func(o chunk.Object, extent int) bool {
		return rebalancing.KeepsCopy(cl.members.Placement(), cl.members.Self(), o, extent)
	}
}

// ownsExtent returns a function that reports whether this node owns an extent for its zone or for all. nil: it owns all.
func (cl *clusterNode) ownsExtent() func(chunk.Object, int) bool {
	if cl == nil {
		return nil
	}
	return func(o chunk.Object, extent int) bool {
		self, now := cl.members.Self().ID, cl.members.Placement()
		zone, _ := now.Owner(cl.zone, o.Key, extent)
		home := now.HomeCandidatesOf(o, extent, 1)
		return zone.ID == self || len(home) == 1 && home[0].ID == self
	}
}

// peerPause limits the wait for a node that receives nothing of a finished answer. Such a node has asked another one by then.
const peerPause = 10 * time.Second

// openTransport creates the server and the client for other nodes, which do not know this node yet.
func (cl *clusterNode) openTransport(ctx context.Context, n *Node, images imageData) (err error) {
	c, id, g := n.config, n.id, n.settings.Geometry
	if t := c.Cluster.TLS; t.CA != "" {
		if cl.identity, err = ca.OpenIdentity(ca.Config{CA: t.CA, Cert: t.Cert, Key: t.Key, Label: c.Cluster.Label, Node: id}); err != nil {
			return err
		}
	}
	ln, err := listen.TCP(ctx, c.Listen.Peer)
	if err != nil {
		return fmt.Errorf("listen.peer: %w", err)
	}
	var dialPeer func(context.Context, string, string) (net.Conn, error)
	//mutate:false cmd/tests/systest/node.TestOtherAccountsCannotUseClusterWithoutKeys
	if cl.identity == nil { // without certificates, the account of the other side decides
		guard := loopback.NewGuard()
		ln = guard.Protect(ln, n.log)
		dialPeer = func(ctx context.Context, _, address string) (net.Conn, error) {
			return guard.Dial(ctx, dial.Dialer{}.DialContext, address)
		}
	}
	cl.toPeers = delivery.New(delivery.Config{MaxPause: peerPause, MaxKept: c.Limits.MaxPaused})
	cl.listener = cl.toPeers.Track(ln, cl.identity != nil)
	n.onClose(func(context.Context) error { return ignoreClosed(cl.listener.Close()) })
	pace := profileTimeouts[c.Cluster.Profile]
	if c.Cluster.Edge {
		pace = profileTimeouts["wan"]
	}
	cl.peers = transport.NewClient(transport.ClientConfig{
		//mutate:replace cmd/tests/systest/cluster.TestTrialStaysOutOfProduction/this_version c.Trial => false
		Trial: c.Trial,
		Self:  id, Identity: cl.identity, Log: n.log, StallTimeout: pace.stall, ConnectTimeout: pace.connect, Compress: func(n placement.Node) bool { return n.Zone != c.Node.Zone },
		OverWAN:  c.Cluster.Profile == "wan" || c.Cluster.Edge,
		Dial:     dialPeer,
		DialEdge: func(ctx context.Context, n placement.Node) (net.Conn, bool, error) { return cl.edges.DialEdge(ctx, n) },
	})
	n.onClose(func(context.Context) error { cl.peers.Close(); return nil })
	cl.fetchLimiter = rate.NewLimiter(rate.Inf, 0)
	if most := int(c.Cluster.RebalanceRate); most > 0 {
		cl.fetchLimiter = rate.NewLimiter(rate.Limit(most), int(g.ChunkSize))
	}
	cl.edges = edge.New(edge.Config{Members: lazyMembers{cl}, Peers: cl.peers, ServeConn: func(c net.Conn) { cl.server.ServeConn(c) }, ListNodes: cl.listDialableNodes, Log: n.log})
	n.onClose(func(context.Context) error { cl.edges.Close(); return nil })
	cl.openCapacity(n)
	cl.peerCounter = &countingPeers{Peers: n.tracer.Peers(cl.peers), zone: c.Node.Zone}
	cl.router = routing.New(routing.Config{
		Members: lazyMembers{cl}, Peers: cl.peerCounter, Geometry: g, Origin: images.Source, QueryTimeout: pace.query, HedgeAfter: pace.hedge, StallAfter: pace.hedgeStalled, HedgeInZoneOnly: pace.hedgeInZoneOnly,
		HedgeBudget: float64(c.Cluster.HedgeBudget), Uploader: images.Uploader, IsSlow: n.db.IsSlow, Slowdown: cl.capacity.Slowdown,
		ReadAhead:    cl.peers.ReadAhead,
		HasOwnFiles:  slices.ContainsFunc(n.stores.All(), func(st origin.Store) bool { return st.Unshared }),
		DescribeNode: func(ctx context.Context, id string) string { return storage.DescribeNode(ctx, n.db, id) },
	})
	cl.images = images
	cl.server = transport.NewServer(transport.ServerConfig{
		//mutate:replace cmd/tests/systest/cluster.TestTrialStaysOutOfProduction/this_version c.Trial => false
		Trial: c.Trial,
		//mutate:replace TestConfiguredSecretsProtectConnectionsBetweenNodes Identity: cl.identity, =>
		Node: id, Geometry: g, Local: n.tracer.LocalCache(images.Peers), Inventory: cl.handover, Identity: cl.identity, Log: n.log, EdgeRelay: cl.edges,
		StoreWork: n.stores.StoreWork(), SendRate: &n.sendRate, WrapBody: delivery.InBatches,
	})
	cl.handle(transport.CallCapacity, cl.capacity.Answer)
	cl.handle(transport.CallFiller, capacity.Filler)
	cl.handle(transport.CallReport, n.report)
	cl.handle(transport.CallHistory, n.activity.Answer)
	cl.handle(transport.CallSupport, n.supportReport)
	cl.handle(transport.CallDiagnosis, n.questions.answer)
	if n.delegate != nil {
		cl.server.HandleWithSender(transport.CallDelegate, n.delegate.Answer)
	}
	return nil
}

// timeouts control requests to other nodes. 0 selects the default of the packages transport and routing.
type timeouts struct {
	query, stall, connect, hedge, hedgeStalled time.Duration
	hedgeInZoneOnly                            bool
}

// On a WAN, a handshake takes longer than a query on a LAN. One lost packet costs up to half a second, two cost a second.
var profileTimeouts = map[string]timeouts{"wan": {
	query: time.Second, stall: 4 * time.Second, connect: 5 * time.Second, hedge: 250 * time.Millisecond, hedgeStalled: 500 * time.Millisecond,
	hedgeInZoneOnly: true,
}}

// lazyMembers gives access to the membership, which joinCluster creates last.
type lazyMembers struct{ cl *clusterNode }

func (l lazyMembers) Self() placement.Node            { return l.cl.members.Self() }
func (l lazyMembers) Placement() *placement.Map       { return l.cl.members.Placement() }
func (l lazyMembers) GossipMembers() []placement.Node { return l.cl.members.GossipMembers() }

func (l lazyMembers) SetRemoteMembers(nodes []placement.Node) { l.cl.members.SetRemoteMembers(nodes) }

func (l lazyMembers) Watch(fn func(old, now *placement.Map)) (stop func()) {
	return l.cl.members.Watch(fn)
}

// joinCluster starts the gossip. It is the last step of the start, because other nodes send requests from now on.
func (n *Node) joinCluster(ctx context.Context) error {
	if n.cluster == nil {
		return nil
	}
	cl, c, id := n.cluster, n.config, n.id
	cl.uploadFetcher = cl.newUploadFetcher(c, n.log)
	epoch, err := datadir.IncrementEpoch(c.DataDir)
	if err != nil {
		return err
	}
	if n.saved != nil {
		//mutate:delete TestSiteStartsWithoutItsDatabase
		n.saved.SetEpoch(ctx, epoch)
	}
	listAddresses := func(ctx context.Context) ([]string, error) {
		return n.saved.Remember("gossip addresses", func() ([]string, error) { return cl.listGossipAddresses(ctx, id) })
	}
	if err := n.stores.Announce(ctx, epoch); err != nil {
		return err
	}
	cl.members, err = membership.New(membership.Config{
		//mutate:replace cmd/tests/systest/cluster.TestTrialStaysOutOfProduction/this_version c.Trial => false
		Trial: c.Trial,
		Self:  describeSelf(c, id, epoch), Bind: c.Listen.Gossip, Advertise: c.Cluster.Advertise.Gossip, Label: gossipLabel(c),
		//mutate:replace TestConfiguredSecretsProtectConnectionsBetweenNodes Keyring: c.Cluster.KeyringFile, =>
		Keyring: c.Cluster.KeyringFile, Join: c.Cluster.Join, ListAddresses: listAddresses, Profile: c.Cluster.Profile, Log: n.log,
		//mutate:replace cmd/tests/systest/node.TestOtherAccountsCannotUseClusterWithoutKeys loopback.NewGuard() => nil
		Guard: loopback.NewGuard(),
	})
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	n.onClose(func(context.Context) error { cl.members.Close(); return nil })
	n.openRoster()
	weights := weightCheck{numbered: c.Node.Weight.IsNumber(), log: n.log}
	stop := cl.members.Watch(func(old, now *placement.Map) {
		weights.check(id, now)
		for _, former := range old.Nodes() {
			if _, ok := now.Node(former.ID); !ok {
				cl.peers.Forget(former.ID)
			}
		}
	})
	n.onClose(func(context.Context) error { stop(); return nil })
	weights.check(id, cl.members.Placement())
	cl.heartbeat = registry.NewHeartbeat(cl.nodeTable, func() registry.NodeRow { return cl.nodeRow(c) }, n.log)
	return nil
}

// nodeRow returns the row of this node for the node table in the database.
func (cl *clusterNode) nodeRow(c config.Config) registry.NodeRow {
	n := cl.members.Self()
	if seen, ok := cl.members.Placement().Node(n.ID); ok {
		n.Peer, n.API = seen.Peer, seen.API // these addresses contain the host that other nodes see
	}
	r := registry.NodeRow{
		ID: n.ID, Name: n.Name, Zone: n.Zone, Gossip: cl.members.Address(), Peer: n.Peer, API: n.API, Epoch: n.Epoch,
		Role: n.Role.String(), State: n.State.String(), Stores: slices.Sorted(maps.Keys(c.Stores)), Lease: c.Registry.MaxStaleness,
	}
	//mutate:false TestSiteStartsWithoutItsDatabase
	if c.Registry.OutageGrace > 0 { // saved records need each invalidation, however short max_staleness is
		r.Lease = max(r.Lease, registry.InvalidationTime)
	}
	if n.Role == placement.Client {
		r.Lease = 0
	}
	if n.Edge {
		r.Role = storage.EdgeRole
	}
	return r
}

// describeSelf returns the description of this node for other nodes.
func describeSelf(c config.Config, id string, epoch uint32) placement.Node {
	n := placement.Node{
		ID: id, Name: c.NodeName(), Zone: c.Node.Zone, Weight: c.Node.Weight.Of(c.Cache.Disk.Size + c.Cache.Memory.Size), Epoch: epoch, Edge: c.Cluster.Edge,
		Peer: cmp.Or(c.Cluster.Advertise.Peer, advertisedAddress(c.Listen.Peer)), API: cmp.Or(c.Cluster.Advertise.API, advertisedAddress(c.Listen.API)),
	}
	if c.Node.Role == "client" {
		n.Role = placement.Client
	}
	return n
}

// advertisedAddress returns an address without a host if the node listens on all: others know the host from the gossip.
func advertisedAddress(listen string) string {
	host, port, err := net.SplitHostPort(listen)
	if err == nil && (host == "0.0.0.0" || host == "::" || host == "") {
		return ":" + port
	}
	return listen
}

// newLevels creates the three levels of the cache, and the parts that copy extents between nodes.
func (cl *clusterNode) newLevels(s *cachestore.Store, c rebalancing.Config) (client *cachestore.Level) {
	home := s.NewLevel("home", cl.router.ToOrigin())
	zone := s.NewLevelWithRemote("zone", home, cachestore.Remote{Source: cl.router.ToHome(), Owns: cl.router.OwnsHome})
	client = s.NewLevelWithRemote("client", zone, cachestore.Remote{
		Source: cl.router.ToZone(), Owns: cl.router.OwnsZone,
		// Extents of other nodes stay in memory, and are written to disk only if they are popular.
		KeepOnDisk: cl.router.IsPopular, OnRead: cl.router.RecordRead, Storms: true,
	})
	cl.router.Bind(zone, home)
	cl.router.RelayFrom(client)
	s.SetCluster(cl.router)
	cl.handle(transport.CallReads, func(_ context.Context, report []byte) ([]byte, error) {
		return nil, cl.router.ReceiveReport(report, s.AddReads)
	})
	cl.cache, cl.uploadLevel = s, s.NewLevel("fresh", uploadSource{cl})
	c.Members, c.Peers, c.Cache, c.Popular = lazyMembers{cl}, copyPeers{cl.peers, cl}, rebalancingCache{s, zone}, cl.extentsToCopy
	c.IsArriving = client.IsFetching
	cl.handover.Rebalancer, cl.handover.Replicator, cl.handover.cache = rebalancing.New(c), rebalancing.NewReplicator(c), s
	return client
}

// reportReads tells the owners what the clients of this node read, until ctx ends.
func (cl *clusterNode) reportReads(ctx context.Context) {
	cl.router.SendReports(ctx, func(ctx context.Context, to placement.Node, report []byte) error {
		_, err := cl.peers.Ask(ctx, to, transport.CallReads, report)
		return err
	})
}

// setState tells the other nodes whether this node holds its extents, or wants to hand them over.
func (cl *clusterNode) setState(ctx context.Context, state placement.State, log *slog.Logger) {
	if err := cl.members.SetState(ctx, state); err != nil {
		log.Warn("other nodes do not know the state of this node yet; the gossip repeats the message", "state", state.String(), "error", err)
	}
}
