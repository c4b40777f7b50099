package rebalancing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/clustertest"
	"glimpse/cluster/placement"
	"glimpse/cluster/transport"
)

// newFilledCluster returns a cluster whose owners have all their extents, and the number of
// bytes that the origin has sent.
func newFilledCluster(t *testing.T, nodes []placement.Node) (cl *testCluster, before *placement.Map, was int64) {
	cl = newTestCluster(t, imageSizes...)
	before = cl.setMembers(nodes...)
	cl.rebalanceAll()
	cl.fillOwners(before)
	cl.mu.Lock()
	clear(cl.moved)
	cl.mu.Unlock()
	return cl, before, cl.originBytes.Load()
}

// addNode adds one warming node to the placement.
func (cl *testCluster) addNode(nodes []placement.Node, zone string) (now *placement.Map, fresh *testNode) {
	d := placement.Node{ID: "node-zz", Peer: "node-zz", Zone: zone, Weight: 1 << 30, State: placement.Warming}
	now = cl.setMembers(append(slices.Clone(nodes), d)...)
	return now, cl.nodes[d.ID]
}

// Clients read all images while one node joins and another one drains and stops. No read may
// fail or reach the origin. The new node must receive each of its bytes only once, whether
// for a client or for the rebalancer.
func TestReadsSucceedWhileExtentsMove(t *testing.T) {
	for name, c := range map[string]struct {
		n     int
		zones []string
	}{"3": {3, []string{"a"}}, "8 in 2 zones": {8, []string{"a", "b"}}, "many in 3 zones": {testkit.ManyNodes, []string{"a", "b", "c"}}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes := generateNodes(c.n, c.zones...)
				cl, before, was := newFilledCluster(t, nodes)
				stop := cl.startReaders(nodeIDs(nodes[1:min(9, len(nodes))])...)
				time.Sleep(20 * time.Millisecond)
				now, fresh := cl.addNode(nodes, "a")
				fresh.rebalancer.WarmUp(t.Context())
				if got, want := cl.moved["node-zz"], cl.expectedTransfers(before, now)["node-zz"]; got != want || want == 0 {
					t.Errorf("the new node received %d bytes, want %d", got, want)
				}
				cl.checkOwnersHaveExtents(now)
				all := slices.Clone(now.Nodes())
				all[0].State = placement.Draining // no client reads here
				all[len(all)-1].State = placement.Ready
				last := cl.setMembers(all...)
				if a, err := cl.nodes[all[0].ID].rebalancer.HandOver(t.Context()); err != nil || a.Remaining > 0 {
					t.Errorf("%+v, %v", a, err)
				}
				cl.network.Stop(all[0].ID)
				cl.setMembers(all[1:]...)
				time.Sleep(20 * time.Millisecond)
				reads, failed := stop()
				if failed > 0 || reads == 0 {
					t.Errorf("%d of %d reads failed", failed, reads)
				}
				if got := cl.originBytes.Load() - was; got != 0 {
					t.Errorf("the origin sent %d bytes", got)
				}
				cl.checkOwnersHaveExtents(last)
				t.Logf("%d reads, %d bytes copied", reads, cl.totalMoved())
				cl.closeNodes()
			})
		})
	}
}

// Nodes learn a new placement at different times. A pass must not be complete before they
// agree.
func TestPassIsIncompleteUntilPlacementsAgree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := generateNodes(3, "a")
		cl, before, was := newFilledCluster(t, nodes)
		d := placement.Node{ID: "node-zz", Peer: "node-zz", Zone: "a", Weight: 1 << 30, State: placement.Warming}
		fresh := cl.startNode(d)
		all := append(slices.Clone(nodes), d)
		now := placement.New(all, before)
		var wg sync.WaitGroup
		wg.Go(func() {
			time.Sleep(5 * time.Second)
			for _, n := range nodes {
				cl.nodes[n.ID].placement.Store(now)
			}
		})
		fresh.placement.Store(now)
		fresh.rebalancer.WarmUp(t.Context())
		cl.checkTransfers(map[string]int64{"node-zz": cl.expectedTransfers(before, now)["node-zz"]}, was)
		wg.Wait()

		// The same applies to a draining node.
		all[0].State, all[3].State = placement.Draining, placement.Ready
		last := placement.New(all, now)
		cl.nodes[all[0].ID].placement.Store(last)
		cl.nodes[all[0].ID].self.Store(&all[0])
		wg.Go(func() {
			time.Sleep(5 * time.Second)
			for _, n := range all[1:] {
				cl.nodes[n.ID].placement.Store(last)
			}
		})
		if a, err := cl.nodes[all[0].ID].rebalancer.HandOver(t.Context()); err != nil || a.Bytes == 0 {
			t.Errorf("%+v, %v", a, err)
		}
		cl.checkOwnersHaveExtents(last)
		wg.Wait()
		cl.closeNodes()
	})
}

