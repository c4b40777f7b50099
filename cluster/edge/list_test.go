package edge

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/cluster/placement"
)

func newEdgeEntry(id string, seq uint64, age time.Duration) listedNode {
	e := newListedNode(placement.Node{ID: id, Zone: "x", Edge: true, Weight: 1, State: placement.Ready, Peer: "10.0.0.1:1"})
	e.Seq, e.AgeMS = seq, age.Milliseconds()
	return e
}

// The update with the highest sequence number wins, over whichever way it arrives. An older
// one must not extend the lifetime of the node.
func TestLatestUpdateOfEdgeNodeWins(t *testing.T) {
	known, now := map[string]edgeNode{}, time.Now()
	merged := func(e listedNode) bool { return len(mergeUpdates(known, []listedNode{e}, now)) > 0 }
	first, moved := newEdgeEntry("a", 5, 0), newEdgeEntry("a", 7, 0)
	moved.Via = []string{"h2"}
	for i, c := range []struct {
		e       listedNode
		changed bool
	}{
		{first, true},
		{first, false},
		{newEdgeEntry("a", 6, 0), false}, // only confirms that the node is alive
		{moved, true},
		{newEdgeEntry("a", 6, 0), false}, // arrives late
		{newEdgeEntry("b", 1, edgeNodeTTL+time.Second), false},
		{newListedNode(placement.Node{ID: "c", Zone: "home"}), false}, // not an edge node
	} {
		if merged(c.e) != c.changed {
			t.Errorf("%d: changed is %v", i, !c.changed)
		}
	}
	if len(known) != 1 || known["a"].seq != 7 || !slices.Equal(known["a"].via, moved.Via) {
		t.Errorf("%+v", known)
	}
	now = now.Add(edgeNodeTTL - time.Second)
	if removeExpired(known, now) {
		t.Error("the node is removed too early")
	}
	merged(newEdgeEntry("a", 7, 0)) // old news
	now = now.Add(2 * time.Second)
	if !removeExpired(known, now) || len(known) != 0 {
		t.Error("a node without updates is not removed")
	}
}

func TestInvalidListsAreRejected(t *testing.T) {
	many := func(n int) (list memberList) {
		for i := range n {
			list.Edge = append(list.Edge, newEdgeEntry(fmt.Sprint(i), 1, 0))
		}
		return list
	}
	with := func(fn func(*listedNode)) memberList {
		list := many(2)
		fn(&list.Edge[1])
		return list
	}
	long := strings.Repeat("x", 256)
	for name, c := range map[string]struct {
		list memberList
		ok   bool
	}{
		"largest list":    {many(maxListedNodes), true},
		"too many nodes":  {many(maxListedNodes + 1), false},
		"no id":           {with(func(e *listedNode) { e.ID = "" }), false},
		"long id":         {with(func(e *listedNode) { e.ID = long }), false},
		"long zone":       {with(func(e *listedNode) { e.Zone = long }), false},
		"negative weight": {with(func(e *listedNode) { e.Weight = -1 }), false},
		"too many links":  {with(func(e *listedNode) { e.Via = make([]string, maxViaNodes+1) }), false},
	} {
		b, err := json.Marshal(c.list)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := decodeList(b); (err == nil) != c.ok || err != nil && !errors.Is(err, errInvalidList) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := decodeList([]byte("[1")); !errors.Is(err, errInvalidList) {
		t.Error(err)
	}
}

// Unknown fields are ignored, and a node with an unknown state owns nothing.
func TestListOfLaterVersionIsDecoded(t *testing.T) {
	list, err := decodeList([]byte(`{"later": 1, "edge": [{"id": "e", "state": 77, "later": [true]}]}`))
	if err != nil || len(list.Edge) != 1 || list.Edge[0].ID != "e" || list.Edge[0].State != placement.Draining {
		t.Errorf("%+v, %v", list, err)
	}
}
