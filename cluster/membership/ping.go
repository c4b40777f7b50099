package membership

import (
	"context"
	"net"
	"net/netip"
	"time"
)

// A node is silent after minPings pings in a row, and not before pingTime: packets get lost, and a busy node answers late.
const (
	minPings = 3
	pingTime = 6 * time.Second
)

// AddressOf returns the gossip address of a node, or "" if the node is not in this gossip.
func (m *Members) AddressOf(id string) string {
	_, address := m.latestInstance(id)
	return address
}

func (m *Members) latestInstance(id string) (name, address string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var epoch uint32
	for key, member := range m.instances {
		if member.valid && member.node.ID == id && member.node.Epoch >= epoch {
			name, address, epoch = key, member.gossip, member.node.Epoch
		}
	}
	return name, address
}

// IsSilentByUDP reports whether a node of this gossip answers no ping by UDP. The gossip itself hides this fault, because it
// repeats a failed probe by TCP.
func (m *Members) IsSilentByUDP(ctx context.Context, id string) bool {
	for failed, end := 0, time.Now().Add(pingTime); failed < minPings || time.Now().Before(end); failed++ {
		name, address := m.latestInstance(id)
		to, err := netip.ParseAddrPort(address)
		if err != nil || m.closed.Load() {
			return false
		}
		if _, err := m.gossip.Ping(name, net.UDPAddrFromAddrPort(to)); err == nil {
			return false
		}
		select { // a firewall on this machine makes a ping fail at once
		case <-time.After(pingTime / 30):
		case <-ctx.Done():
			return false
		}
	}
	return true
}