func TestUnreachableNodeIsRetriedUntilWarmUpTimeout(t *testing.T) {
	for name, f := range map[string]clustertest.Faults{
		"down": {Down: true}, "silent": {Silent: true}, "cut": {CutAfter: 4096}, "damaged": {Flip: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes := generateNodes(3, "a")
				cl, before, was := newFilledCluster(t, nodes)
				cl.network.SetFaults("node-zz", nodes[1].ID, f)
				now, fresh := cl.addNode(nodes, "a")
				begun := time.Now()
				fresh.rebalancer.WarmUp(t.Context())
				if took := time.Since(begun); took < defaultWarmUpTimeout || took > defaultWarmUpTimeout+time.Minute {
					t.Errorf("the warm-up took %s", took)
				}
				if fresh.rebalancer.isComplete() {
					t.Error("the pass counts as complete")
				}
				cl.network.SetFaults("node-zz", nodes[1].ID, clustertest.Faults{})
				cl.rebalanceAll()
				cl.checkOwnersHaveExtents(now)
				if got := cl.originBytes.Load() - was; got != 0 {
					t.Errorf("the origin sent %d bytes", got)
				}
				if got, want := cl.moved["node-zz"], cl.expectedTransfers(before, now)["node-zz"]; f.CutAfter == 0 && !f.Flip && got != want {
					t.Errorf("%d of %d bytes copied", got, want)
				}
				cl.closeNodes()
			})
		})
	}
}

// A node may evict chunks after it has listed them. They must not come from the origin.
func TestEvictedChunksAreNotReadFromOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := generateNodes(3, "a")
		cl, _, was := newFilledCluster(t, nodes)
		_, fresh := cl.addNode(nodes, "a")
		var wg sync.WaitGroup
		wg.Go(func() {
			time.Sleep(500 * time.Millisecond)
			for key := range cl.images {
				for _, n := range nodes {
					cl.nodes[n.ID].store.Drop(key)
				}
			}
		})
		a := fresh.rebalancer.WarmUp(cl.limited(256 << 10)) // slow enough for evictions during the transfer
		if !fresh.rebalancer.isComplete() || a.Bytes == 0 || cl.originBytes.Load() != was {
			t.Errorf("%+v, the origin sent %d bytes", a, cl.originBytes.Load()-was)
		}
		wg.Wait()
		cl.closeNodes()
	})
}

// A node fails and its zone has lost the extents. The new owner must copy them from the home
// owner in the other zone.
func TestExtentsOfFailedNodeComeFromRemainingCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := generateNodes(6, "a", "b")
		cl, before, was := newFilledCluster(t, nodes)
		cl.network.Stop(nodes[0].ID)
		dead := nodes[0]
		if err := cl.nodes[dead.ID].store.Close(t.Context()); err != nil {
			t.Error(err)
		}
		delete(cl.nodes, dead.ID)
		now := cl.setMembers(nodes[1:]...)
		cl.rebalanceAll()
		want := map[string]int64{}
		cl.forEachExtent(func(o chunk.Object, extent, from, to int, bytes int64) {
			was, is := before.HomeCandidates(o.Key, extent, 1, "")[0], now.HomeCandidates(o.Key, extent, 1, "")[0]
			if was.ID != dead.ID || is.Zone != dead.Zone {
				return // the home owner in zone b had it as owner in its zone
			}
			want[is.ID] += bytes
		})
		cl.checkTransfers(want, was)
		cl.closeNodes()
	})
}

func TestTransferRateLimitIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := generateNodes(3, "a")
		cl, before, _ := newFilledCluster(t, nodes)
		const limit = 128 << 10
		now, fresh := cl.addNode(nodes, "a")
		begun := time.Now()
		fresh.rebalancer.WarmUp(cl.limited(limit))
		want := time.Duration(float64(cl.expectedTransfers(before, now)["node-zz"]) / limit * float64(time.Second))
		if took := time.Since(begun); took < want-time.Second || took > want+2*time.Second {
			t.Errorf("it took %s, want %s", took, want)
		}
		cl.closeNodes()
	})
}

func TestDrainEndsAtDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := generateNodes(3, "a")
		cl, _, _ := newFilledCluster(t, nodes)
		cl.network.SetFaults(nodes[0].ID, nodes[1].ID, clustertest.Faults{Silent: true})
		nodes[0].State = placement.Draining
		cl.setMembers(nodes...)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		begun := time.Now()
		a, err := cl.nodes[nodes[0].ID].rebalancer.HandOver(ctx)
		if took := time.Since(begun); took < 59*time.Second || took > 65*time.Second {
			t.Errorf("it took %s", took)
		}
		if !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, cluster.ErrUnreachable) || a.Bytes == 0 {
			t.Errorf("%+v, %v", a, err)
		}
		cl.closeNodes()
	})
}

// Two overlapping requests of one node must not copy the same extents.
func TestOneTakeOverPerNode(t *testing.T) {
	r := New(Config{Geometry: smallGeometry})
	if !r.beginTakeOver("a") || r.beginTakeOver("a") || !r.beginTakeOver("b") {
		t.Error("two requests of one node overlap")
	}
	r.endTakeOver("a")
	if !r.beginTakeOver("a") {
		t.Error("no request is accepted after the first one has ended")
	}
}

// sparseCache has many objects with every other chunk resident.
type sparseCache struct{ objects []chunk.Object }

func (m sparseCache) Objects() []chunk.Object               { return slices.Clone(m.objects) }
func (m sparseCache) IsResident(_ chunk.Object, i int) bool { return i%2 == 0 }
func (m sparseCache) PurposeOf(chunk.Object) chunk.Purpose  { return chunk.ForLater }
func (m sparseCache) RecordUse(chunk.Object, int)           {}
func (m sparseCache) FetchFrom(context.Context, chunk.Object, int, chunk.Source) error {
	return chunk.ErrNotResident
}

// Pages must be in order, list each chunk once and fit into an answer.
func TestPagesListEachChunkOnce(t *testing.T) {
	nodes := generateNodes(2, "a")
	cl := &testCluster{t: t}
	n := &testNode{cluster: cl}
	n.self.Store(&nodes[0])
	current := placement.New(nodes, nil)
	n.placement.Store(current)
	m := sparseCache{}
	for i := range 700 {
		m.objects = append(m.objects, chunk.Object{Key: chunk.Key(fmt.Sprintf("p:%064d", (i*7919)%700)), Size: int64(1+i%40) * smallGeometry.ChunkSize * 3, Validator: "\"etag\"", Ref: fmt.Sprint("image/", i)})
	}
	m.objects = append(m.objects, chunk.Object{Key: "c:long", Size: 40_000 * smallGeometry.ChunkSize, Ref: "image/long"}) // more runs than fit into a page
	m.objects = append(m.objects, chunk.Object{Key: "q:looked", Size: 400_000 * smallGeometry.ChunkSize, Ref: "image/sparse"})
	r := New(Config{Members: n, Cache: m, Geometry: smallGeometry})
	q := cluster.InventoryRequest{From: nodes[1].ID, Geometry: smallGeometry, Owner: cluster.ZoneOwner}
	got := map[cluster.Cursor]bool{}
	pages := 0
	for ; ; pages++ {
		page, err := r.ListObjects(t.Context(), q)
		if err != nil {
			t.Fatal(err)
		}
		b, err := transport.EncodePage(page)
		if err != nil {
			t.Fatal(err)
		}
		if page, err = transport.DecodePage(b, q); err != nil {
			t.Fatal(err)
		}
		for _, h := range page.Objects {
			for _, run := range h.Runs {
				for i := run.First; i < run.First+run.Count; i++ {
					c := cluster.Cursor{Key: h.Object.Key, Index: i}
					if got[c] {
						t.Fatalf("%v is listed twice", c)
					}
					got[c] = true
				}
			}
		}
		if page.Next == (cluster.Cursor{}) {
			break
		}
		q.After = page.Next
	}
	want := 0
	for _, o := range m.objects {
		for i := range smallGeometry.ChunkCount(o.Size) {
			owner, _ := current.Owner("a", o.Key, smallGeometry.ExtentOf(i))
			mine := owner.ID == nodes[1].ID && i%2 == 0
			if mine {
				want++
			}
			if got[cluster.Cursor{Key: o.Key, Index: i}] != mine {
				t.Fatalf("chunk %d of %s: listed is %v, want %v", i, o.Key, !mine, mine)
			}
		}
	}
	if pages < 10 || len(got) != want {
		t.Errorf("%d of %d chunks in %d pages", len(got), want, pages)
	}
	if _, err := r.ListObjects(t.Context(), cluster.InventoryRequest{From: "stranger", Geometry: smallGeometry, Owner: cluster.ZoneOwner}); !errors.Is(err, chunk.ErrUnavailable) {
		t.Errorf("an unknown node: %v", err)
	}
}

