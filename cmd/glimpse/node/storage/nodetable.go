package storage

import (
	"context"
	"time"

	"glimpse/cluster/placement"
	"glimpse/registry"
	"glimpse/registry/sqlstore"
)

// EdgeRole marks nodes of edge zones in the node table. Nodes of other zones can't connect to them.
const EdgeRole = "edge"

// ToNode converts a row of the node table for requests to the node.
func ToNode(r registry.NodeRow) placement.Node {
	return placement.Node{ID: r.ID, Name: r.Name, Zone: r.Zone, Peer: r.Peer, Edge: r.Role == EdgeRole}
}

// nodeNameTimeout limits the query for a name, which only improves a message.
const nodeNameTimeout = time.Second

// DescribeNode returns the name and the id of a node that may have stopped, or only the id.
func DescribeNode(ctx context.Context, db *sqlstore.DB, id string) string {
	ctx, cancel := context.WithTimeout(ctx, nodeNameTimeout)
	defer cancel()
	if name, err := db.Nodes.NodeName(ctx, id); err == nil && name != "" {
		return name + " (" + id + ")"
	}
	return id
}
