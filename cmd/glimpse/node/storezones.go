package node

import (
	"context"
	"slices"

	"glimpse/cluster/placement"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/image"
)

// isZoneRunning reports whether the gossip knows a node of the zone that reads stores.
func (cl *clusterNode) isZoneRunning(zone string) bool {
	//mutate:true TestNodeNoticesZoneThatLeaves
	return cl == nil || cl.members == nil || slices.Contains(cl.members.Placement().Zones(), zone)
}

// hasNodes reports whether a node of the store's zone runs with the store. Earlier versions count: they audit and hash, too.
func (n *Node) hasNodes(ctx context.Context, st *origin.Store) (bool, error) {
	rows, err := n.db.Nodes.LiveNodes(ctx)
	return slices.ContainsFunc(rows, func(r registry.NodeRow) bool {
		//mutate:replace TestStoreIsLeftToMembersOfItsZone r.Zone == st.Zone => true
		//mutate:replace TestStoreIsLeftToMembersOfItsZone placement.Client.String() => "none"
		//mutate:replace TestStoreIsLeftToMembersOfItsZone slices.Contains(r.Stores, st.ID) => true
		return r.Zone == st.Zone && r.Role != placement.Client.String() && slices.Contains(r.Stores, st.ID)
	}), err
}

// mayFetchUpload reports whether nodes of a zone can be home owners of a new upload.
func (s *imageService) mayFetchUpload(m image.Image, zone string) bool {
	return slices.ContainsFunc(m.Locations, func(l image.Location) bool {
		st := s.imageStores.Of(l)
		//mutate:true TestStoreIsLeftToMembersOfItsZone
		//mutate:replace TestStoreIsLeftToMembersOfItsZone st.Zone == "" => false
		//mutate:replace TestStoreIsLeftToMembersOfItsZone st.Zone == zone => false
		return st == nil || st.Zone == "" || st.Zone == zone
	})
}