// Incomplete passes must become rarer. A new placement starts again at once.
func TestFailedPassesBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := generateNodes(3, "a")
		cl, _, _ := newFilledCluster(t, nodes)
		_, fresh := cl.addNode(nodes, "a")
		cl.network.SetFaults("node-zz", nodes[1].ID, clustertest.Faults{Down: true})
		tries := 0
		for end := time.Now().Add(30 * time.Minute); time.Now().Before(end); time.Sleep(2 * time.Second) {
			if _, err := fresh.rebalancer.FetchOwned(t.Context()); err != nil {
				tries++
			}
		}
		if tries < 100 || tries > 130 {
			t.Errorf("%d attempts in half an hour", tries)
		}
		cl.network.SetFaults("node-zz", nodes[1].ID, clustertest.Faults{})
		cl.setMembers(nodes...)
		cl.addNode(nodes[:2], "a")
		time.Sleep(time.Second)
		fresh.rebalancer.FetchOwned(t.Context())
		time.Sleep(defaultSettleTime)
		if _, err := fresh.rebalancer.FetchOwned(t.Context()); err != nil || !fresh.rebalancer.isComplete() {
			t.Errorf("after a new placement: %v", err)
		}
		cl.closeNodes()
	})
}

// Objects with an outdated key are not copied, and don't prevent a complete pass.
func TestStaleObjectsAreNotMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := generateNodes(3, "a")
		cl, before, was := newFilledCluster(t, nodes)
		cl.staleKey = "p:image-0"
		now, fresh := cl.addNode(nodes, "a")
		fresh.rebalancer.WarmUp(t.Context())
		if !fresh.rebalancer.isComplete() {
			t.Error("the warm-up is not complete")
		}
		delete(cl.images, cl.staleKey)
		cl.checkTransfers(map[string]int64{"node-zz": cl.expectedTransfers(before, now)["node-zz"]}, was)
		cl.closeNodes()
	})
}

// A cache disk does not keep the zone of an origin, and the database no longer has the zone for a deleted image.
func TestUnknownZoneOfOriginDoesNotDelayWarmUp(t *testing.T) {
	for _, c := range []struct{ receiver, sender string }{{"a", ""}, {"", "b"}} {
		synctest.Test(t, func(t *testing.T) {
			nodes := generateNodes(1, "a")
			cl, _, _ := newFilledCluster(t, nodes)
			cl.originZone, cl.listedZone = c.receiver, c.sender
			_, fresh := cl.addNode(nodes, "b")
			if stats := fresh.rebalancer.WarmUp(t.Context()); !fresh.rebalancer.isComplete() || c.receiver != "" && stats.Bytes != 0 {
				t.Errorf("%+v: the warm-up must end, without the data of a store in the other zone: %+v", c, stats)
			}
			cl.closeNodes()
		})
	}
}
