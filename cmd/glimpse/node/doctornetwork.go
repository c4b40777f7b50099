package node

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/cmd/glimpse/ops/doctor"
)

func doctorMember(m placement.Node) doctor.Member {
	return doctor.Member{ID: m.ID, Name: cmp.Or(m.Name, m.ID), Address: m.Peer, Stopping: m.State == placement.Draining}
}

// doctorNetwork returns nil for a single node.
func (n *Node) doctorNetwork() *doctor.Network {
	cl := n.cluster
	if cl == nil {
		return nil
	}
	return &doctor.Network{
		Address: cl.members.Address(), Peers: n.gossipPeers, IsSilentByUDP: cl.members.IsSilentByUDP,
		CannotStepAside: n.cannotStepAside(&n.aside.untold), IsOnlyServer: n.cannotStepAside(&n.aside.single),
		IsReachable: func(ctx context.Context, id string) bool {
			at, err := cl.node(id)
			if err != nil { // the node has just left
				return true
			}
			err = cl.peers.Ping(ctx, at)
			return !errors.Is(err, cluster.ErrUnreachable) || errors.Is(err, cluster.ErrUnsupported)
		},
	}
}

// gossipPeers adds the nodes that only the database knows. An edge zone has a gossip of its own.
func (n *Node) gossipPeers(ctx context.Context) (self doctor.Peer, others []doctor.Peer) {
	members := n.cluster.members
	describe := func(m placement.Node, gossip string, inGossip bool) doctor.Peer {
		return doctor.Peer{Member: doctorMember(m), Gossip: gossip, Client: m.Role == placement.Client, InGossip: inGossip}
	}
	own := members.Self()
	for _, m := range members.Placement().Nodes() {
		if address := members.AddressOf(m.ID); address != "" && m.ID != n.id {
			others = append(others, describe(m, address, true))
		}
	}
	if n.config.Registry.Upstream == "" {
		ctx, cancel := context.WithTimeout(ctx, doctor.ContactTime/2)
		defer cancel()
		rows, _ := n.db.Nodes.LiveNodes(ctx) // the check of the database reports the error
		for _, row := range rows {
			m := storage.ToNode(row)
			isKnown := m.ID == n.id || slices.ContainsFunc(others, func(p doctor.Peer) bool { return p.ID == m.ID })
			if !isKnown && m.Edge == own.Edge && (!own.Edge || m.Zone == own.Zone) {
				p := describe(m, row.Gossip, false)
				p.Client, p.Stopping = row.Role == placement.Client.String(), row.State == placement.Draining.String()
				others = append(others, p)
			}
		}
	}
	return describe(own, members.Address(), true), others
}
