package routing

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
)

// Level is a cache level of this node that also answers other nodes.
type Level interface {
	chunk.Source
	// OpenResident returns data that the level has, or chunk.ErrNotResident. follow decides
	// for each chunk whether the stream may wait for a running fetch.
	OpenResident(ctx context.Context, o chunk.Object, off, n int64, follow func(index int) bool) (chunk.Stream, error)
	// VerifyResident removes this node's copy of a chunk if its digest is wrong.
	VerifyResident(ctx context.Context, o chunk.Object, index int)
}

// Config configures a Router.
type Config struct {
	Members  cluster.Members
	Peers    cluster.Peers
	Geometry chunk.Geometry
	Origin   chunk.Source // reads the image store; returns chunk.ErrUnresolved if this node can't find the object
	// ReadAhead makes an owner cache a range; see chunk.AheadSource. May be nil.
	ReadAhead func(ctx context.Context, at placement.Node, q cluster.Request, off, n int64) (chunk.Ahead, error)
	// Uploader returns the id of the node that received an upload, or "" if it is unknown.
	// May be nil.
	Uploader func(ctx context.Context, o chunk.Object) (string, error)
	// DescribeNode returns a name of a node for errors, also after the node has left. nil: its id.
	DescribeNode func(ctx context.Context, id string) string
	// IsSlow reports whether each cold read of this node would wait for seconds, as with a slow database. It must not block. nil: never.
	IsSlow       func() bool
	HasOwnFiles  bool          // this node has a folder that no other node reads
	QueryTimeout time.Duration // limit for a peer query; 0: 200 ms
	// A backup request is sent if the first byte takes longer than HedgeAfter (0: 20 ms) and
	// longer than usual, or if an answer pauses for StallAfter (0: 50 ms).
	HedgeAfter, StallAfter time.Duration
	// HedgeInZoneOnly keeps backup requests and chains within the zone, because data from another
	// zone should cross the WAN once.
	HedgeInZoneOnly bool
	// HedgeBudget is the largest share (0 to 1) of requests that get a backup because of a
	// late first byte.
	HedgeBudget float64
	// Slowdown returns the factor by which a node delivers less than comparable nodes. It must not block. nil: all are equal.
	Slowdown func(id string) float64
}

// standbyNodes is the number of candidates after the owner that get peer queries.
const standbyNodes = 2

// Router provides the sources of the cache levels. Bind must be called before the first
// read.
type Router struct {
	cfg        Config
	zone, home Level
	client     Level // nil: see RelayFrom

	popularity popularity
	unreported unreportedReads
	latency    *latencyTracker
	order      chainOrder
	relays     relayMemory
	deliveries *deliveries
	copyFinder chunk.CopyFinder // Config.Origin, or nil

	detours, copyChanges atomic.Int64 // see Stats

	mu           sync.Mutex
	fetching     map[chunkKey]int                             // number of running fetches from the next level
	requesters   *simplelru.LRU[extentKey, []recentRequester] // nodes that requested data which this node did not have
	requestCount uint64                                       // total number of such requests
	unresolved   *simplelru.LRU[chunk.Key, time.Time]         // objects without a known origin on this node, and the time
	uploaders    *simplelru.LRU[chunk.Key, uploaderEntry]
	chainFetches map[uint64]*chainFetch // by id
}

type extentKey struct {
	owner  cluster.OwnerKind
	key    chunk.Key
	extent int
}

type chunkKey struct {
	owner cluster.OwnerKind
	key   chunk.Key
	index int
}

// New returns a router without levels; Bind sets them.
func New(c Config) *Router {
	c.QueryTimeout = cmp.Or(c.QueryTimeout, 200*time.Millisecond)
	//mutate:replace TestLostPacketsCauseNoBackupOnSlowNetwork Or(c.HedgeAfter => Or(0
	c.HedgeAfter, c.StallAfter = cmp.Or(c.HedgeAfter, minHedgeDelay), cmp.Or(c.StallAfter, defaultStallAfter)
	if c.Slowdown == nil {
		c.Slowdown = func(string) float64 { return 1 }
	}
	r := &Router{
		cfg: c, popularity: newPopularity(), latency: newLatencyTracker(c.HedgeBudget), fetching: map[chunkKey]int{},
		requesters: newLRU[extentKey, []recentRequester](maxTrackedExtents), unresolved: newLRU[chunk.Key, time.Time](maxUnresolved),
		uploaders: newLRU[chunk.Key, uploaderEntry](maxUploaders), chainFetches: map[uint64]*chainFetch{},
		order: chainOrder{chains: newLRU[chunkKey, *chain](maxChains)}, deliveries: newDeliveries(),
	}
	r.unreported.reads, r.unreported.due = map[readChunk]chunk.Visit{}, make(chan struct{}, 1)
	r.copyFinder, _ = c.Origin.(chunk.CopyFinder)
	r.latency.minDelay = c.HedgeAfter
	return r
}

