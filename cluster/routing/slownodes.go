package routing

import (
	"slices"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
)

// Values of Config.Slowdown.
const (
	// A node that is muchSlower relays nothing, and the next candidate does its work as an owner. That candidate still gets the
	// node's cached data, so the origin sends each byte once.
	muchSlower = 2.5
	// A node that is tooSlow would be worse than a dead one, so others don't wait for its cached data either.
	tooSlow = 10
)

func (r *Router) isMuchSlower(id string) bool { return r.cfg.Slowdown(id) >= muchSlower }

func (r *Router) isTooSlow(n placement.Node) bool { return r.cfg.Slowdown(n.ID) >= tooSlow }

// mayReplace reports whether another candidate can do the work of an owner. No record says which node has the files that a Glance
// has written.
func (r *Router) mayReplace(kind cluster.OwnerKind) bool {
	return kind != cluster.HomeOwner || !r.cfg.HasOwnFiles
}

// askedOwners returns the first candidates of an extent in the order in which readers ask them.
func (r *Router) askedOwners(current *placement.Map, kind cluster.OwnerKind, o chunk.Object, extent int) []placement.Node {
	nodes := r.candidates(current, kind, o, extent, 1+standbyNodes)
	//mutate:replace TestNextCandidateWorksForSlowOwner i > 0 => false
	if i := slices.IndexFunc(nodes, func(n placement.Node) bool { return !r.isMuchSlower(n.ID) }); i > 0 && r.mayReplace(kind) {
		return slices.Concat(nodes[i:], nodes[:i])
	}
	return nodes
}

// actsFor reports whether this node does the work of the given owner of an extent.
func (r *Router) actsFor(current *placement.Map, owner placement.Node, kind cluster.OwnerKind, o chunk.Object, extent int) bool {
	if r.isMuchSlower(owner.ID) {
		owner = r.askedOwners(current, kind, o, extent)[0]
	}
	return owner.ID == r.cfg.Members.Self().ID
}

// leavesSlowSender reports whether the current step must end, because its node has become too slow and another one can continue.
// An owner gets a second turn after the next candidate.
func (r *failoverStream) leavesSlowSender() bool {
	s, id := r.current, r.LastSender().ID
	if id == "" || s.postponed || r.r.cfg.Slowdown(id) < tooSlow {
		return false
	}
	if s.node.ID == id && len(r.steps) > 0 && r.steps[0].owner == s.owner && r.r.mayReplace(s.owner) {
		s.postponed = true
		r.steps = slices.Concat(r.steps[:1], []step{s}, r.steps[1:])
		return true
	}
	return s.residentOnly && r.end >= 0
}
