package membership

import (
	"cmp"
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"

	"glimpse/cluster/placement"
	"glimpse/registry/base/ask"
)

// twinPings outlasts a lost packet. Each ping of a dead node takes the timeout of a probe.
const twinPings = 2

// Twins are processes that run with the same id.
type Twins struct {
	ID, Name  string   // the name is that of the earliest start
	Addresses []string // of the gossip, in the order of the starts; the placement uses the last one
}

// FindTwins returns the ids that several running nodes use. The gossip also has two starts of a node that has moved to another
// address, until it notices the end of the first one. So only the starts that answer a ping count.
func (m *Members) FindTwins(ctx context.Context) (all []Twins) {
	suspects := m.startsAtSeveralAddresses()
	answers, _ := ask.All(suspects, ask.AtOnce, func(s instance) (bool, error) { return m.answersPing(ctx, s), nil })
	for i, s := range suspects {
		//mutate:false TestMovedNodeIsNoTwin
		if !answers[i] {
			continue
		}
		if len(all) == 0 || all[len(all)-1].ID != s.node.ID {
			all = append(all, Twins{ID: s.node.ID, Name: s.node.Name})
		}
		all[len(all)-1].Addresses = append(all[len(all)-1].Addresses, s.gossip)
	}
	return slices.DeleteFunc(all, func(t Twins) bool { return len(t.Addresses) < 2 })
}

// startsAtSeveralAddresses returns the starts by id and epoch. A restart at the same address is not among them.
func (m *Members) startsAtSeveralAddresses() []instance {
	m.mu.Lock()
	all := slices.Collect(maps.Values(m.instances))
	m.mu.Unlock()
	all = slices.DeleteFunc(all, func(s instance) bool { return !s.valid || s.node.State == placement.Draining })
	addresses, several := map[string]string{}, map[string]bool{}
	for _, s := range all {
		if other, ok := addresses[s.node.ID]; ok && other != s.gossip {
			several[s.node.ID] = true
		}
		addresses[s.node.ID] = s.gossip
	}
	all = slices.DeleteFunc(all, func(s instance) bool { return !several[s.node.ID] })
	slices.SortFunc(all, func(a, b instance) int {
		return cmp.Or(cmp.Compare(a.node.ID, b.node.ID), cmp.Compare(a.node.Epoch, b.node.Epoch))
	})
	return all
}

// answersPing relies on memberlist, which answers only the pings for the name of its own start.
func (m *Members) answersPing(ctx context.Context, s instance) bool {
	name := instanceName(s.node)
	if name == m.instanceName {
		return true
	}
	to, err := netip.ParseAddrPort(s.gossip)
	for i := 0; err == nil && i < twinPings && ctx.Err() == nil && !m.closed.Load(); i++ {
		if _, err := m.gossip.Ping(name, net.UDPAddrFromAddrPort(to)); err == nil {
			return true
		}
	}
	return false
}
