package routing

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore"
	"glimpse/cluster"
)

// A candidate hangs. Only the first queries wait for it. A later query tries it again, and
// after an answer it takes part in all queries.
func TestHungNodeDelaysFewQueries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(2, "a")
		w := settleOn(t, 64*4*int(small.ChunkSize), func() cachestore.Config {
			return cachestore.Config{Geometry: small, Memory: 512 * small.ChunkSize}
		}, nodes...)
		self, hung := w.nodes[nodes[0].ID], nodes[1].ID
		var asked atomic.Int64
		w.busy = func(at string, q cluster.Request) bool {
			if at == hung && q.ResidentOnly {
				asked.Add(1)
			}
			return false
		}
		var extents []int // extents that the hung node does not own
		for e := range 64 {
			if self.r.OwnsHome(w.object(), e) && self.r.OwnsZone(w.object(), e) {
				extents = append(extents, e)
			}
		}
		if len(extents) < 20 {
			t.Fatalf("%d extents are too few for the test", len(extents))
		}
		// cold reads a chunk of an extent that no node has.
		cold := func() time.Duration {
			began := time.Now()
			b, err := self.client.Open(t.Context(), w.object(), small.ChunkOffset(extents[0]*small.ChunksPerExtent), 1)
			testkit.Must(t, err)
			_ = b.Close()
			extents = extents[1:]
			return time.Since(began)
		}
		const downFor = 8 * time.Second
		go w.halt(hung, downFor)
		synctest.Wait()
		late := 0
		for range 15 {
			if cold() >= self.r.cfg.QueryTimeout {
				late++
			}
		}
		if c := self.r.Stats(); late != maxMissedQueries || c.LateQueries != maxMissedQueries || c.SkippedNodes != int64(15-maxMissedQueries) {
			t.Errorf("%d of 15 reads waited: %+v", late, c)
		}
		time.Sleep(skipTime)
		if d := cold(); d < self.r.cfg.QueryTimeout {
			t.Errorf("the node was not asked again: %v", d)
		}
		if d := cold(); d >= self.r.cfg.QueryTimeout {
			t.Errorf("two queries waited for the node: %v", d)
		}
		time.Sleep(downFor) // the node works again
		before := asked.Load()
		for range 3 {
			if d := cold(); d >= self.r.cfg.QueryTimeout {
				t.Errorf("the node answers again, but a read took %v", d)
			}
		}
		if n := asked.Load() - before; n != 3 {
			t.Errorf("%d of 3 queries asked the node", n)
		}
		w.close()
	})
}

// Concurrent queries during one pause count as one missed query.
func TestConcurrentMissedQueriesCountOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newLatencyTracker(0)
		nodes := members(1, "a")
		for range maxMissedQueries {
			if len(p.responsiveNodes(nodes, "")) == 0 {
				t.Fatal("the node is skipped too early")
			}
			began := time.Now()
			time.Sleep(time.Second)
			for range 10 {
				p.recordMissedQuery(nodes[0].ID, began)
			}
		}
		if len(p.responsiveNodes(nodes, "")) > 0 {
			t.Error("the node is not skipped")
		}
		if len(p.responsiveNodes(nodes, nodes[0].ID)) == 0 {
			t.Error("the node that is known to have the data is skipped")
		}
	})
}
