package routing

import (
	"context"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
)

const (
	requesterTTL           = 10 * time.Second
	maxTrackedExtents      = 4096
	maxRequestersPerExtent = 16
	maxQueryRounds         = 4 // limit for a fetch that other requests or damaged copies delay again and again
)

// queryStep returns a step that asks the given nodes for a resident copy.
func (r *Router) queryStep(p extentKey, near []placement.Node) step {
	return step{residentOnly: true, open: func(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
		return r.queryInOrder(ctx, p, near, o, off, n)
	}}
}

// noCopyError says that no node has a copy.
type noCopyError struct {
	owner        cluster.OwnerKind
	requestCount uint64 // value of Router.requestCount when the query ended
}

func (*noCopyError) Error() string { return cluster.ErrNotResident.Error() }
func (*noCopyError) Unwrap() error { return cluster.ErrNotResident }

// beginFetch marks chunks as being fetched from the next level. It returns false if another
// node requested the extent after the peer query ended, because that node may have started
// the same fetch. noCopy is nil if there was no query.
func (r *Router) beginFetch(p extentKey, noCopy *noCopyError, from, to int) bool {
	self, current := r.cfg.Members.Self().ID, r.cfg.Members.Placement()
	r.mu.Lock()
	defer r.mu.Unlock()
	//mutate:false TestConcurrentQueriesDetectEachOther
	if noCopy != nil && len(r.recentRequestersLocked(p, noCopy.requestCount, self, current)) > 0 {
		return false
	}
	r.countFetches(p, from, to, 1)
	return true
}

// endFetch removes the marks of beginFetch.
func (r *Router) endFetch(p extentKey, from, to int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.countFetches(p, from, to, -1)
}

// countFetches changes the number of fetches of each chunk. The caller holds mu.
func (r *Router) countFetches(p extentKey, from, to, by int) {
	for i := from; i < to; i++ {
		w := chunkKey{p.owner, p.key, i}
		if r.fetching[w] += by; r.fetching[w] == 0 {
			delete(r.fetching, w)
		}
	}
}

// queryInOrder asks the nodes in near. Then it asks nodes that requested the extent in the
// meantime. Within QueryTimeout it may ask a node again, because that node may have started
// to fetch the data.
func (r *Router) queryInOrder(ctx context.Context, p extentKey, near []placement.Node, o chunk.Object, off, n int64) (chunk.Stream, error) {
	asked := map[string]bool{r.cfg.Members.Self().ID: true}
	known, began := "", time.Now()
	if p.owner == cluster.HomeOwner {
		//mutate:delete TestNewUploadIsReadFromUploadingNode
		for _, n := range r.uploaderNode(ctx, o) {
			near = append(near, n)
			if r.uploaderMayHelp(o.Key) {
				known = n.ID
			}
		}
	}
	requesters, count := r.recentRequesters(p, 0)
	for nodes := append(near, requesters...); ; {
		var fresh []placement.Node
		for _, node := range nodes {
			if !asked[node.ID] {
				asked[node.ID] = true
				fresh = append(fresh, node)
			}
		}
		if len(fresh) == 0 {
			if p.owner == cluster.HomeOwner { // only the home level asks the uploading node
				r.recordUploaderAnswer(o.Key, "")
			}
			return nil, &noCopyError{p.owner, count}
		}
		if st := r.queryPeers(ctx, p, fresh, known, o, off, n); st != nil {
			r.recordUploaderAnswer(o.Key, st.from.ID)
			return st, nil
		}
		known = "" // the uploading node has answered
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		nodes, count = r.recentRequesters(p, count)
		if time.Since(began) < r.cfg.QueryTimeout {
			for _, n := range nodes {
				//mutate:delete TestConcurrentQueriesDetectEachOther
				asked[n.ID] = false
			}
		}
	}
}

