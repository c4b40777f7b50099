package routing

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/registry/base/vfs/memfs"
)

// tight returns a cache with much less memory than the image needs.
func tight() cachestore.Config {
	return cachestore.Config{
		Geometry: small, Memory: 16 * small.ChunkSize, ReadAhead: 4, FetchStreams: 2,
		Disk: disk.Config{Path: "cache", Size: 64 << 20, FS: memfs.New(0), Geometry: small},
	}
}

// got returns the number of bytes that a node has received from others.
func (w *simulation) got(id string) int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.crossed[id]
}

// After three clients, a node that owns only a part of the image serves it without other
// nodes.
func TestPopularDataIsCopied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(3, "a")
		w := settleOn(t, imageSize, tight, nodes...)
		id := nodes[0].ID
		var each []int64
		for range 4 {
			before := w.got(id)
			testkit.Must(t, w.fetch(id))
			synctest.Wait() // all chunks are on disk
			each = append(each, w.got(id)-before)
		}
		t.Logf("bytes from other nodes for each of four clients: %d", each)
		if each[0] == 0 || each[1] == 0 {
			t.Error("the first two reads needed no other node: the test proves nothing")
		}
		if each[3] > 0 {
			t.Errorf("the fourth read received %d bytes from other nodes", each[3])
		}
		w.once()
		w.close()
	})
}

// A single read does not justify a copy on a node that does not own the data. Neither does a
// second read much later.
func TestUnpopularDataIsNotCopied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(3, "a")
		w := settleOn(t, imageSize, tight, nodes...)
		n := w.nodes[nodes[0].ID]
		for range 3 {
			testkit.Must(t, w.fetch(nodes[0].ID))
			time.Sleep(popularityWindow + time.Second)
		}
		own, others := 0, 0
		for i := range small.ChunkCount(imageSize) {
			if n.r.OwnsZone(w.object(), small.ExtentOf(i)) {
				own++
			} else {
				others++
			}
		}
		if others == 0 {
			t.Fatal("the node owns all chunks: the test proves nothing")
		}
		if got := n.store.Stats().DiskBytes; got > int64(own)*(small.ChunkSize+4096) {
			t.Errorf("%d bytes on disk; the node owns %d chunks, and others own %d", got, own, others)
		}
		w.close()
	})
}

// An owner reports that two nodes read the extent, and both nodes keep copies for a while.
func TestOwnerReportsPopularData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(3, "a")
		w := settle(t, imageSize, nodes...)
		w.nodes[nodes[0].ID].r.RelayFrom(nil) // the name of a relay would be a report too
		popular := func(n placement.Node) (extents int) {
			for e := range small.ExtentOf(small.ChunkCount(imageSize)-1) + 1 {
				if owner, _ := w.nodes[n.ID].Placement().Owner("a", "p:test", e); owner.ID == nodes[2].ID && w.nodes[n.ID].r.IsPopular(w.object(), e) {
					extents++
				}
			}
			return extents
		}
		for i, want := range []bool{false, true} {
			testkit.Must(t, w.fetch(nodes[i].ID))
			if got := popular(nodes[i]) > 0; got != want {
				t.Errorf("after reads by %d nodes, the last one considers the extent popular: %v", i+1, got)
			}
		}
		time.Sleep(popularityWindow + time.Second)
		if n := popular(nodes[1]); n > 0 {
			t.Errorf("%d extents are still popular", n)
		}
		w.close()
	})
}

func TestPopularityMemoryIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := settle(t, 1, members(2, "a")...)
		r := w.nodes["node-00"].r
		for i := range maxPopularExtents + 100 {
			o := chunk.Object{Key: chunk.Key(fmt.Sprint("p:", i))}
			r.RecordRead(o, 0)
			r.popularity.recordRequest(extentKey{1, o.Key, 0}, o, "node-01")
			r.rememberRequester(extentKey{1, o.Key, 0}, "node-01", "")
		}
		for j := range 3 * maxRequestersPerExtent {
			r.rememberRequester(extentKey{1, "p:0", 0}, fmt.Sprint(j), "")
		}
		if r.popularity.local.Len() > maxPopularExtents || r.popularity.byPeers.Len() > maxPopularExtents || r.requesters.Len() > maxTrackedExtents {
			t.Errorf("%d, %d and %d extents are stored", r.popularity.local.Len(), r.popularity.byPeers.Len(), r.requesters.Len())
		}
		if all, _ := r.requesters.Peek(extentKey{1, "p:0", 0}); len(all) != maxRequestersPerExtent {
			t.Errorf("%d requesters of one extent are stored", len(all))
		}
		w.close()
	})
}

// An owner counts the reads of its own clients and those of other nodes.
func TestExtentIsPopularInZoneAfterTwoReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := settle(t, 1, members(2, "a")...)
		r := w.nodes["node-00"].r
		read := func(key chunk.Key) { r.RecordRead(chunk.Object{Key: key, Ref: "image/" + string(key)}, 7) }
		request := func(key chunk.Key, kind cluster.OwnerKind, from string) {
			r.popularity.recordRequest(extentKey{kind, key, 7}, chunk.Object{Key: key}, from)
		}
		read("once")
		request("one node", cluster.ZoneOwner, "a")
		request("one node", cluster.ZoneOwner, "a")
		request("another zone", cluster.HomeOwner, "a")
		request("another zone", cluster.HomeOwner, "b")
		read("late")
		read("twice")
		time.Sleep(9 * time.Minute)
		read("twice")
		read("a client and a node")
		request("a client and a node", cluster.ZoneOwner, "b")
		request("two nodes", cluster.ZoneOwner, "a")
		request("two nodes", cluster.ZoneOwner, "b")
		list := func() (keys []chunk.Key) {
			for _, e := range r.PopularExtents() {
				if e.Index != 7 {
					t.Errorf("extent %d", e.Index)
				}
				keys = append(keys, e.Object.Key)
			}
			slices.Sort(keys)
			return keys
		}
		if got := list(); !slices.Equal(got, []chunk.Key{"a client and a node", "twice", "two nodes"}) {
			t.Errorf("%q are popular", got)
		}
		time.Sleep(2 * time.Minute)
		read("late")
		if got := list(); !slices.Equal(got, []chunk.Key{"a client and a node", "two nodes"}) {
			t.Errorf("later, %q are popular", got)
		}
		time.Sleep(10 * time.Minute)
		if got := list(); len(got) != 0 {
			t.Errorf("at the end, %q are popular", got)
		}
		w.close()
	})
}
