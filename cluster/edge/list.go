package edge

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"glimpse/cluster/placement"
)

const (
	edgeNodeTTL    = 45 * time.Second // after the last update of an edge node
	maxListedNodes = 2048             // must fit into the largest message of the peer protocol
	maxViaNodes    = 8
	maxIDLength    = 64
	maxTextLength  = 255
)

// edgeNode is an edge node as this node knows it.
type edgeNode struct {
	node    placement.Node
	via     []string // ids of the nodes that have a link to it
	seq     uint64   // sequence number of the update; the highest one is the latest
	updated time.Time
}

// listedNode is the wire format of a node.
type listedNode struct {
	ID     string          `json:"id"`
	Name   string          `json:"name,omitempty"`
	Zone   string          `json:"zone"`
	Weight int64           `json:"weight"`
	Peer   string          `json:"peer"`
	API    string          `json:"api,omitempty"`
	Epoch  uint32          `json:"epoch"`
	State  placement.State `json:"state"`
	Role   placement.Role  `json:"role,omitempty"`
	Edge   bool            `json:"edge,omitempty"`
	Via    []string        `json:"via,omitempty"`
	Seq    uint64          `json:"seq,omitempty"`
	AgeMS  int64           `json:"age_ms,omitempty"`
}

// memberList is the wire format of a list of nodes. Core has the nodes that gossip with the
// sender, for edge nodes. Edge has the known edge nodes.
type memberList struct {
	Core []listedNode `json:"core,omitempty"`
	Edge []listedNode `json:"edge,omitempty"`
}

func newListedNode(n placement.Node) listedNode {
	return listedNode{ID: n.ID, Name: n.Name, Zone: n.Zone, Weight: n.Weight, Peer: n.Peer, API: n.API, Epoch: n.Epoch, State: n.State, Role: n.Role, Edge: n.Edge}
}

func (r edgeNode) listed(now time.Time) listedNode {
	e := newListedNode(r.node)
	e.Via, e.Seq, e.AgeMS = r.via, r.seq, now.Sub(r.updated).Milliseconds()
	return e
}

func (e listedNode) node() placement.Node {
	return placement.Node{ID: e.ID, Name: e.Name, Zone: e.Zone, Weight: e.Weight, Peer: e.Peer, API: e.API, Epoch: e.Epoch, State: e.State, Role: e.Role, Edge: e.Edge}
}

func (e listedNode) edgeNode(now time.Time) edgeNode {
	age := time.Duration(min(max(e.AgeMS, 0), edgeNodeTTL.Milliseconds()+1)) * time.Millisecond
	return edgeNode{node: e.node(), via: e.Via, seq: e.Seq, updated: now.Add(-age)}
}

var errInvalidList = errors.New("invalid list of nodes")

// decodeList decodes and checks a list. A node with an unknown state or role counts as
// draining, so it owns nothing.
func decodeList(b []byte) (memberList, error) {
	var list memberList
	if err := json.Unmarshal(b, &list); err != nil {
		return list, errInvalidList
	}
	if len(list.Core)+len(list.Edge) > maxListedNodes {
		return list, errInvalidList
	}
	for _, nodes := range [][]listedNode{list.Core, list.Edge} {
		for i := range nodes {
			e := &nodes[i]
			long := slices.ContainsFunc([]string{e.Name, e.Zone, e.Peer, e.API}, func(s string) bool { return len(s) > maxTextLength })
			if e.ID == "" || len(e.ID) > maxIDLength || long || len(e.Via) > maxViaNodes || e.Weight < 0 {
				return list, errInvalidList
			}
			if e.State > placement.Draining || e.Role > placement.Client {
				e.State, e.Role = placement.Draining, placement.Member
			}
		}
	}
	return list, nil
}

// mergeUpdates stores the updates of a list in known. It returns the nodes that changed,
// without those that only confirmed that they are alive.
func mergeUpdates(known map[string]edgeNode, list []listedNode, now time.Time) (changed []edgeNode) {
	for _, e := range list {
		r := e.edgeNode(now)
		if !r.node.Edge || now.Sub(r.updated) > edgeNodeTTL {
			continue
		}
		old, ok := known[e.ID]
		switch {
		//mutate:replace TestLatestUpdateOfEdgeNodeWins ok && old.seq >= r.seq => false
		case ok && old.seq >= r.seq, !ok && len(known) >= maxListedNodes:
			continue
		case !ok || old.node != r.node || !slices.Equal(old.via, r.via):
			changed = append(changed, r)
		}
		known[e.ID] = r
	}
	return changed
}

// removeExpired removes edge nodes without a recent update.
func removeExpired(known map[string]edgeNode, now time.Time) (removed bool) {
	for id, r := range known {
		if now.Sub(r.updated) > edgeNodeTTL {
			delete(known, id)
			removed = true
		}
	}
	return removed
}

// mergeNodes combines lists of nodes. It uses the latest description of each node.
func mergeNodes(lists ...[]placement.Node) []placement.Node {
	best := map[string]placement.Node{}
	for _, list := range lists {
		for _, n := range list {
			if old, ok := best[n.ID]; !ok || cmp.Or(cmp.Compare(n.Epoch, old.Epoch), cmp.Compare(n.State, old.State)) > 0 {
				best[n.ID] = n
			}
		}
	}
	return slices.AppendSeq(make([]placement.Node, 0, len(best)), maps.Values(best))
}
