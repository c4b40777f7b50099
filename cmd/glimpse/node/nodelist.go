package node

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"strings"
	"sync"

	"glimpse/cluster/placement"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/proxy/api"
)

// nodeLister returns a function that describes this node and the other nodes that serve images.
func nodeLister(cl *clusterNode, c config.Config, id string) func() (api.Node, []api.Node) {
	return func() (api.Node, []api.Node) {
		if cl == nil {
			return api.Node{ID: id, Zone: c.Node.Zone, API: cmp.Or(c.Cluster.Advertise.API, advertisedAddress(c.Listen.API)), State: placement.Ready.String()}, nil
		}
		self := cl.members.Self()
		var others []api.Node
		for _, n := range cl.members.Placement().Nodes() {
			if n.ID == self.ID || n.Role != placement.Member || n.State != placement.Ready || n.API == "" {
				continue
			}
			o := toAPINode(n)
			o.RTT, _ = cl.members.RTT(n.ID)
			others = append(others, o)
		}
		return toAPINode(self), others
	}
}

func toAPINode(n placement.Node) api.Node {
	return api.Node{ID: n.ID, Zone: n.Zone, API: n.API, State: n.State.String(), Edge: n.Edge}
}

// apiAddress returns a function for the address of this node's Image API.
func apiAddress(cl *clusterNode, c config.Config) func() string {
	host, _ := os.Hostname() // if it is unknown, the address contains only the port
	return func() string {
		api := cmp.Or(c.Cluster.Advertise.API, advertisedAddress(c.Listen.API))
		if cl != nil {
			if seen, ok := cl.members.Placement().Node(cl.members.Self().ID); ok {
				api = seen.API // it contains the host that other nodes see
			}
		}
		if strings.HasPrefix(api, ":") {
			api = host + api
		}
		return api
	}
}

// gossipLabel returns the label for gossip messages. An edge zone has its own, because it gossips only within the zone.
func gossipLabel(c config.Config) string {
	if c.Cluster.Edge {
		return c.Cluster.Label + "/" + c.Node.Zone
	}
	return c.Cluster.Label
}

// listGossipAddresses returns the addresses of the nodes with which this node can gossip.
func (cl *clusterNode) listGossipAddresses(ctx context.Context, self string) (all []string, err error) {
	rows, err := cl.nodeTable.LiveNodes(ctx)
	for _, r := range rows {
		edge := r.Role == storage.EdgeRole
		if r.ID != self && edge == cl.isEdge && (!edge || r.Zone == cl.zone) {
			all = append(all, r.Gossip)
		}
	}
	return all, err
}

// listDialableNodes returns the nodes that accept connections from edge zones.
func (cl *clusterNode) listDialableNodes(ctx context.Context) (all []placement.Node, err error) {
	rows, err := cl.nodeTable.LiveNodes(ctx)
	for _, r := range rows {
		if r.Role == placement.Member.String() {
			all = append(all, storage.ToNode(r))
		}
	}
	return all, err
}

// smallestCache is less than the size of any cache. Smaller weights are numbers from a configuration.
const smallestCache = 1 << 20

// weightCheck finds clusters in which only some weights are numbers. Those nodes own almost nothing.
type weightCheck struct {
	numbered bool // node.weight of this node is a number
	log      *slog.Logger
	warn     sync.Once
}

// check logs a warning, once. id is the id of this node.
func (w *weightCheck) check(id string, m *placement.Map) {
	self, ok := m.Node(id)
	if !ok || !w.numbered || self.Role == placement.Client || self.Weight >= smallestCache {
		return
	}
	for _, n := range m.Nodes() {
		if n.Role == placement.Member && n.Weight >= smallestCache {
			w.warn.Do(func() {
				w.log.Warn("this node owns almost no data, because node.weight is a number here and not on all nodes",
					"remedy", "set a percentage such as 200%, or a number on all nodes",
					"weight", self.Weight, "node_without_number", n.Name)
			})
			return
		}
	}
}
