package routing

import (
	"testing"
	"testing/synctest"

	"glimpse/bench/testkit"
	"glimpse/cluster/placement"
)

// joined returns a cluster in which the last nodes have just joined and are warming. The
// others have all the extents that they owned before.
func joined(t *testing.T, nodes []placement.Node, more int) (w *simulation, was int64) {
	old := len(nodes) - more
	for i := old; i < len(nodes); i++ {
		nodes[i].State = placement.Warming
	}
	w = settle(t, imageSize, nodes...)
	before := placement.New(nodes[:old], nil)
	for _, d := range nodes[:old] {
		w.nodes[d.ID].ring.Store(before)
	}
	if failed := w.storm(old, ids(nodes[:old])...); failed > 0 {
		t.Fatalf("%d clients failed", failed)
	}
	w.once()
	for _, d := range nodes {
		n := w.nodes[d.ID]
		now := placement.New(nodes[:old], nil)
		for i := old; i < len(nodes); i++ { // one after the other
			now = placement.New(nodes[:i+1], now)
		}
		n.ring.Store(now)
	}
	return w, w.read
}

// owns returns the number of extents that a node owns according to another node.
func (w *simulation) owns(at, id string) (extents int) {
	for e := range small.ExtentOf(small.ChunkCount(int64(len(w.data)))-1) + 1 {
		if o, _ := w.nodes[at].Placement().Owner(w.nodes[id].self.Zone, "p:test", e); o.ID == id {
			extents++
		}
	}
	return extents
}

// While a node is warming, readers ask the previous owners and not that node, also if two
// nodes have joined shortly after each other.
func TestPreviousOwnersAnswerForWarmingNode(t *testing.T) {
	for name, c := range map[string]struct {
		nodes []placement.Node
		more  int
	}{
		"one": {members(4, "a"), 1}, "two": {members(5, "a"), 2}, "three in two zones": {members(9, "a", "b", "c"), 3},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, was := joined(t, c.nodes, c.more)
				// A client node has no data and uses the same order.
				reader := placement.Node{ID: "reader", Zone: "a", Role: placement.Client, State: placement.Ready, Weight: 1 << 30}
				r := settle(t, imageSize, reader).nodes["reader"]
				r.w = w
				r.ring.Store(placement.New(append(c.nodes, reader), w.nodes[c.nodes[0].ID].Placement()))
				w.nodes["reader"] = r
				if err := w.fetch("reader"); err != nil {
					t.Error(err)
				}
				owned := 0
				for _, d := range c.nodes[len(c.nodes)-c.more:] {
					owned += w.owns(c.nodes[0].ID, d.ID)
					if got := w.nodes[d.ID].store.Stats().MemoryBytes; got > 0 {
						t.Errorf("%s, which is warming, had to fetch %d bytes for others", d.ID, got)
					}
				}
				if owned == 0 {
					t.Error("the new nodes own nothing: the test proves nothing")
				}
				if w.read != was {
					t.Errorf("the origin sent %d bytes again", w.read-was)
				}
				w.close()
			})
		})
	}
}

// Data that the previous owner has lost comes through the new owner, and leaves the origin
// once.
func TestWarmingOwnerReadsLostDataOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(4, "a")
		w, _ := joined(t, nodes, 1)
		for _, n := range w.nodes {
			n.store.Drop("p:test")
		}
		w.read = 0
		if failed := w.storm(8, ids(nodes)...); failed > 0 {
			t.Errorf("%d clients failed", failed)
		}
		w.once()
		if w.readBy[nodes[3].ID] == 0 {
			t.Error("the new owner has read nothing: the test proves nothing")
		}
		w.close()
	})
}

// Several nodes join at once and serve clients before they have received any data. The
// origin sends nothing.
func TestManyNewNodesReadNoOrigin(t *testing.T) {
	for name, c := range map[string]struct {
		nodes []placement.Node
		more  int
	}{
		"3 to 8": {members(8, "a"), 5}, "8 to 20 in 2 zones": {members(20, "a", "b"), 12},
		"three fifths of many": {members(testkit.ManyNodes, "a"), testkit.ManyNodes * 3 / 5},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, was := joined(t, c.nodes, c.more)
				if failed := w.storm(2*len(c.nodes), ids(c.nodes)...); failed > 0 {
					t.Errorf("%d clients failed", failed)
				}
				if w.read != was {
					t.Errorf("the origin sent %d bytes again", w.read-was)
				}
				w.close()
			})
		})
	}
}
