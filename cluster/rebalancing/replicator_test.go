package rebalancing

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/clustertest"
	"glimpse/cluster/placement"
)

const popularKey chunk.Key = "p:image-0"

// readOnOwners makes an image popular: clients read each extent on its owner in each zone.
func (cl *testCluster) readOnOwners(m *placement.Map, key chunk.Key) {
	cl.t.Helper()
	cl.forEachExtent(func(o chunk.Object, extent, from, to int, _ int64) {
		for _, zone := range m.Zones() {
			if owner, _ := m.Owner(zone, o.Key, extent); o.Key == key {
				if err := cl.read(owner.ID, o, smallGeometry.ChunkOffset(from), min(smallGeometry.ChunkOffset(to), o.Size)-smallGeometry.ChunkOffset(from)); err != nil {
					cl.t.Error(err)
				}
			}
		}
	})
}

// runServices repeats the passes of all nodes as package node does, for a time.
func (cl *testCluster) runServices(d time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	var wg sync.WaitGroup
	every := func(interval time.Duration, pass func()) {
		wg.Go(func() {
			for ctx.Err() == nil {
				time.Sleep(interval)
				pass()
			}
		})
	}
	for _, n := range cl.nodes {
		every(5*time.Second, func() { _, _ = n.replicator.KeepCopies(ctx) })
		every(2*time.Second, func() { _, _ = n.rebalancer.FetchOwned(ctx) })
	}
	wg.Wait()
}

// checkSecondCopies checks that the next owners in each zone have all chunks of an image, and returns
// the size of these copies in bytes.
func (cl *testCluster) checkSecondCopies(m *placement.Map, key chunk.Key) (sum int64) {
	cl.t.Helper()
	cl.forEachExtent(func(o chunk.Object, extent, from, to int, bytes int64) {
		for _, zone := range m.Zones() {
			c := m.Candidates(zone, o.Key, extent, 2)
			if o.Key != key || len(c) < 2 {
				continue
			}
			sum += bytes
			for i := from; i < to; i++ {
				if !cl.nodes[c[1].ID].store.IsResident(o, i) {
					cl.t.Errorf("%s has no second copy of chunk %d of %s", c[1].ID, i, o.Key)
				}
			}
		}
	})
	return sum
}

// copiedBytes returns the bytes that all nodes have copied for second copies.
func (cl *testCluster) copiedBytes() (sum int64) {
	for _, n := range cl.nodes {
		sum += n.replicator.CopiedBytes()
	}
	return sum
}

var replicatedClusters = map[string]struct {
	nodes int
	zones []string
}{"3": {3, []string{"a"}}, "8 in 2 zones": {8, []string{"a", "b"}}, "2 zones, one with a single node": {3, []string{"a", "a", "b"}}}

// Only the extents that clients read often get a second copy, without a request of a client.
func TestPopularExtentsGetSecondCopy(t *testing.T) {
	for name, c := range replicatedClusters {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cl, m, was := newFilledCluster(t, generateNodes(c.nodes, c.zones...))
				cl.readOnOwners(m, popularKey) // the second time
				cl.runServices(time.Minute)
				if got, want := cl.copiedBytes(), cl.checkSecondCopies(m, popularKey); got != want || want == 0 {
					t.Errorf("%d bytes copied, want %d", got, want)
				}
				if got := cl.originBytes.Load() - was; got != 0 {
					t.Errorf("the origin sent %d bytes", got)
				}
				for id, n := range cl.nodes {
					if s := n.replicator.CopyStats(); s.MissingExtents != 0 || s.MissingBytes != 0 {
						t.Errorf("%s: %+v", id, s)
					}
				}
				cl.closeNodes()
			})
		})
	}
}

// A minute after each change of the cluster, the owners have all their extents that a node has, and
// popular extents have a second copy. The network fails at first.
func TestClusterConvergesWithinMinute(t *testing.T) {
	for change, fn := range map[string]func(cl *testCluster, nodes []placement.Node) []placement.Node{
		"a node fails": func(cl *testCluster, nodes []placement.Node) []placement.Node {
			cl.network.Stop(nodes[0].ID)
			if err := cl.nodes[nodes[0].ID].store.Close(context.Background()); err != nil {
				cl.t.Error(err)
			}
			delete(cl.nodes, nodes[0].ID)
			return nodes[1:]
		},
		"a node joins": func(_ *testCluster, nodes []placement.Node) []placement.Node {
			return append(nodes, placement.Node{ID: "node-zz", Peer: "node-zz", Zone: "a", Weight: 1 << 30})
		},
		"a node drains": func(_ *testCluster, nodes []placement.Node) []placement.Node {
			nodes[0].State = placement.Draining
			return nodes
		},
	} {
		for name, c := range replicatedClusters {
			if c.nodes == 3 && len(c.zones) > 1 {
				continue
			}
			t.Run(change+", "+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					nodes := generateNodes(c.nodes, c.zones...)
					cl, m, was := newFilledCluster(t, nodes)
					cl.readOnOwners(m, popularKey)
					cl.runServices(time.Minute)
					now := cl.setMembers(fn(cl, slices.Clone(nodes))...)
					fault := func(f clustertest.Faults) {
						for _, a := range now.Nodes() {
							for _, b := range now.Nodes() {
								cl.network.SetFaults(a.ID, b.ID, f)
							}
						}
					}
					fault(clustertest.Faults{Down: true})
					time.AfterFunc(40*time.Second, func() { fault(clustertest.Faults{}) })
					cl.runServices(time.Minute)
					cl.checkSecondCopies(now, popularKey)
					cl.checkOwnersHaveAvailableChunks(now)
					for _, n := range now.Nodes() { // all readers continue from the copies
						o := cl.imageObject(popularKey)
						if err := cl.read(n.ID, o, 0, o.Size); err != nil {
							t.Error(err)
						}
					}
					if got := cl.originBytes.Load() - was; got != 0 {
						t.Errorf("the origin sent %d bytes", got)
					}
					cl.closeNodes()
				})
			})
		}
	}
}

