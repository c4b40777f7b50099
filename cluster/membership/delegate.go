package membership

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"strconv"
	"time"

	"github.com/hashicorp/memberlist"

	"glimpse/cluster/placement"
	"glimpse/registry/base/pause"
)

// delegate implements the callbacks of memberlist. memberlist calls them under its own lock,
// so they must not block or call memberlist.
type delegate Members

func (d *delegate) m() *Members { return (*Members)(d) }

// NodeMeta returns the encoded description of this node.
func (d *delegate) NodeMeta(int) []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	b, _ := encodeMeta(d.self) // New has checked it, and a state does not change the length
	return b
}

// The gossip carries only the descriptions of the nodes.

func (*delegate) NotifyMsg([]byte)                {}
func (*delegate) GetBroadcasts(int, int) [][]byte { return nil }
func (*delegate) LocalState(bool) []byte          { return nil }
func (*delegate) MergeRemoteState([]byte, bool)   {}

// NotifyJoin adds a node.
func (d *delegate) NotifyJoin(n *memberlist.Node) { d.m().updateMember(n) }

// NotifyUpdate updates the description of a node.
func (d *delegate) NotifyUpdate(n *memberlist.Node) { d.m().updateMember(n) }

// NotifyLeave removes a node that left or failed.
func (d *delegate) NotifyLeave(n *memberlist.Node) {
	if d.closed.Load() { // timers of memberlist may run after Close
		return
	}
	d.mu.Lock()
	member := d.instances[n.Name]
	delete(d.instances, n.Name)
	failed := n.Name != d.instanceName && member.node.State != placement.Draining
	if failed {
		if len(d.lostAddresses) >= maxLostAddresses {
			for a := range d.lostAddresses { // remove any one
				delete(d.lostAddresses, a)
				break
			}
		}
		d.lostAddresses[member.gossip] = FailedNode{member.node, time.Now()}
		pause.Wake(d.lost)
	} else { // its earlier starts may have failed
		maps.DeleteFunc(d.lostAddresses, func(_ string, n FailedNode) bool { return n.ID == member.node.ID })
	}
	d.mu.Unlock()
	d.coordinates.remove(n.Name)
	pause.Wake(d.changed)
	if failed {
		d.log.InfoContext(context.Background(), "node failed", "node", n.Name, "name", member.node.Name)
	} else {
		d.log.InfoContext(context.Background(), "node left", "node", n.Name, "name", member.node.Name)
	}
}

// NotifyConflict reports two addresses with the same id and epoch. This happens after a data
// folder was copied.
func (d *delegate) NotifyConflict(known, other *memberlist.Node) {
	d.m().reportDuplicateID(known.Name, other.Address())
}

// updateMember stores the description of a live node. It keeps no reference to n, because
// memberlist may change it later.
func (m *Members) updateMember(n *memberlist.Node) {
	ip, _ := netip.AddrFromSlice(n.Addr)
	member := instance{gossip: net.JoinHostPort(ip.Unmap().String(), strconv.Itoa(int(n.Port)))}
	node, err := decodeMeta(n.Meta, ip.Unmap())
	member.node, member.valid = node, err == nil && instanceName(node) == n.Name

	m.mu.Lock()
	_, known := m.instances[n.Name]
	m.instances[n.Name] = member
	delete(m.lostAddresses, member.gossip)
	later := member.valid && node.ID == m.self.ID && node.Epoch > m.self.Epoch
	m.mu.Unlock()
	pause.Wake(m.changed)

	switch ctx := context.Background(); {
	case later:
		m.reportDuplicateID(n.Name, member.gossip)
	case !member.valid:
		if m.gossipLog.countRejected(reasonInvalidMeta, member.gossip) && m.gossipLog.limiter.Allow() {
			m.log.WarnContext(ctx, "ignored a node", "reason", reasonInvalidMeta.String(), "node", n.Name, "gossip", member.gossip)
		}
	case !known && n.Name != m.instanceName:
		m.log.InfoContext(ctx, "node joined", "node", n.Name, "name", node.Name, "zone", node.Zone, "gossip", member.gossip)
	}
}

// reportDuplicateID logs an error, because two nodes with one id own the same extents.
func (m *Members) reportDuplicateID(name, address string) {
	if m.gossipLog.countRejected(reasonDuplicateID, address) {
		m.log.ErrorContext(context.Background(), "two nodes run with one id, and the later start counts: "+
			"stop the one with the copied data_dir, and restart the other one; glimpse doctor has the remedy for the copy",
			"node", name, "this", m.instanceName, "other", address)
	}
}
