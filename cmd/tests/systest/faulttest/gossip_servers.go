//go:build servers

package faulttest

import (
	"net"
	"sync/atomic"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cluster/membership"
)

// ProxiedGossipKeys returns a setting for all nodes of a cluster. Without keys, a node ignores the packets of a
// UDPProxy.
func ProxiedGossipKeys(t testing.TB) string {
	return "cluster.keyring_file=" + testkit.TempFile(t, []byte(membership.NewKey()))
}

// UDPProxy forwards gossip messages over UDP in one direction. Responses go directly to the
// sender.
type UDPProxy struct {
	Cut     atomic.Bool
	dropped atomic.Int64
}

// Carry forwards packets until in is closed.
func (p *UDPProxy) Carry(in net.PacketConn, out net.Conn) {
	b := make([]byte, 64<<10)
	for {
		n, _, err := in.ReadFrom(b)
		if err != nil {
			return
		}
		if p.Cut.Load() {
			p.dropped.Add(1)
			continue
		}
		_, _ = out.Write(b[:n]) // the node is not running
	}
}
