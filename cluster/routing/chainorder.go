package routing

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
)

const (
	// maxDepth limits the hops from the owner to a node, because each hop delays the first byte.
	maxDepth = 32
	// maxRelaysTried is the number of relays that may fail a fetch. The owner then sends the chunk.
	maxRelaysTried = 3
	// chainTime ends a chain after the request of its last relay. A later node is in no storm, and the owner answers it sooner.
	chainTime = popularityWindow
	// maxChains and maxLinks bound the memory of an owner. Further fetches get a source, but relay nothing.
	maxChains, maxLinks = 1024, 256
)

// chainOrder is the owner's record of the chain of each chunk.
type chainOrder struct {
	mu     sync.Mutex
	chains *simplelru.LRU[chunkKey, *chain]
}

// chain has the fetches of one chunk in the order of their arrival, after the owner at index 0. The source of a link always has a
// lower index. So the links can't wait in a circle.
type chain struct {
	links []link
	used  time.Time
}

type link struct {
	node   string
	fetch  uint64
	relays bool
	source int // index of a link
	depth  int
	copies int // that the node sends
	tried  int // relays that the fetch has left
}

// assign returns the relay for a request, or nil if the owner sends the chunk. A fetch that asks again has left its source.
// usable must not block.
func (o *chainOrder) assign(key chunkKey, q cluster.Request, usable func(node string) bool) *cluster.OtherOwnerError {
	o.mu.Lock()
	defer o.mu.Unlock()
	c, _ := o.chains.Get(key)
	//mutate:replace TestOwnerSendsChunkItselfAfterPause time.Since(c.used) > chainTime => false
	if c == nil || time.Since(c.used) > chainTime {
		c = &chain{links: []link{{}}}
		o.chains.Add(key, c)
	}
	if q.Chain.Relays {
		c.used = time.Now()
	}
	mayServe := func(i int) bool {
		l := c.links[i]
		//mutate:replace TestOnlySuitableNodesRelay l.relays && =>
		//mutate:replace TestChainsOf200Nodes l.depth < maxDepth => true
		return i == 0 || l.relays && l.depth < maxDepth && l.node != q.From && !slices.Contains(q.Chain.Avoid[:], l.node) && usable(l.node)
	}
	var source int
	if i := slices.IndexFunc(c.links, func(l link) bool { return l.fetch == q.Chain.Fetch && l.node == q.From }); i > 0 {
		source = c.goAround(&c.links[i], mayServe)
	} else if source = c.leastBusy(key.index, mayServe); len(c.links) < maxLinks {
		c.links = append(c.links, link{node: q.From, fetch: q.Chain.Fetch, relays: q.Chain.Relays, source: source, depth: c.links[source].depth + 1})
	}
	from := &c.links[source]
	from.copies++
	if source == 0 {
		return nil
	}
	return &cluster.OtherOwnerError{NodeID: from.node, Fetch: from.fetch, Source: c.links[from.source].node}
}

// leastBusy returns the last link that sends no copy yet. Without one, the nodes take turns from chunk to chunk. Links near the
// owner are preferred then, so that the new branch can grow.
func (c *chain) leastBusy(turn int, mayServe func(int) bool) int {
	cost := func(l link) int { return 2*l.copies + l.depth/(maxDepth/2) }
	var best []int
	for i, l := range slices.Backward(c.links) {
		switch {
		case !mayServe(i):
		case l.copies == 0:
			return i
		case len(best) == 0 || cost(l) < cost(c.links[best[0]]):
			best = append(best[:0], i)
		case cost(l) == cost(c.links[best[0]]):
			best = append(best, i)
		}
	}
	return best[turn%len(best)]
}

// goAround gives a link the source of its former source. The links behind it keep their places.
func (c *chain) goAround(l *link, mayServe func(int) bool) int {
	c.links[l.source].copies--
	c.links[l.source].relays = false
	if l.tried++; l.tried >= maxRelaysTried {
		l.source = 0
	}
	for !mayServe(l.source) {
		l.source = c.links[l.source].source
	}
	return l.source
}

// serveAsOwner returns a range up to the first chunk for which a relay exists.
func (r *Router) serveAsOwner(ctx context.Context, q cluster.Request, off, n int64) (chunk.Stream, error) {
	level := r.ownerLevel(q.Owner)
	//mutate:false TestOnlySuitableNodesRelay
	if q.Chain.Fetch == 0 || n < 0 {
		return level.OpenRange(ctx, q.Object, off, n)
	}
	s := &ownerStream{r: r, request: q, pos: off, end: off + n}
	err := s.assignChunk()
	if err != nil {
		return nil, err
	}
	if s.Stream, err = level.OpenRange(chunk.WithBulk(ctx, true), q.Object, off, n); err != nil {
		return nil, err
	}
	return s, nil
}

// ownerStream enters a fetch into the chain of each chunk when the chunk's turn has come. An earlier entry would let other nodes
// wait for the chunks before it.
type ownerStream struct {
	chunk.Stream
	r                  *Router
	request            cluster.Request
	pos, assigned, end int64
}

// assignChunk returns an error that names the relay for the chunk at pos, if there is one.
func (s *ownerStream) assignChunk() error {
	g, q, current := s.r.cfg.Geometry, s.request, s.r.cfg.Members.Placement()
	index := g.ChunkIndex(s.pos)
	s.assigned = g.ChunkOffset(index + 1)
	relay := s.r.order.assign(chunkKey{q.Owner, q.Object.Key, index}, q, func(id string) bool {
		_, isMember := current.Node(id)
		return isMember && !s.r.isMuchSlower(id)
	})
	if relay == nil {
		return nil
	}
	return relay
}

func (s *ownerStream) Next() (chunk.Piece, error) {
	if s.pos == s.assigned && s.pos < s.end {
		if err := s.assignChunk(); err != nil {
			return chunk.Piece{}, err
		}
	}
	p, err := s.Stream.Next()
	s.pos += p.Len
	return p, err
}
