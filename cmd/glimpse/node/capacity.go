package node

import (
	"context"

	"glimpse/cluster"
	"glimpse/cluster/capacity"
	"glimpse/cluster/transport"
	"glimpse/proxy/reports/history"
	"glimpse/proxy/sending/direct"

	"github.com/prometheus/client_golang/prometheus"
)

// openCapacity creates the monitor that finds slow nodes.
func (cl *clusterNode) openCapacity(n *Node) {
	cl.capacity = capacity.New(capacity.Config{
		Members: lazyMembers{cl}, Limit: n.sendRate.Limit, Log: n.log, FarZones: n.config.Cluster.Profile == "wan",
		Traffic: func() capacity.Traffic {
			toClients, clients := n.toClients.Traffic()
			toPeers, peers := cl.toPeers.Traffic()
			return capacity.Traffic{
				Delivered: toClients + toPeers, ToClients: toClients, WaitingPeers: peers, WaitingClients: clients,
			}
		},
		OnFullLink: func(bytes int64) { n.activity.History.AddToPeriod(history.Period{FullLink: bytes}) },
		Ask: func(ctx context.Context, id string, question []byte) ([]byte, error) {
			return cl.ask(ctx, id, transport.CallCapacity, question)
		},
		Discard: func(ctx context.Context, id string, question []byte) error {
			other, err := cl.node(id)
			if err != nil {
				return err
			}
			return cl.peers.AskInPieces(ctx, other, transport.CallFiller, question, func([]byte) {})
		},
	})
	n.inBackground(cl.capacity.Run)
	opts := prometheus.GaugeOpts{Name: "glimpse_node_slowdown", Help: "Factor by which this node sends more slowly than the usual node, else 1."}
	n.metrics.reg.MustRegister(prometheus.NewGaugeFunc(opts, func() float64 { return cl.capacity.Slowdown(n.id) }))
}

// link returns nil without a cluster.
func (cl *clusterNode) link() direct.Link {
	if cl == nil {
		return nil
	}
	return cl.capacity
}

// extentsToCopy returns the popular extents, of which other nodes make second copies. A storm of many images makes all of them
// popular, and their copies would take half of the link from the clients.
func (cl *clusterNode) extentsToCopy() []cluster.Extent {
	popular := cl.router.PopularExtents()
	if len(popular) > 0 && cl.capacity.ClientsNeedLink() {
		return nil
	}
	return popular
}
