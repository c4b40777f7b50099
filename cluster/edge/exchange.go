package edge

import (
	"context"
	"encoding/json"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"glimpse/cluster/placement"
)

const (
	exchangeTimeout      = 10 * time.Second
	maxParallelExchanges = 8
)

// announceSelf sends this edge node's description over its links. The answers contain the
// nodes of other zones.
func (c *Connector) announceSelf(ctx context.Context) {
	self := c.config.Members.Self()
	c.mu.Lock()
	removeExpired(c.edgeNodes, time.Now())
	var targets []placement.Node
	var via []string
	for id, l := range c.outbound {
		if l.connected {
			targets = append(targets, l.target)
			via = append(via, id)
		}
	}
	c.seq++
	own := edgeNode{node: self, via: via, seq: uint64(self.Epoch)<<32 | uint64(c.seq), updated: time.Now()}
	c.mu.Unlock()
	slices.Sort(own.via)
	list := c.newEdgeList([]edgeNode{own})
	for _, n := range targets {
		c.runTask(func() {
			if err := c.exchangeLists(c.linkContext, n, list); err != nil {
				c.config.Log.DebugContext(ctx, "a node did not accept the description of this edge node", "node", n.Name, "error", err)
			}
		})
	}
}

// exchangeWithRandomNode compares the known edge nodes with those of another node.
func (c *Connector) exchangeWithRandomNode(ctx context.Context) {
	c.mu.Lock()
	expired, none := removeExpired(c.edgeNodes, time.Now()), len(c.edgeNodes) == 0
	c.mu.Unlock()
	if expired {
		c.publishRemoteMembers()
	}
	others := c.exchangePartners()
	if none || len(others) == 0 {
		return
	}
	_ = c.exchangeLists(ctx, others[rand.N(len(others))], c.newEdgeList(nil)) // a later exchange makes up for an error
}

// exchangePartners returns the other nodes of this gossip.
func (c *Connector) exchangePartners() []placement.Node {
	id := c.config.Members.Self().ID
	return slices.DeleteFunc(slices.Clone(c.config.Members.GossipMembers()), func(n placement.Node) bool { return n.ID == id || n.Edge })
}

// newEdgeList returns a list of the given edge nodes, or of all known ones if nodes is nil.
func (c *Connector) newEdgeList(nodes []edgeNode) (list memberList) {
	now := time.Now()
	if nodes == nil {
		c.mu.Lock()
		nodes = slices.Collect(maps.Values(c.edgeNodes))
		c.mu.Unlock()
	}
	for _, n := range nodes {
		list.Edge = append(list.Edge, n.listed(now))
	}
	return list
}

// exchangeLists sends a list to a node and applies the list that it returns.
func (c *Connector) exchangeLists(ctx context.Context, n placement.Node, list memberList) error {
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	b, err := json.Marshal(list)
	if err != nil {
		return err
	}
	if b, err = c.config.Peers.ExchangeMembers(ctx, n, b); err != nil {
		return err
	}
	answer, err := decodeList(b)
	if err != nil {
		c.invalidLists.Add(1)
		if c.logLimiter.Allow() {
			c.config.Log.WarnContext(ctx, "a node returned an invalid list of nodes", "node", n.Name, "id", n.ID, "peer", n.Peer)
		}
		return err
	}
	c.applyList(n.ID, answer)
	return nil
}

// applyList stores the nodes of a received list and returns those that have changed.
func (c *Connector) applyList(from string, received memberList) (changed []edgeNode) {
	self := c.config.Members.Self()
	list := slices.DeleteFunc(received.Edge, func(n listedNode) bool { return self.Edge && n.Zone == self.Zone })
	c.mu.Lock()
	changed = mergeUpdates(c.edgeNodes, list, time.Now())
	if self.Edge && len(received.Core) > 0 {
		core := make([]placement.Node, 0, len(received.Core))
		for _, n := range received.Core {
			if !n.Edge && n.Zone != self.Zone {
				core = append(core, n.node())
			}
		}
		c.remoteNodes[from] = core
		for id := range c.remoteNodes { // lists of nodes without a link stay only until a newer list arrives
			if c.outbound[id] == nil && id != from {
				delete(c.remoteNodes, id)
			}
		}
	}
	c.mu.Unlock()
	c.publishRemoteMembers()
	return changed
}

// forwardUpdates sends changed edge nodes to the other nodes of this gossip. These don't
// forward them, because every node receives them from here.
func (c *Connector) forwardUpdates(changed []edgeNode, except string) {
	list := c.newEdgeList(changed)
	c.runTask(func() {
		var exchanges sync.WaitGroup
		slots := make(chan struct{}, maxParallelExchanges)
		for _, n := range c.exchangePartners() {
			if n.ID == except {
				continue
			}
			slots <- struct{}{}
			exchanges.Go(func() {
				_ = c.exchangeLists(c.linkContext, n, list) // after an error, the node learns it from a later exchange
				<-slots
			})
		}
		exchanges.Wait()
	})
}

// runTask runs fn in a goroutine that Close waits for.
func (c *Connector) runTask(fn func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.tasks.Go(fn)
	}
}

// publishRemoteMembers passes the nodes that don't take part in this gossip to Members.
func (c *Connector) publishRemoteMembers() {
	c.mu.Lock()
	lists := slices.Collect(maps.Values(c.remoteNodes))
	edge := make([]placement.Node, 0, len(c.edgeNodes))
	for _, n := range c.edgeNodes {
		edge = append(edge, n.node)
	}
	c.mu.Unlock()
	c.config.Members.SetRemoteMembers(mergeNodes(append(lists, edge)...))
}

// ExchangeMembers applies the list of another node and returns this node's own list.
func (c *Connector) ExchangeMembers(from string, b []byte) ([]byte, error) {
	list, err := decodeList(b)
	if err != nil {
		return nil, err
	}
	self := c.config.Members.Self()
	list.Core = nil // only answers may contain core nodes
	sender := slices.IndexFunc(list.Edge, func(n listedNode) bool { return n.ID == from })
	//mutate:false TestEdgeNodeDescribesOnlyItself
	if sender >= 0 { // an edge node describes only itself
		list.Edge = list.Edge[sender : sender+1]
	}
	// Only the node that has the link forwards changes.
	if changed := c.applyList(from, list); sender >= 0 && len(changed) > 0 && !self.Edge {
		c.forwardUpdates(changed, from)
	}
	answer := c.newEdgeList(nil)
	if sender >= 0 && !self.Edge {
		for _, n := range c.config.Members.GossipMembers() {
			answer.Core = append(answer.Core, newListedNode(n))
		}
	}
	return json.Marshal(answer)
}
