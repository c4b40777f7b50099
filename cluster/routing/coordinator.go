package routing

import (
	"context"
	"errors"
	"fmt"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
)

// StatByCoordinator makes the coordinator of an object determine its size and validator. ok
// is false if this node is the coordinator and must do it itself.
//
// The key of the object is not known yet, so its Ref selects the coordinator. If the
// coordinator is unreachable or can't resolve the object, the next home candidate is asked,
// because not every node may have the store. If all fail, this node tries, unless it never
// reads an origin or the object is in the folder of another node.
func (r *Router) StatByCoordinator(ctx context.Context, o chunk.Object) (found chunk.Object, ok bool, err error) {
	self := r.cfg.Members.Self()
	lastErr, unreachable, current := cluster.ErrUnresolved, 0, r.cfg.Members.Placement()
	for _, n := range coordinators(current, o) {
		if n.ID == self.ID {
			return o, false, nil
		}
		found, err := r.cfg.Peers.Stat(ctx, n, o)
		if err == nil {
			return found, true, nil
		}
		if ctx.Err() != nil {
			return o, false, context.Cause(ctx)
		}
		if !isRetryable(err) {
			return o, false, err
		}
		lastErr = err
		if !errors.Is(err, cluster.ErrUnresolved) {
			unreachable++
		}
		if unreachable > standbyNodes {
			break
		}
	}
	if !mayReadAsLastResort(self, o) {
		return o, false, fmt.Errorf("%w: %w", chunk.ErrUnavailable, lastErr)
	}
	return o, false, nil
}

// coordinators returns the home candidates of an object whose key is not known yet.
func coordinators(current *placement.Map, o chunk.Object) []placement.Node {
	o.Key = chunk.Key("ref:" + o.Ref)
	return current.HomeCandidatesOf(o, 0, len(current.Nodes()))
}

// mayReadAsLastResort reports whether a node turns to its own origin after all home candidates have failed. For a store with a
// zone, an edge node does so too: its origin continues from a copy in another zone, through the nodes of that zone.
func mayReadAsLastResort(self placement.Node, o chunk.Object) bool {
	return o.OriginNode == "" && self.Role == placement.Member && (!self.Edge || o.OriginZone != "")
}
