package sqlstore

import (
	"strings"
	"testing"
	"time"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"

	"github.com/google/go-cmp/cmp"
)

var nodeTests = testGroup{
	"a node is listed until it leaves": func(t *testing.T, r testRegistry) {
		a, b := newNode(), newNode()
		b.Stores, b.Lease = nil, 0
		for _, n := range []registry.NodeRow{a, b} {
			testkit.Must(t, r.SaveHeartbeat(t.Context(), n))
			if d := cmp.Diff(&n, liveNode(t, r, n.ID)); d != "" {
				t.Error(d)
			}
		}
		a.Name, a.State, a.Stores = "n2", "ready", []string{"main"}
		testkit.Must(t, r.SaveHeartbeat(t.Context(), a))
		testkit.Must(t, r.SaveHeartbeat(t.Context(), a)) // only the time changes
		if d := cmp.Diff(&a, liveNode(t, r, a.ID)); d != "" {
			t.Error(d)
		}
		testkit.Must(t, r.RemoveNode(t.Context(), a.ID, a.Epoch))
		testkit.Must(t, r.RemoveNode(t.Context(), a.ID, a.Epoch))
		if liveNode(t, r, a.ID) != nil || liveNode(t, r, b.ID) == nil {
			t.Error("the wrong node was removed")
		}
	},
	"the later start of two nodes with one id wins": func(t *testing.T, r testRegistry) {
		n := newNode()
		testkit.Must(t, r.SaveHeartbeat(t.Context(), n))
		early := n
		early.Epoch--
		err := r.SaveHeartbeat(t.Context(), early)
		checkKind(t, err, image.Conflict)
		if !strings.Contains(err.Error(), n.ID) {
			t.Errorf("the error does not contain the id: %v", err)
		}
		twin := n
		twin.Peer = "n2:9293"
		checkKind(t, r.SaveHeartbeat(t.Context(), twin), image.Conflict)
		if d := cmp.Diff(&n, liveNode(t, r, n.ID)); d != "" {
			t.Error(d)
		}
		twin.Epoch++ // restarted elsewhere
		testkit.Must(t, r.SaveHeartbeat(t.Context(), twin))
		checkKind(t, r.SaveHeartbeat(t.Context(), n), image.Conflict)
		testkit.Must(t, r.RemoveNode(t.Context(), n.ID, n.Epoch)) // the earlier start leaves
		if d := cmp.Diff(&twin, liveNode(t, r, n.ID)); d != "" {
			t.Error(d)
		}
	},
	"a node without heartbeats expires": func(t *testing.T, r testRegistry) {
		alive, n := newNode(), newNode()
		testkit.Must(t, r.SaveHeartbeat(t.Context(), alive))
		n.TTL = time.Millisecond
		testkit.Must(t, r.SaveHeartbeat(t.Context(), n))
		testkit.WaitUntil(t, "the node is no longer live", func() bool { return liveNode(t, r, n.ID) == nil })
		if gone, err := r.PurgeNodes(t.Context(), time.Hour); err != nil || gone != 0 {
			t.Errorf("purged %d nodes that expired more than an hour ago: %v", gone, err)
		}
		early := n
		early.Epoch--
		checkKind(t, r.SaveHeartbeat(t.Context(), early), image.Conflict) // dead, but known
		if gone, err := r.PurgeNodes(t.Context(), 0); err != nil || gone != 1 {
			t.Errorf("purged %d nodes: %v", gone, err)
		}
		if liveNode(t, r, alive.ID) == nil {
			t.Error("a live node was purged")
		}
		early.TTL = time.Hour
		testkit.Must(t, r.SaveHeartbeat(t.Context(), early))
		if liveNode(t, r, n.ID) == nil {
			t.Error("the node can't join again after the purge")
		}
	},
	"an invalid node is refused": func(t *testing.T, r testRegistry) {
		for _, change := range []func(n *registry.NodeRow){
			func(n *registry.NodeRow) { n.ID += "x" },
			func(n *registry.NodeRow) { n.Zone = strings.Repeat("z", 256) },
			func(n *registry.NodeRow) { n.State = "a state without any end" },
			func(n *registry.NodeRow) { n.Stores = []string{"a\x00"} },
		} {
			n := newNode()
			change(&n)
			checkKind(t, r.SaveHeartbeat(t.Context(), n), image.Invalid)
		}
	},
}

func newNode() registry.NodeRow {
	return registry.NodeRow{
		ID: uuid.New().String(), Name: "n1", Zone: "rack-1", Gossip: "[::1]:7946", Peer: "n1:9293", API: "n1:9292", Epoch: 3,
		Role: "member", State: "warming", Stores: []string{"main", "ceph b,c"}, Lease: time.Second, TTL: time.Hour,
	}
}

// liveNode returns the row of a live node, or nil if there is none. Other tests add nodes, too.
func liveNode(t *testing.T, r testRegistry, id string) *registry.NodeRow {
	t.Helper()
	all, err := r.LiveNodes(t.Context())
	testkit.Must(t, err)
	var found *registry.NodeRow
	for i, n := range all {
		if i > 0 && all[i-1].ID >= n.ID {
			t.Errorf("%s comes before %s", all[i-1].ID, n.ID)
		}
		if n.ID == id {
			found = &n
		}
	}
	return found
}
