package edge

import (
	"cmp"
	"context"
	"errors"
	"hash/fnv"
	"io"
	"math"
	"net"
	"os"
	"slices"
	"time"

	"github.com/hashicorp/yamux"

	"glimpse/cluster/placement"
	"glimpse/cluster/transport"
)

const (
	linksPerNode = 2
	dialTimeout  = 10 * time.Second
	listTimeout  = 5 * time.Second
	retryDelay   = 20 * time.Second // for a node to which no link could be opened, if there are others
	// A link fails if the other node does not answer for both times together.
	keepAliveInterval = 5 * time.Second
	linkWriteTimeout  = 10 * time.Second
)

// link is a link of this edge node to another node.
type link struct {
	target    placement.Node
	connected bool // guarded by Connector.mu
}

// muxConfig configures the streams of a link.
func muxConfig() *yamux.Config {
	c := yamux.DefaultConfig()
	c.KeepAliveInterval, c.ConnectionWriteTimeout = keepAliveInterval, linkWriteTimeout
	c.MaxStreamWindowSize = 2 << 20 // 25 MB/s with a round trip of 80 ms
	c.LogOutput = io.Discard
	return c
}

// openLinks starts links until there are linksPerNode.
func (c *Connector) openLinks(ctx context.Context) {
	c.mu.Lock()
	missing := linksPerNode - len(c.outbound)
	c.mu.Unlock()
	if missing <= 0 {
		return
	}
	all := c.linkCandidates(ctx)
	zones := map[string]bool{}
	c.mu.Lock()
	for _, l := range c.outbound {
		zones[l.target.Zone] = true
	}
	c.mu.Unlock()
	for _, newZone := range []bool{true, false} { // prefer zones without a link
		for _, n := range all {
			if missing > 0 && (!newZone || !zones[n.Zone]) && c.startLink(n) {
				zones[n.Zone] = true
				missing--
			}
		}
	}
}

// linkCandidates returns the nodes that accept links. Each edge node has its own order, so
// that the links are spread over the nodes.
func (c *Connector) linkCandidates(ctx context.Context) []placement.Node {
	self := c.config.Members.Self()
	isUnusable := func(n placement.Node) bool {
		return n.ID == self.ID || n.Zone == self.Zone || n.Edge || n.Role != placement.Member ||
			n.State == placement.Draining || n.Peer == ""
	}
	all := slices.DeleteFunc(slices.Clone(c.config.Members.Placement().Nodes()), isUnusable)
	// The placement may be older than an interruption, so the database helps if there is no
	// link.
	if !c.hasLink() {
		ctx, cancel := context.WithTimeout(ctx, listTimeout)
		defer cancel()
		rows, err := c.config.ListNodes(ctx)
		if err != nil && len(all) == 0 {
			c.config.Log.WarnContext(ctx, "this edge node finds no node for a link: it can't read the nodes from the database", "error", err)
		}
		//mutate:delete TestLinksLeadOnlyToMembersOfCentre
		rows = slices.DeleteFunc(rows, isUnusable)
		if len(rows) > 0 {
			all = rows
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	score := func(n placement.Node) uint64 {
		if time.Since(c.failedAt[n.ID]) < retryDelay {
			return math.MaxUint64
		}
		h := fnv.New64a()
		_, _ = io.WriteString(h, self.ID+n.ID) // never fails
		return h.Sum64()
	}
	slices.SortFunc(all, func(a, b placement.Node) int { return cmp.Compare(score(a), score(b)) })
	return all
}

func (c *Connector) hasLink() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.outbound {
		if l.connected {
			return true
		}
	}
	return false
}

// LinkCount returns the number of links of this node in both directions.
func (c *Connector) LinkCount() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := len(c.inbound)
	for _, l := range c.outbound {
		if l.connected {
			n++
		}
	}
	return n
}

// startLink starts a link to a node. It returns false if there is one already.
func (c *Connector) startLink(n placement.Node) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.outbound[n.ID] != nil {
		return false
	}
	l := &link{target: n}
	c.outbound[n.ID] = l
	c.tasks.Go(func() {
		err := c.runLink(l)
		c.mu.Lock()
		delete(c.outbound, n.ID)
		warn := !c.closed && (l.connected || !c.warned)
		c.warned = c.warned || warn
		if l.connected && len(c.remoteNodes) > 1 {
			delete(c.remoteNodes, n.ID) // keep the last list, so that this zone still knows the other nodes
		}
		if !l.connected {
			c.failedAt[n.ID] = time.Now()
		}
		c.mu.Unlock()
		if warn {
			c.config.Log.Warn("this edge node has no link to the node", "node", n.Name, "peer", n.Peer, "error", err)
		}
		if l.connected {
			c.wake()
		}
	})
	return true
}

// runLink opens a link and serves its streams until it fails.
func (c *Connector) runLink(l *link) error {
	ctx, cancel := context.WithTimeout(c.linkContext, dialTimeout)
	defer cancel()
	conn, err := c.config.Peers.OpenConn(ctx, l.target, transport.PathLink, transport.Message{})
	if err != nil {
		return err
	}
	session, err := yamux.Server(conn, muxConfig())
	if err != nil {
		conn.Close()
		return err
	}
	defer session.Close()
	defer context.AfterFunc(c.linkContext, func() { session.Close() })()
	// Nodes send requests as soon as they hear of this node, so the other end must know the link first.
	if _, err := session.Ping(); err != nil {
		return err
	}
	c.mu.Lock()
	l.connected, c.warned = true, false
	delete(c.failedAt, l.target.ID)
	c.mu.Unlock()
	c.config.Log.Info("this edge node has opened a link", "node", l.target.Name, "peer", l.target.Peer)
	c.wake()
	for {
		stream, err := session.AcceptStream()
		if err != nil {
			return err
		}
		//mutate:replace cmd/glimpse/node.TestNodesAndCommandsWorkInStoresOfOtherZones servedStream{stream} => stream
		c.config.ServeConn(servedStream{stream})
	}
}

// servedStream reports a deadline as a TCP connection does. net/http interrupts a read with a deadline after each request, and
// TLS would take the error of yamux for the end of the connection.
type servedStream struct{ net.Conn }

func (s servedStream) Read(b []byte) (int, error) {
	n, err := s.Conn.Read(b)
	if errors.Is(err, yamux.ErrTimeout) {
		err = os.ErrDeadlineExceeded
	}
	return n, err
}

// ServeLink accepts the link of an edge node. It returns when the link ends.
func (c *Connector) ServeLink(from string, conn net.Conn) {
	c.mu.Lock() // no request may miss a link that has answered the ping
	session, err := yamux.Client(conn, muxConfig())
	if err != nil {
		c.mu.Unlock()
		conn.Close()
		return
	}
	defer session.Close()
	old := c.inbound[from]
	if c.closed {
		c.mu.Unlock()
		return
	}
	c.inbound[from] = session
	c.mu.Unlock()
	if old != nil {
		old.Close()
	}
	select {
	case <-session.CloseChan():
	case <-c.linkContext.Done():
	}
	c.mu.Lock()
	if c.inbound[from] == session {
		delete(c.inbound, from)
	}
	c.mu.Unlock()
}
