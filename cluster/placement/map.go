package placement

import (
	"cmp"
	"slices"
	"strings"

	"glimpse/cachestore/chunk"
)

// Map assigns extents to nodes. It is immutable, and it remembers the assignment before the
// last change.
type Map struct {
	nodes    []Node // sorted by id, each once
	previous *Map
	zones    []string // zones with at least one owner, sorted
	owners   map[string]nodeGroup
	home     nodeGroup // the owners of all zones that are not edge zones
}

// New returns the assignment for a list of nodes. If two entries have the same id, the one
// with the later epoch counts.
//
// prev is the previous assignment, or nil. If prev has the same owners with the same
// weights, New keeps the previous assignment of prev instead. So Previous always returns a
// map that assigns extents differently.
func New(nodes []Node, prev *Map) *Map {
	sorted := slices.Clone(nodes)
	slices.SortFunc(sorted, func(a, b Node) int {
		//mutate:replace TestLatestDescriptionOfNodeIsUsed -cmp => cmp
		return cmp.Or(strings.Compare(a.ID, b.ID), -cmp.Compare(a.Epoch, b.Epoch), compareDescriptions(a, b))
	})
	sorted = slices.CompactFunc(sorted, func(a, b Node) bool { return a.ID == b.ID })

	r := &Map{nodes: sorted, owners: map[string]nodeGroup{}}
	byZone := map[string][]int{}
	var home []int
	for i, n := range sorted {
		if !n.owns() {
			continue
		}
		byZone[n.Zone] = append(byZone[n.Zone], i)
		if !n.Edge {
			home = append(home, i)
		}
	}
	for zone, members := range byZone {
		r.zones = append(r.zones, zone)
		r.owners[zone] = newNodeGroup(sorted, members)
	}
	slices.Sort(r.zones)
	r.home = newNodeGroup(sorted, home)

	switch {
	case prev == nil:
	//mutate:false TestOnlyOnePreviousMapIsKept
	case SameOwnership(r, prev):
		r.previous = prev.previous
	default:
		before := *prev
		before.previous = nil
		r.previous = &before
	}
	return r
}

// compareDescriptions orders two descriptions of the same epoch, so that all nodes choose
// the same one.
func compareDescriptions(a, b Node) int {
	edge := func(n Node) int {
		if n.Edge {
			return 1
		}
		return 0
	}
	return cmp.Or(-cmp.Compare(a.State, b.State), -cmp.Compare(a.Role, b.Role), edge(b)-edge(a), strings.Compare(a.Zone, b.Zone), cmp.Compare(a.Weight, b.Weight),
		strings.Compare(a.Peer, b.Peer), strings.Compare(a.API, b.API), strings.Compare(a.Name, b.Name))
}

// SameOwnership reports whether two maps assign all extents to the same nodes.
func SameOwnership(a, b *Map) bool { return slices.EqualFunc(a.nodes, b.nodes, sameOwnership) }

func sameOwnership(a, b Node) bool {
	return a.ID == b.ID && a.Zone == b.Zone && a.Weight == b.Weight && a.Edge == b.Edge && a.owns() == b.owns()
}

// Owner returns the owner of an extent in a zone, or false if the zone has no owners.
func (r *Map) Owner(zone string, key chunk.Key, extent int) (Node, bool) {
	i := r.owners[zone].owner(hashExtent(key, extent))
	if i < 0 {
		return Node{}, false
	}
	return r.nodes[i], true
}

// Candidates returns up to n nodes of a zone. The first one is the owner. Each of the others
// would own the extent if the nodes before it were gone.
func (r *Map) Candidates(zone string, key chunk.Key, extent, n int) []Node {
	return r.topNodes(r.owners[zone], key, extent, n)
}

// HomeCandidates returns up to n candidates for the home owner of an extent, the home owner
// first. If the store belongs to a zone, the candidates are the nodes of that zone, also of
// an edge zone. The result may be empty.
func (r *Map) HomeCandidates(key chunk.Key, extent, n int, zone string) []Node {
	if zone != "" {
		return r.Candidates(zone, key, extent, n)
	}
	return r.topNodes(r.home, key, extent, n)
}

// HomeCandidatesOf is HomeCandidates for an object. An object in the folder of a single node
// has only that node as a candidate, also while the node drains.
func (r *Map) HomeCandidatesOf(o chunk.Object, extent, n int) []Node {
	//mutate:true cluster/routing.TestNodeWithFolderReadsForOthers
	if o.OriginNode == "" {
		return r.HomeCandidates(o.Key, extent, n, o.OriginZone)
	}
	if at, ok := r.Node(o.OriginNode); ok && at.Role == Member && n > 0 {
		return []Node{at}
	}
	return nil
}

func (r *Map) topNodes(g nodeGroup, key chunk.Key, extent, n int) []Node {
	var room [4]scoredNode
	best := g.candidates(hashExtent(key, extent), n, room[:0])
	nodes := make([]Node, len(best))
	for i, b := range best {
		nodes[i] = r.nodes[b.index]
	}
	return nodes
}

// Zones returns the zones that have owners, sorted. Callers must not change the slice.
func (r *Map) Zones() []string { return r.zones }

// Nodes returns all nodes by id, also those that own nothing. Callers must not change the
// slice.
func (r *Map) Nodes() []Node { return r.nodes }

// Node returns the node with the given id.
func (r *Map) Node(id string) (Node, bool) {
	i, ok := slices.BinarySearchFunc(r.nodes, id, func(n Node, id string) int { return strings.Compare(n.ID, id) })
	if !ok {
		return Node{}, false
	}
	return r.nodes[i], true
}

// Previous returns the map before the last change of ownership, or nil. It describes the
// nodes as they were at that time.
func (r *Map) Previous() *Map { return r.previous }

// Share returns the fraction (0 to 1) of its zone's extents that a node owns.
func (r *Map) Share(id string) float64 {
	n, _ := r.Node(id)
	sum, own := 0.0, 0.0
	for _, m := range r.owners[n.Zone] {
		sum += m.weight
		if r.nodes[m.index].ID == id {
			own = m.weight
		}
	}
	if own == 0 {
		return 0
	}
	return own / sum
}