// Serve answers a request of another node. A request for resident data may follow a fetch
// that has begun. While this node is still asking others, only nodes with larger ids may
// follow. Otherwise two nodes could wait for each other.
func (r *Router) Serve(ctx context.Context, q cluster.Request, off, n int64) (chunk.Stream, error) {
	if q.Follow != 0 {
		return r.serveAsRelay(ctx, q, off, n)
	}
	l := r.ownerLevel(q.Owner)
	g := r.cfg.Geometry
	p := extentKey{q.Owner, q.Object.Key, g.ExtentOf(g.ChunkIndex(off))}
	if !q.ResidentOnly {
		//mutate:false TestOwnerReportsPopularData
		popular := r.popularity.recordRequest(p, q.Object, q.From)
		st, err := r.serveAsOwner(ctx, q, off, n)
		if err == nil && popular {
			st = cluster.PopularStream{Stream: st}
		}
		return st, err
	}
	//mutate:false TestDamagedChunkIsReplaced
	if q.SuspectCopy {
		l.VerifyResident(ctx, q.Object, g.ChunkIndex(off))
	}
	first := r.cfg.Members.Self().ID < q.From
	//mutate:replace TestSpreadingMemberListReadsOriginOnce first => first || true
	follow := func(index int) bool { return first || r.isFetching(q.Owner, q.Object, index) }
	st, err := l.OpenResident(ctx, q.Object, off, n, follow)
	if err != nil && !q.SuspectCopy {
		r.rememberRequester(p, q.From, q.PeerAddress)
		//mutate:false TestRunningFetchIsFollowed
		if follow(g.ChunkIndex(off)) { // The fetch began before this node remembered the requester, so it did not ask the requester.
			st, err = l.OpenResident(ctx, q.Object, off, n, follow)
		}
	}
	return st, err
}

// isFetching reports whether a chunk is being fetched from the next level. If this node is
// also the home owner, the home level does the fetch for the zone level.
func (r *Router) isFetching(kind cluster.OwnerKind, o chunk.Object, index int) bool {
	if r.OwnsHome(o, r.cfg.Geometry.ExtentOf(index)) {
		kind = cluster.HomeOwner
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.fetching[chunkKey{kind, o.Key, index}] > 0
}

// recentRequester is a node that requested data which this node did not have.
type recentRequester struct {
	id, peer string // peer is the address that the node named
	at       time.Time
	number   uint64 // value of Router.requestCount after the request
}

// rememberRequester stores a node that requested data which this node does not have.
func (r *Router) rememberRequester(p extentKey, id, peer string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	previous, _ := r.requesters.Get(p)
	r.requestCount++
	now := []recentRequester{{id, peer, time.Now(), r.requestCount}} // latest first
	for _, q := range previous {
		if q.id != id && len(now) < maxRequestersPerExtent && time.Since(q.at) <= requesterTTL {
			now = append(now, q)
		}
	}
	r.requesters.Add(p, now)
}

// recentRequesters returns the nodes that requested an extent after request number `after`,
// and the current number. Nodes that are missing in the member list are included with the
// address that they named: a node that sends requests is alive.
func (r *Router) recentRequesters(p extentKey, after uint64) (nodes []placement.Node, count uint64) {
	self, current := r.cfg.Members.Self().ID, r.cfg.Members.Placement()
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.recentRequestersLocked(p, after, self, current), r.requestCount
}

// recentRequestersLocked is recentRequesters for callers that hold mu.
func (r *Router) recentRequestersLocked(p extentKey, after uint64, self string, current *placement.Map) (nodes []placement.Node) {
	all, _ := r.requesters.Peek(p)
	for _, a := range all {
		if a.number <= after || a.id == self || time.Since(a.at) > requesterTTL {
			continue
		}
		if n, ok := current.Node(a.id); ok {
			nodes = append(nodes, n)
		} else if a.peer != "" {
			//mutate:delete TestConcurrentQueriesDetectEachOther
			nodes = append(nodes, placement.Node{ID: a.id, Peer: a.peer})
		}
	}
	return nodes
}