// checkOwnersHaveAvailableChunks checks that each owner in a zone has the chunks that other nodes of
// the zone have.
func (cl *testCluster) checkOwnersHaveAvailableChunks(m *placement.Map) {
	cl.t.Helper()
	checked := 0
	cl.forEachExtent(func(o chunk.Object, extent, from, to int, _ int64) {
		for _, n := range m.Nodes() {
			owner, _ := m.Owner(n.Zone, o.Key, extent)
			for i := from; i < to; i++ {
				if owner.ID == n.ID || !cl.nodes[n.ID].store.IsResident(o, i) {
					continue
				}
				checked++
				if !cl.nodes[owner.ID].store.IsResident(o, i) {
					cl.t.Errorf("%s has chunk %d of %s, and its owner %s does not", n.ID, i, o.Key, owner.ID)
				}
			}
		}
	})
	if checked == 0 {
		cl.t.Error("only owners have chunks: the test proves nothing")
	}
}

// The next owner remembers which extents are popular, because the owner may have been the only node
// that knew it.
func TestPopularityOutlivesOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := generateNodes(4, "a")
		cl, m, _ := newFilledCluster(t, nodes)
		cl.readOnOwners(m, popularKey)
		cl.runServices(time.Minute)
		for range 2 { // the last two nodes have never been asked by a client
			dead := nodes[0]
			nodes = nodes[1:]
			cl.network.Stop(dead.ID)
			if err := cl.nodes[dead.ID].store.Close(t.Context()); err != nil {
				t.Error(err)
			}
			delete(cl.nodes, dead.ID)
			m = cl.setMembers(nodes...)
			cl.runServices(time.Minute)
			cl.checkSecondCopies(m, popularKey)
		}
		cl.closeNodes()
	})
}

// Ten minutes after the last read, the cache may evict the second copies, and they are not made again.
func TestSecondCopyIsEvictedWhenUnpopular(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cl, m, _ := newFilledCluster(t, generateNodes(3, "a"))
		cl.readOnOwners(m, popularKey)
		cl.runServices(time.Minute)
		extents := 0
		for _, n := range cl.nodes {
			extents += n.replicator.CopyStats().Extents
		}
		if extents == 0 {
			t.Error("there are no second copies: the test proves nothing")
		}
		// An owner remembers popular extents for demandTTL, and the node that keeps the copies as long again.
		cl.runServices(10*time.Minute + 2*demandTTL)
		copied := cl.copiedBytes()
		cl.forEachExtent(func(o chunk.Object, extent, _, _ int, _ int64) {
			cl.nodes[m.Candidates("a", o.Key, extent, 2)[1].ID].store.Drop(o.Key)
		})
		cl.runServices(time.Minute)
		for id, n := range cl.nodes {
			if s := n.replicator.CopyStats(); s.Extents != 0 {
				t.Errorf("%s: %+v", id, s)
			}
		}
		if got := cl.copiedBytes(); got != copied {
			t.Errorf("%d bytes were copied again", got-copied)
		}
		cl.closeNodes()
	})
}

