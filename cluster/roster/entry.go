package roster

import (
	"cmp"
	"slices"
	"time"

	"glimpse/cluster/placement"
)

// Fate is what has become of one start of a node. A greater value replaces a smaller one. Files and messages contain
// the numbers.
type Fate uint8

// The fates of a node.
const (
	Running   Fate = iota
	Missing        // no node has seen how it ended
	Failed         // it has stopped without leaving the cluster, or the network to it is broken
	Stopped        // it has left the cluster without a drain
	Dismissed      // it was drained, forgotten or replaced
)

// Entry describes the last known start of a node.
type Entry struct {
	ID     string `json:"id"`
	Name   string `json:"name,omitempty"`
	Zone   string `json:"zone,omitempty"`
	Peer   string `json:"peer,omitempty"`
	Client bool   `json:"client,omitempty"`
	Epoch  uint32 `json:"epoch"`
	// Returns counts how often the node came back without a restart after it was dismissed, as after a partition.
	Returns uint32 `json:"returns,omitempty"`
	Fate    Fate   `json:"fate"`
	Since   int64  `json:"since,omitempty"` // Unix time at which it left
	// SharedName is set if another node has run with the same name at the same time. The name then identifies no successor.
	SharedName bool `json:"shared_name,omitempty"`
}

func newEntry(n placement.Node) Entry {
	return Entry{ID: n.ID, Name: n.Name, Zone: n.Zone, Peer: n.Peer, Client: n.Role == placement.Client, Epoch: n.Epoch}
}

// Age returns the time since the node has left.
func (e Entry) Age() time.Duration { return max(0, time.Since(time.Unix(e.Since, 0))) }

func (e Entry) isMissed() bool {
	if e.Client {
		return e.Fate == Failed
	}
	return e.Fate > Running && e.Fate < Dismissed
}

// isSettled reports whether the entry only keeps older entries of other nodes from raising an alarm.
func (e Entry) isSettled() bool { return e.Fate != Running && !e.isMissed() }

// replaces reports whether e is better than another entry of the same node.
func (e Entry) replaces(o Entry) bool {
	return cmp.Or(
		cmp.Compare(e.Epoch, o.Epoch), cmp.Compare(e.Returns, o.Returns), cmp.Compare(e.Fate, o.Fate), cmp.Compare(o.Since, e.Since),
	) > 0
}

// maxText limits the texts of an entry that another node sends.
const maxText = 255

func (e Entry) isValid() bool {
	return e.ID != "" && !slices.ContainsFunc([]string{e.ID, e.Name, e.Zone, e.Peer}, func(s string) bool { return len(s) > maxText })
}

// title is the name and the role of a node. A platform gives both to the node that replaces it.
type title struct {
	name   string
	client bool
}

func (e Entry) title() title { return title{e.Name, e.Client} }
