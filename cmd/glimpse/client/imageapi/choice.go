package imageapi

import (
	"slices"
	"time"
)

// NodeUse is a node with the way in which a client has used it. The client's lock protects the fields.
type NodeUse struct {
	Node
	Streams int       // open connections
	RetryAt time.Time // end of the delay after the last failure
}

// Use lets a Choice accept the types that embed NodeUse.
func (n *NodeUse) Use() *NodeUse { return n }

// Choice chooses the node for a request.
type Choice[N interface {
	comparable
	Use() *NodeUse
}] struct {
	MaxNodes int          // that share the work; 0: only the nearest one
	Slow     N            // is chosen only if no other one shares the work
	IsSilent func(N) bool // such a node is not ready; may be nil
}

// Among returns one of the nodes, which are ordered by their distance. The nearest nodes that are ready share the work, and the
// one with the fewest connections is chosen. If no node is ready, it returns the node with the earliest RetryAt, if any.
func (c Choice[N]) Among(nodes []N, now time.Time) (best N, ready bool) {
	sharing := c.Sharing(slices.DeleteFunc(slices.Clone(nodes), func(n N) bool {
		return now.Before(n.Use().RetryAt) || c.IsSilent != nil && c.IsSilent(n)
	}))
	if len(sharing) == 0 && len(nodes) > 0 {
		return slices.MinFunc(nodes, func(a, b N) int { return a.Use().RetryAt.Compare(b.Use().RetryAt) }), false
	}
	for i, n := range sharing {
		if i == 0 || best == c.Slow || n != c.Slow && n.Use().Streams < best.Use().Streams {
			best = n
		}
	}
	return best, len(sharing) > 0
}

// Sharing returns the first nodes that share the work: those in the same zone, or else with a similar round trip.
func (c Choice[N]) Sharing(nodes []N) []N {
	for i, n := range nodes {
		first, next := nodes[0].Use(), n.Use()
		isFarther := next.SameZone != first.SameZone || !next.SameZone && next.RTT > 2*first.RTT+2*time.Millisecond
		if i == max(c.MaxNodes, 1) || isFarther {
			return nodes[:i]
		}
	}
	return nodes
}
