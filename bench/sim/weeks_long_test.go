//go:build long

package sim

import (
	"fmt"
	"testing"
	"time"

	"glimpse/cachestore/chunk"
)

func init() {
	layouts = append(layouts, layout{nodes: 6, disk: 96}, layout{nodes: 6, zones: 2, disk: 96})
}

// playWeeks returns the chunks from the store, as a share of those behind LRU caches with a consistent hash. The first
// third of the trace fills the caches.
func playWeeks(c *cloud, seed uint64, interval time.Duration) float64 {
	const size, length = 2, 1500
	catalog := 2 * c.nodes * c.disk / size
	images, peers := c.newImages(catalog+length, size), map[string]lruCache{}
	for _, n := range c.all {
		peers[n.id] = newLRUCache(c.disk)
	}
	var missed, written int64
	for i, s := range Weeks(seed, c.nodes, catalog, length) {
		if i == length/3 {
			missed, written = 0, c.written()
			c.store.chunks.Store(0)
			c.betweenNodes.Store(0)
		}
		switch o := images[s.Image]; {
		case s.IsSnapshot:
			c.upload(i, o, chunk.ForArchive)
		case s.Nodes == nil:
			c.upload(i, o, chunk.ForLater)
		default:
			c.boot(o, s.Nodes...)
			for index := range size {
				if at, _ := c.members.Load().Owner("0", o.Key, index); !peers[at.ID].read(newChunkID(s.Image, index)) {
					missed++
				}
			}
		}
		if len(s.Nodes) > 1 && (interval > 0 || i%10 == 0) { // real nodes make a pass every five seconds
			c.replicate()
		}
		time.Sleep(interval)
	}
	c.t.Logf("chunks from the store: %d, with LRU: %d; written: %d; between nodes: %d",
		c.store.chunks.Load(), missed, c.written()-written, c.betweenNodes.Load())
	return float64(c.store.chunks.Load()) / float64(missed)
}

func TestClusterBeatsLRUCachesOverWeeks(t *testing.T) {
	for name, interval := range map[string]time.Duration{"quick motion": 0, "two weeks": 14 * time.Minute} {
		// Ten nodes make more further copies, which replace the data that has been idle for days.
		for nodes, most := range map[int]float64{6: 1, 10: 1.03} {
			mean := 0.0
			for seed := range uint64(3) {
				simulate(t, fmt.Sprint(name, seed), layout{nodes: nodes, disk: 300 / nodes}, func(_ *testing.T, c *cloud) {
					mean += playWeeks(c, seed, interval) / 3
				})
			}
			t.Logf("%s, %d nodes: %.2f", name, nodes, mean)
			if mean > most {
				t.Errorf("%s: the store sends more to %d nodes than to LRU caches", name, nodes)
			}
		}
	}
}