// A cache that is too small for its second copies must not copy them again and again.
func TestEvictedCopiesAreMadeAgainLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := generateNodes(2, "a")
		cl, m, _ := newFilledCluster(t, nodes)
		var all []cluster.Extent // of the second node
		cl.forEachExtent(func(o chunk.Object, extent, _, _ int, _ int64) {
			if KeepsCopy(m, nodes[1], o, extent) {
				all = append(all, cluster.Extent{Object: o, Index: extent})
			}
		})
		second := cl.nodes[nodes[1].ID]
		second.pinned = all[:1]
		one, times := int64(0), 0
		for end := time.Now().Add(time.Hour); time.Now().Before(end); time.Sleep(5 * time.Second) {
			before := second.replicator.CopiedBytes()
			if _, err := second.replicator.KeepCopies(t.Context()); err != nil {
				t.Error(err)
			}
			if n := second.replicator.CopiedBytes() - before; n > 0 {
				one, times = n, times+1
				if s := second.replicator.CopyStats(); s.MissingExtents != 0 || s.CopiedExtents != 1 {
					t.Errorf("after a copy: %+v", s)
				}
			} else if s := second.replicator.CopyStats(); times > 0 && (s.MissingExtents != 1 || s.MissingBytes < one) {
				t.Errorf("without a copy: %+v", s)
			}
			second.store.Drop(all[0].Object.Key)
		}
		if times < 5 || times > 20 {
			t.Errorf("%d copies within an hour", times)
		}
		cl.closeNodes()
	})
}

// Nodes don't copy objects with an outdated key. An earlier version does not know the request for
// popular extents, and a paused node still answers it.
func TestCopiesOfOtherNodesAreIndependent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := generateNodes(3, "a")
		cl, m, _ := newFilledCluster(t, nodes)
		for range 2 {
			for key := range cl.images {
				cl.readOnOwners(m, key)
			}
		}
		cl.staleKey = popularKey
		cl.network.Serve(nodes[0].ID, peerCache{cl.nodes[nodes[0].ID]}, nil)
		reader := cl.nodes[nodes[2].ID] // the only node whose replicator runs
		for range 3 {
			if _, err := reader.replicator.KeepCopies(t.Context()); err != nil {
				t.Error(err)
			}
			time.Sleep(5 * time.Second)
		}
		want := int64(0)
		cl.forEachExtent(func(o chunk.Object, extent, _, _ int, bytes int64) {
			if c := m.Candidates("a", o.Key, extent, 2); o.Key != popularKey && c[0].ID == nodes[1].ID && c[1].ID == nodes[2].ID {
				want += bytes
			}
		})
		if got := reader.replicator.CopiedBytes(); got != want || want == 0 {
			t.Errorf("%d bytes copied, want %d", got, want)
		}
		cl.closeNodes()
	})
}

// With a low rate limit, the copies need several passes. Operators see at once how much is missing.
func TestMissingBytesAreKnownDuringSlowTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := generateNodes(2, "a")
		cl, m, _ := newFilledCluster(t, nodes)
		cl.readOnOwners(m, popularKey)
		n := cl.nodes[nodes[1].ID].replicator
		if _, err := n.KeepCopies(t.Context()); err != nil { // notices the placement
			t.Error(err)
		}
		time.Sleep(defaultSettleTime)
		ctx, left, passes := cl.limited(4<<10), []int64{}, 0
		done := make(chan struct{})
		go func() {
			defer close(done)
			for n.CopyStats().Extents == 0 || n.CopyStats().MissingExtents > 0 {
				begun := time.Now()
				if _, err := n.KeepCopies(ctx); err != nil || time.Since(begun) > maxPassTime+10*time.Second {
					t.Errorf("a pass took %s: %v", time.Since(begun), err)
				}
				passes++
			}
		}()
		for range 5 {
			time.Sleep(20 * time.Second)
			left = append(left, n.CopyStats().MissingBytes)
		}
		if !slices.IsSortedFunc(left, func(a, b int64) int { return int(b - a) }) || left[4] == 0 || left[0] == left[4] {
			t.Errorf("missing bytes: %d", left)
		}
		<-done
		if s := n.CopyStats(); passes < 2 || s.MissingBytes != 0 {
			t.Errorf("after %d passes: %+v", passes, s)
		}
		cl.closeNodes()
	})
}

func TestFullDiskGetsNoSecondCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cl, m, _ := newFilledCluster(t, generateNodes(3, "a"))
		room := int64(0)
		for _, n := range cl.nodes {
			n.replicator.config.RoomForCopies = func() int64 { return room }
		}
		cl.readOnOwners(m, popularKey)
		cl.runServices(time.Minute)
		if got := cl.copiedBytes(); got != 0 {
			t.Errorf("%d bytes were copied without room for them", got)
		}
		room = 1 << 40
		cl.runServices(time.Minute)
		cl.checkSecondCopies(m, popularKey)
		cl.closeNodes()
	})
}

func TestArrivingExtentIsNotCopiedTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cl, m, _ := newFilledCluster(t, generateNodes(3, "a"))
		arriving := true
		for _, n := range cl.nodes {
			n.replicator.config.IsArriving = func(chunk.Object, int) bool { return arriving }
		}
		cl.readOnOwners(m, popularKey)
		cl.runServices(time.Minute)
		if got := cl.copiedBytes(); got != 0 {
			t.Errorf("%d bytes were copied beside a download", got)
		}
		arriving = false
		cl.runServices(time.Minute)
		cl.checkSecondCopies(m, popularKey)
		cl.closeNodes()
	})
}
