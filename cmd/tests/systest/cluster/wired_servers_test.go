//go:build servers

package cluster

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// isolatedNode is a node whose connections to other nodes and to its database can be
// interrupted.
type isolatedNode struct {
	*testenv.Node
	peer, gossip, db *faulttest.Proxy
	packets          *faulttest.UDPProxy
}

// startIsolatedNodes starts one node for each database. The settings apply to all nodes.
func startIsolatedNodes(t *testing.T, dsns []string, sets ...string) (nodes []*isolatedNode) {
	t.Helper()
	images, join, keys := t.TempDir(), "", faulttest.ProxiedGossipKeys(t)
	for i, dsn := range dsns {
		w := &isolatedNode{}
		var url string
		w.db, url = faulttest.ProxyURL(t, dsn)
		own := testenv.MemberSettings(t, fmt.Sprint("n", i+1), url, join, images)
		listens := func(n int, key string) string { return strings.TrimPrefix(own[n], key+"=") }
		w.peer = faulttest.NewProxy(t, listens(0, "listen.peer"))
		w.gossip, w.packets = newGossipProxy(t, listens(1, "listen.gossip"))
		own = append(own, "cluster.advertise.peer="+w.peer.Listener.Addr().String(), "cluster.advertise.gossip="+w.gossip.Listener.Addr().String())
		own = append(own, keys)
		if join == "" {
			join = w.gossip.Listener.Addr().String()
		}
		w.Node = testenv.Glimpse(t, append(own, sets...)...)
		nodes = append(nodes, w)
	}
	nodetest.WaitForCluster(t, plain(nodes)...)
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
	w.packets.Cut.Store(cut)
	w.gossip.SetCut(cut)
}

// newGossipProxy returns a proxy for a gossip address, with the same port for TCP and UDP.
func newGossipProxy(t *testing.T, to string) (*faulttest.Proxy, *faulttest.UDPProxy) {
	t.Helper()
	for range 20 {
		w := faulttest.NewProxy(t, to)
		in, err := net.ListenPacket("udp", w.Listener.Addr().String())
		if err != nil {
			continue // the port is in use
		}
		out, err := net.Dial("udp", to)
		testkit.Must(t, err)
		p := &faulttest.UDPProxy{}
		var wg sync.WaitGroup
		wg.Go(func() { p.Carry(in, out) })
		t.Cleanup(func() { in.Close(); out.Close(); wg.Wait() })
		return w, p
	}
	t.Fatal("no port is free by TCP and UDP")
	return nil, nil
}
