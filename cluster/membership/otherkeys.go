package membership

import (
	"maps"
	"slices"
	"strings"
	"time"

	"glimpse/cluster/placement"
)

// otherKeysTTL is longer than the time between two attempts to join a missing node.
const otherKeysTTL = time.Minute

// Stranger is a node that this node can't join, because one of the two lacks the gossip key of the other.
type Stranger struct {
	placement.Node // the zero value if this node has never seen a member at the address
	Address        string
}

// noteJoin records the result of an attempt to join. Rejected messages would be a worse witness: anyone can send them,
// and during a rotation only the forgotten node rejects any.
func (m *Members) noteJoin(address string, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.otherKeys, func(a string, at time.Time) bool {
		return a == address || time.Since(at) > otherKeysTTL
	})
	for _, p := range logPatterns { // the other node sends its error, or this node can't decrypt that answer
		if err != nil && p.reason == reasonWrongKey && strings.Contains(err.Error(), p.text) {
			m.otherKeys[address] = time.Now()
		}
	}
}

// Strangers returns the nodes with other gossip keys, by address.
func (m *Members) Strangers() (all []Stranger) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, address := range slices.Sorted(maps.Keys(m.otherKeys)) {
		s := Stranger{m.lostAddresses[address].Node, address}
		for _, member := range m.instances {
			if member.gossip == address {
				s.Node = member.node
			}
		}
		if time.Since(m.otherKeys[address]) <= otherKeysTTL {
			all = append(all, s)
		}
	}
	return all
}

// liveStrangers returns the addresses of members that had other keys at the last attempt. Such a node may have the
// right keys now, or it is a member only for some seconds, because its own messages can be decrypted.
func (m *Members) liveStrangers(alive map[string]bool) (addresses []string) {
	for _, s := range m.Strangers() {
		if alive[s.Address] && len(addresses) < maxParallelJoins {
			addresses = append(addresses, s.Address)
		}
	}
	return addresses
}
