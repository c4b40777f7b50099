package rebalancing

import (
	"context"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cluster/placement"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// The last chunk of most images is short.
var imageSizes = []int{150*8<<10 + 777, 80 * 8 << 10, 30*8<<10 + 1}

// checkTransfers checks that each node has copied exactly the given number of bytes, and
// that the origin has sent nothing since.
func (cl *testCluster) checkTransfers(want map[string]int64, origin int64) {
	cl.t.Helper()
	cl.mu.Lock()
	defer cl.mu.Unlock()
	sum := int64(0)
	for id := range cl.nodes {
		if got := cl.moved[id]; got != want[id] {
			cl.t.Errorf("%s copied %d bytes, want %d", id, got, want[id])
		}
		sum += want[id]
	}
	if sum == 0 {
		cl.t.Error("no owner has changed, so the test proves nothing")
	}
	if got := cl.originBytes.Load() - origin; got != 0 {
		cl.t.Errorf("the origin sent %d bytes", got)
	}
	cl.t.Logf("%d bytes copied to %d nodes", sum, len(want))
}

// checkOwnersHaveExtents checks that each owner has all its extents.
func (cl *testCluster) checkOwnersHaveExtents(m *placement.Map) {
	cl.t.Helper()
	cl.forEachExtent(func(o chunk.Object, extent, from, to int, _ int64) {
		for _, zone := range m.Zones() {
			owner, _ := m.Owner(zone, o.Key, extent)
			for i := from; i < to; i++ {
				if !cl.nodes[owner.ID].store.IsResident(o, i) {
					cl.t.Errorf("%s does not have its chunk %d of %s", owner.ID, i, o.Key)
				}
			}
		}
	})
}

// rebalanceAll runs passes on all nodes until they are complete.
func (cl *testCluster) rebalanceAll() {
	cl.t.Helper()
	var wg sync.WaitGroup
	for id, n := range cl.nodes {
		wg.Go(func() {
			for range 100 {
				if _, err := n.rebalancer.FetchOwned(context.Background()); err == nil && n.rebalancer.isComplete() {
					return
				}
				time.Sleep(time.Second)
			}
			cl.t.Errorf("%s: no complete pass", id)
		})
	}
	wg.Wait()
}

// startReaders starts clients that read images until stop is called, one on each given node.
func (cl *testCluster) startReaders(ids ...string) (stop func() (reads, failed int)) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	var mu sync.Mutex
	reads, failed := 0, 0
	keys := slices.Sorted(maps.Keys(cl.images))
	for i, id := range ids {
		n := cl.nodes[id]
		wg.Go(func() {
			for turn := i; ctx.Err() == nil; turn++ {
				o := cl.imageObject(keys[turn%len(keys)])
				err := n.read(o, 0, o.Size)
				mu.Lock()
				reads++
				if err != nil {
					failed++
					cl.t.Logf("a client of %s: %v", id, err)
				}
				mu.Unlock()
				time.Sleep(time.Millisecond)
			}
		})
	}
	return func() (int, int) {
		cancel()
		wg.Wait()
		return reads, failed
	}
}

func nodeIDs(nodes []placement.Node) (all []string) {
	for _, n := range nodes {
		all = append(all, n.ID)
	}
	return all
}

type clusterSize struct {
	before, now int
	zones       []string
}

func clusterSizes() map[string]clusterSize {
	all := map[string]clusterSize{
		"3 to 4":              {3, 4, []string{"a"}},
		"8 to 11":             {8, 11, []string{"a"}},
		"8 to 10 in 2 zones":  {8, 10, []string{"a", "b"}},
		"17 to 20":            {17, 20, []string{"a"}},
		"30 to 33 in 5 zones": {30, 33, []string{"a", "b", "c", "d", "e"}},
	}
	maps.DeleteFunc(all, func(_ string, c clusterSize) bool { return c.now > testkit.ManyNodes })
	return all
}

// New nodes must copy each byte of their extents once, from the previous owners.
func TestNewNodesReceiveOnlyTheirExtents(t *testing.T) {
	for name, c := range clusterSizes() {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cl := newTestCluster(t, imageSizes...)
				nodes := generateNodes(c.now, c.zones...)
				before := cl.setMembers(nodes[:c.before]...)
				cl.rebalanceAll()
				cl.fillOwners(before)
				cl.mu.Lock()
				clear(cl.moved)
				cl.mu.Unlock()
				was := cl.originBytes.Load()
				for i := c.before; i < c.now; i++ {
					nodes[i].State = placement.Warming
				}
				now := cl.setMembers(nodes...)
				var wg sync.WaitGroup
				for _, d := range nodes[c.before:] {
					wg.Go(func() { cl.nodes[d.ID].rebalancer.WarmUp(t.Context()) })
				}
				wg.Wait()
				cl.rebalanceAll()
				cl.checkTransfers(cl.expectedTransfers(before, now), was)
				cl.checkOwnersHaveExtents(now)
				cl.closeNodes()
			})
		})
	}
}

// The other nodes copy the extents of draining nodes, and HandOver returns when they have.
func TestDrainingNodesHandOverTheirExtents(t *testing.T) {
	for name, c := range clusterSizes() {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cl := newTestCluster(t, imageSizes...)
				nodes := generateNodes(c.now, c.zones...)
				before := cl.setMembers(nodes...)
				cl.rebalanceAll()
				cl.fillOwners(before)
				cl.mu.Lock()
				clear(cl.moved)
				cl.mu.Unlock()
				was := cl.originBytes.Load()
				for i := c.before; i < c.now; i++ {
					nodes[i].State = placement.Draining
				}
				now := cl.setMembers(nodes...)
				var wg sync.WaitGroup
				for _, d := range nodes[c.before:] {
					wg.Go(func() {
						if a, err := cl.nodes[d.ID].rebalancer.HandOver(t.Context()); err != nil || a.Remaining > 0 {
							t.Errorf("%s: %+v, %v", d.ID, a, err)
						}
					})
				}
				wg.Wait()
				for _, d := range nodes[c.before:] { // stop before any node has started a pass itself
					cl.network.Stop(d.ID)
				}
				cl.checkTransfers(cl.expectedTransfers(before, now), was)
				cl.checkOwnersHaveExtents(now)
				cl.closeNodes()
			})
		})
	}
}

func TestHigherWeightMovesOnlyNewExtents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cl := newTestCluster(t, imageSizes...)
		nodes := generateNodes(4, "a")
		before := cl.setMembers(nodes...)
		cl.rebalanceAll()
		cl.fillOwners(before)
		was := cl.originBytes.Load()
		nodes[1].Weight *= 3
		now := cl.setMembers(nodes...)
		cl.rebalanceAll()
		cl.checkTransfers(cl.expectedTransfers(before, now), was)
		cl.checkOwnersHaveExtents(now)
		cl.closeNodes()
	})
}
