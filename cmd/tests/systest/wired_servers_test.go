//go:build servers

package systest

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cluster/membership"
)

// isolatedNode is a node whose connections to other nodes and to its database can be
// interrupted.
type isolatedNode struct {
	*testenv.Node
	peer, gossip, db *faultyProxy
	packets          *udpProxy
}

// startIsolatedNodes starts one node for each database. The settings apply to all nodes.
func startIsolatedNodes(t *testing.T, dsns []string, sets ...string) (nodes []*isolatedNode) {
	t.Helper()
	images, join, keys := t.TempDir(), "", proxiedGossipKeys(t)
	for i, dsn := range dsns {
		w := &isolatedNode{}
		var url string
		w.db, url = proxyURL(t, dsn)
		own := testenv.MemberSettings(t, fmt.Sprint("n", i+1), url, join, images)
		listens := func(n int, key string) string { return strings.TrimPrefix(own[n], key+"=") }
		w.peer = newFaultyProxy(t, listens(0, "listen.peer"))
		w.gossip, w.packets = newGossipProxy(t, listens(1, "listen.gossip"))
		own = append(own, "cluster.advertise.peer="+w.peer.ln.Addr().String(), "cluster.advertise.gossip="+w.gossip.ln.Addr().String())
		own = append(own, keys)
		if join == "" {
			join = w.gossip.ln.Addr().String()
		}
		w.Node = testenv.Glimpse(t, append(own, sets...)...)
		nodes = append(nodes, w)
	}
	waitForCluster(t, plain(nodes)...)
	return nodes
}

func plain(nodes []*isolatedNode) (all []*testenv.Node) {
	for _, n := range nodes {
		all = append(all, n.Node)
	}
	return all
}

// cutGossip blocks or allows gossip messages to the node.
func (w *isolatedNode) cutGossip(cut bool) {
	w.packets.cut.Store(cut)
	w.gossip.setCut(cut)
}

// proxiedGossipKeys returns a setting for all nodes of a cluster. Without keys, a node ignores the packets of a
// udpProxy.
func proxiedGossipKeys(t testing.TB) string {
	return "cluster.keyring_file=" + testkit.TempFile(t, []byte(membership.NewKey()))
}

// udpProxy forwards gossip messages over UDP in one direction. Responses go directly to the
// sender.
type udpProxy struct {
	cut     atomic.Bool
	dropped atomic.Int64
}

// newGossipProxy returns a proxy for a gossip address, with the same port for TCP and UDP.
func newGossipProxy(t *testing.T, to string) (*faultyProxy, *udpProxy) {
	t.Helper()
	for range 20 {
		w := newFaultyProxy(t, to)
		in, err := net.ListenPacket("udp", w.ln.Addr().String())
		if err != nil {
			continue // the port is in use
		}
		out, err := net.Dial("udp", to)
		testkit.Must(t, err)
		p := &udpProxy{}
		var wg sync.WaitGroup
		wg.Go(func() { p.carry(in, out) })
		t.Cleanup(func() { in.Close(); out.Close(); wg.Wait() })
		return w, p
	}
	t.Fatal("no port is free by TCP and UDP")
	return nil, nil
}

func (p *udpProxy) carry(in net.PacketConn, out net.Conn) {
	b := make([]byte, 64<<10)
	for {
		n, _, err := in.ReadFrom(b)
		if err != nil {
			return
		}
		if p.cut.Load() {
			p.dropped.Add(1)
			continue
		}
		_, _ = out.Write(b[:n]) // the node is not running
	}
}