// Bind sets the levels that answer other nodes.
func (r *Router) Bind(zone, home Level) { r.zone, r.home = zone, home }

// OwnsZone reports whether this node owns an extent in its zone, or works for a slow owner. It does not block.
func (r *Router) OwnsZone(o chunk.Object, extent int) bool {
	current := r.cfg.Members.Placement()
	n, ok := current.Owner(r.cfg.Members.Self().Zone, o.Key, extent)
	return ok && r.actsFor(current, n, cluster.ZoneOwner, o, extent)
}

// OwnsHome reports whether this node is the home owner of an extent. After this node failed
// to find the object's origin, the result is false for some seconds. It does not block.
func (r *Router) OwnsHome(o chunk.Object, extent int) bool {
	if r.isUnresolved(o.Key) {
		return false
	}
	current := r.cfg.Members.Placement()
	h := current.HomeCandidatesOf(o, extent, 1)
	return len(h) == 1 && r.actsFor(current, h[0], cluster.HomeOwner, o, extent)
}

// ToZone returns the source of the client level: the owners in this zone.
func (r *Router) ToZone() chunk.Source { return ownerSource{r: r, steps: r.zoneSteps} }

// ToHome returns the source of the zone level: the home owners.
func (r *Router) ToHome() chunk.Source {
	return ownerSource{r: r, owner: cluster.ZoneOwner, steps: r.homeSteps}
}

// ToOrigin returns the source of the home level: the image store.
func (r *Router) ToOrigin() chunk.Source {
	return ownerSource{r: r, owner: cluster.HomeOwner, steps: r.originSteps}
}

// ownerSource tries several steps in order.
type ownerSource struct {
	r        *Router
	owner    cluster.OwnerKind // 0: other nodes can't follow the fetch
	steps    func(o chunk.Object, extent int) []step
	retry    bool     // second attempt after wrong data
	badNodes []string // nodes that sent wrong data
}

// OpenRange opens a range within one extent.
func (t ownerSource) OpenRange(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
	g := t.r.cfg.Geometry
	steps := t.steps(o, g.ExtentOf(g.ChunkIndex(off)))
	if t.retry {
		ctx = chunk.WithBulk(ctx, false) // a relay might wait for this attempt
		steps = t.retrySteps(steps)
		t.r.reportSuspectCopies(ctx, t.badNodes, o, off)
	}
	return openFailoverStream(ctx, t.r, t.owner, o, off, n, steps)
}

// zoneSteps asks the owner in this zone, then the next candidates. If the zone has no
// owner that is reachable and can check the data, it asks the home owners.
func (r *Router) zoneSteps(o chunk.Object, extent int) []step {
	current := r.cfg.Members.Placement()
	nodes := r.askedOwners(current, cluster.ZoneOwner, o, extent)
	if len(nodes) == 0 {
		return r.sourceSteps(0, o, extent)
	}
	//mutate:replace TestPreviousOwnersAnswerForWarmingNode extent) => extent)[:0]
	steps := r.warmingSteps(current, cluster.ZoneOwner, nodes[0], o, extent)
	for _, n := range nodes {
		steps = append(steps, r.ownerStep(n, cluster.ZoneOwner))
	}
	//mutate:delete TestHomeOwnersReplaceUnreachableZoneOwners
	for _, s := range r.homeOwnerSteps(o, extent) {
		s.ifUnreachable = true
		steps = append(steps, s)
	}
	return steps
}

// homeSteps sends a peer query in the zone, then asks the home owners.
func (r *Router) homeSteps(o chunk.Object, extent int) []step {
	self, current := r.cfg.Members.Self(), r.cfg.Members.Placement()
	near := current.Candidates(self.Zone, o.Key, extent, 1+standbyNodes)
	near = append(near, r.previousOwners(current, cluster.ZoneOwner, o, extent)...)
	steps := []step{r.queryStep(extentKey{cluster.ZoneOwner, o.Key, extent}, near)}
	if o.FormerKey != "" {
		steps = append(steps, r.formerOwnerStep(cluster.ZoneOwner, current.Candidates(self.Zone, o.FormerKey, extent, 1)))
	}
	return append(steps, r.sourceSteps(cluster.ZoneOwner, o, extent)...)
}

