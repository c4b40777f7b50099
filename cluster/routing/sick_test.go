package routing

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cluster/clustertest"
)

func TestOwnerThatCannotReachOnlyCopySendsReadersOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(settle(t, imageSize, members(3, "a")...), members(3, "a"), 0)
		defer c.close()
		c.alone = c.members[0].ID
		c.network.SetFaults(c.members[2].ID, c.alone, clustertest.Faults{Down: true})
		testkit.Must(t, c.download(c.nodes[c.members[1].ID], "", 0, time.Minute))
		c.once()
	})
}

func TestSlowNodeServesOnlyNodesThatNeedIt(t *testing.T) {
	for name, test := range map[string]struct {
		slow           int
		hasOnlyCopy    bool
		hasOwnFiles    bool
		firstNodeReads bool
	}{
		"one is slow":               {slow: 1},
		"all are slow":              {slow: 3, firstNodeReads: true},
		"it has the only copy":      {slow: 1, hasOnlyCopy: true, firstNodeReads: true},
		"it may have the only copy": {slow: 1, hasOwnFiles: true, firstNodeReads: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := connect(settle(t, imageSize, members(3, "a")...), members(3, "a"), 0)
				defer c.close()
				for _, n := range c.members[:test.slow] {
					c.nodes[n.ID].r.cfg.IsSlow = func() bool { return true }
					c.nodes[n.ID].r.cfg.HasOwnFiles = test.hasOwnFiles
				}
				if test.hasOnlyCopy {
					c.alone = c.members[0].ID
				}
				for _, n := range c.members[1:] {
					testkit.Must(t, c.download(c.nodes[n.ID], "", 0, time.Minute))
				}
				c.once()
				if read := c.readBy[c.members[0].ID]; read > 0 != test.firstNodeReads {
					t.Errorf("the first slow node has read %d bytes", read)
				}
			})
		})
	}
}

func TestReadersBeginInOwnZoneAndMayReadTheStore(t *testing.T) {
	nodes := members(6, "a", "b", "edge")
	nodes[2].Edge, nodes[5].Edge = true, true
	w := settle(t, imageSize, nodes...)
	defer w.close()
	for extent := range 8 {
		got := w.nodes[nodes[0].ID].r.Readers(w.object(), extent, len(nodes))
		if len(got) != 4 || got[0] != nodes[3].ID || slices.Contains(got, nodes[2].ID) {
			t.Errorf("extent %d: %v", extent, got)
		}
	}
}

func TestReadsThroughAnotherNodeAreCounted(t *testing.T) {
	nodes := members(2, "a")
	w := settle(t, imageSize, nodes...)
	defer w.close()
	r := w.nodes[nodes[0].ID].r
	_, _ = r.ReadThrough(t.Context(), "unknown", w.object(), 0, small.ChunkSize)
	st, err := r.ReadThrough(t.Context(), nodes[1].ID, w.object(), 0, small.ChunkSize)
	testkit.Must(t, err)
	defer st.Close()
	if n := r.Stats().Detours; n != 1 {
		t.Errorf("%d reads were counted, want 1", n)
	}
}
