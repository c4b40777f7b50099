package routing

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
)

// Three images meet on nodes with eight buffers, while clients come and leave. A circle of waits would last for
// maxSilence or for ever, so it would miss the deadline.
func TestChainsOf200Nodes(t *testing.T) {
	for name, test := range map[string]struct{ zones, failures, mostCopies int }{"healthy": {1, 0, 5}, "racks and failures": {4, 10, 12}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes := members(200, racks[:test.zones]...)
				c := withLinks(settleOn(t, 5*int(small.ChunkSize), func() cachestore.Config {
					return cachestore.Config{Geometry: small, Memory: 2 * cachestore.MinBuffers * small.ChunkSize, ReadAhead: 4, FetchStreams: 2}
				}, nodes...), nodes)
				ctx, cancel := context.WithTimeout(t.Context(), maxSilence-time.Second)
				defer cancel()
				var all sync.WaitGroup
				soon := func() time.Duration { return time.Duration(c.random.Int64N(int64(3 * time.Second))) }
				victims := c.random.Perm(len(nodes))[:test.failures]
				for i, v := range victims {
					faults := []func(string){c.kill, func(id string) { c.halt(id, 5*time.Second) }}
					after := soon()
					all.Go(func() { time.Sleep(after); faults[i%2](nodes[v].ID) })
				}
				for i := range 2 * len(nodes) {
					o, at, arrival, stay := c.object(), i/2, soon(), time.Hour
					o.Key = chunk.Key(fmt.Sprint("p:image", c.random.IntN(3)))
					if i%7 == 0 {
						stay = soon()
					}
					all.Go(func() {
						time.Sleep(arrival)
						ctx, leave := context.WithTimeout(ctx, stay)
						defer leave()
						if err := c.download(ctx, nodes[at].ID, o); err != nil && stay == time.Hour && !slices.Contains(victims, at) {
							t.Errorf("%s: %v", nodes[at].ID, err)
						}
					})
				}
				began := time.Now()
				all.Wait()
				most := 0.0
				for _, n := range nodes {
					most = max(most, c.copiesFrom(n.ID))
					checkChains(t, c.nodes[n.ID].r)
				}
				t.Logf("%v, at most %.1f copies from a node, %.2f from the origin", time.Since(began), most, float64(c.read)/float64(3*len(c.data)))
				if most > float64(test.mostCopies) {
					t.Errorf("a node has sent %.1f copies of the three images together", most)
				}
			})
		})
	}
}

func checkChains(t *testing.T, r *Router) {
	r.order.mu.Lock()
	defer r.order.mu.Unlock()
	for _, c := range r.order.chains.Values() {
		for i, l := range c.links[1:] {
			if l.source > i || l.depth > maxDepth {
				t.Fatalf("link %d is %+v", i+1, l)
			}
		}
	}
}