// homeOwnerSteps asks all home candidates in order, because one of them may find an origin
// that the others don't. If all fail, the home level of this node may try. Only the first steps exist
// from the beginning, because most reads need none of the others.
func (r *Router) homeOwnerSteps(o chunk.Object, extent int) []step {
	self, current, unresolved := r.cfg.Members.Self(), r.cfg.Members.Placement(), r.isUnresolved(o.Key)
	ask := func(nodes []placement.Node) (steps []step) {
		for _, n := range nodes {
			if n.ID != self.ID || !unresolved { // ask the others first if this node recently failed
				steps = append(steps, r.ownerStep(n, cluster.HomeOwner))
			}
		}
		return steps
	}
	var steps []step
	first := r.askedOwners(current, cluster.HomeOwner, o, extent)
	if len(first) > 0 {
		steps = r.warmingSteps(current, cluster.HomeOwner, first[0], o, extent)
	}
	return append(append(steps, ask(first)...), step{others: func() []step {
		all := current.HomeCandidatesOf(o, extent, len(current.Nodes()))
		steps := ask(all[len(first):])
		mayReadHere := mayReadAsLastResort(self, o)
		if slices.ContainsFunc(all, func(n placement.Node) bool { return n.ID == self.ID }) {
			mayReadHere = unresolved
		}
		if mayReadHere {
			steps = append(steps, step{open: r.home.OpenRange, lastResort: true})
		}
		return steps
	}})
}

// originSteps sends a peer query to the home candidates, then reads the origin.
func (r *Router) originSteps(o chunk.Object, extent int) []step {
	current := r.cfg.Members.Placement()
	near := current.HomeCandidatesOf(o, extent, 1+standbyNodes)
	near = append(near, r.previousOwners(current, cluster.HomeOwner, o, extent)...)
	//mutate:replace TestNewOwnerReadsFromPreviousOwner near)} => near)}[:0]
	steps := []step{r.queryStep(extentKey{cluster.HomeOwner, o.Key, extent}, near)}
	if o.FormerKey != "" {
		former := o
		former.Key = o.FormerKey
		steps = append(steps, r.formerOwnerStep(cluster.HomeOwner, current.HomeCandidatesOf(former, extent, 1)))
	}
	//mutate:replace TestNewUploadIsReadFromUploadingNode , oneChunk: true =>
	return append(steps, step{open: r.readOrigin, oneChunk: true})
}

// currentNodes returns the current descriptions of the nodes that are still members.
func currentNodes(current *placement.Map, former []placement.Node) (nodes []placement.Node) {
	for _, f := range former {
		if n, ok := current.Node(f.ID); ok {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// ownerStep asks a node as an owner. If that is this node, because ownership has just
// changed, it uses the local level.
func (r *Router) ownerStep(n placement.Node, kind cluster.OwnerKind) step {
	if n.ID == r.cfg.Members.Self().ID {
		return step{owner: kind, open: r.ownerLevel(kind).OpenRange}
	}
	return step{node: n, owner: kind, open: r.askOwner(n, kind, cluster.Chain{})}
}

func (r *Router) askOwner(owner placement.Node, kind cluster.OwnerKind, chain cluster.Chain) openFunc {
	return func(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
		q := r.newRequest(o, kind, false)
		q.Chain = chain
		st, err := r.cfg.Peers.OpenRange(ctx, owner, q, off, n)
		if err == nil {
			r.recordPopularityHint(o, off, st)
		}
		return st, err
	}
}

func (r *Router) newRequest(o chunk.Object, kind cluster.OwnerKind, residentOnly bool) cluster.Request {
	self := r.cfg.Members.Self()
	if o.Purpose == chunk.ForClient {
		o.Purpose = chunk.ForRemoteClient // see ReportReads
	}
	q := cluster.Request{Object: o, Geometry: r.cfg.Geometry, Owner: kind, ResidentOnly: residentOnly, From: self.ID, PeerAddress: self.Peer}
	readsOrigin := mayReadAsLastResort(self, o) && (o.OriginZone == "" || o.OriginZone == self.Zone)
	q.Optional = !r.isSlow() && (kind == cluster.ZoneOwner || kind == cluster.HomeOwner && readsOrigin)
	return q
}

func (r *Router) isSlow() bool { return r.cfg.IsSlow != nil && r.cfg.IsSlow() }

// Declines reports whether a request must get cluster.ErrUnresolved, because the next candidate answers it sooner.
func (r *Router) Declines(q cluster.Request) bool {
	//mutate:false TestSlowNodeServesOnlyNodesThatNeedIt
	if !r.mayReplace(q.Owner) {
		return false
	}
	//mutate:replace TestSlowNodeServesOnlyNodesThatNeedIt q.Optional && =>
	return q.Optional && r.isSlow()
}

// NewReaderRequest returns a request to the reader of an image.
func (r *Router) NewReaderRequest(o chunk.Object) cluster.Request {
	return r.newRequest(o, cluster.Reader, false)
}

func (r *Router) ownerLevel(l cluster.OwnerKind) Level {
	if l == cluster.ZoneOwner {
		return r.zone
	}
	return r.home
}
