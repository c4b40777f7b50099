package routing

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cluster/placement"
)

// chaos disturbs a cluster while clients read.
type chaos struct {
	w     *simulation
	nodes []placement.Node
	rnd   *rand.Rand
	mu    sync.Mutex // guards rnd

	rings, halts, parts, deaths atomic.Int64
}

func (c *chaos) n(n int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rnd.IntN(n)
}

// disagree gives every node a different member list.
func (c *chaos) disagree() {
	for _, n := range c.w.nodes {
		var seen []placement.Node
		for _, d := range c.nodes {
			if d.ID == n.self.ID || c.n(4) > 0 {
				seen = append(seen, d)
			}
		}
		n.ring.Store(placement.New(seen, n.Placement()))
	}
	c.rings.Add(1)
}

// run disturbs the cluster until ctx ends. After that, all nodes have the same member list
// again. Only the nodes in dying may fail.
func (c *chaos) run(ctx context.Context, dying []placement.Node) {
	var wg sync.WaitGroup
	every := func(d time.Duration, fn func()) {
		wg.Go(func() {
			for ctx.Err() == nil {
				time.Sleep(d/2 + time.Duration(c.n(int(d))))
				fn()
			}
		})
	}
	every(20*time.Millisecond, c.disagree)
	for some := range slices.Chunk(c.nodes, 4) {
		every(10*time.Millisecond, func() {
			c.w.halt(some[c.n(len(some))].ID, time.Duration(20+c.n(200))*time.Millisecond)
			c.halts.Add(1)
		})
	}
	every(50*time.Millisecond, func() {
		apart := map[string]int{}
		for _, n := range c.nodes {
			apart[n.ID] = c.n(2)
		}
		c.w.mu.Lock()
		c.w.apart = apart
		c.w.mu.Unlock()
		time.Sleep(time.Duration(c.n(100)) * time.Millisecond)
		c.w.mu.Lock()
		c.w.apart = nil
		c.w.mu.Unlock()
		c.parts.Add(1)
	})
	wg.Go(func() {
		for _, n := range dying {
			time.Sleep(time.Duration(10+c.n(60)) * time.Millisecond)
			c.w.kill(n.ID)
			c.deaths.Add(1)
		}
	})
	wg.Wait()
	all := placement.New(c.nodes[:len(c.nodes)-len(dying)], nil)
	for _, n := range c.w.nodes {
		n.ring.Store(all)
	}
}

// Member lists differ, nodes stall and fail, and the network is partitioned. The uploading
// node has kept only a part of the chunks. Every client of a running node still receives the
// image, and in the end the cluster serves it from its caches.
func TestClientsSucceedDuringCombinedFailures(t *testing.T) {
	type setting struct {
		seed  uint64
		nodes int
		zones []string
	}
	all := []setting{{100, testkit.ManyNodes, []string{"a", "b", "c"}}}
	for seed := range uint64(4) {
		all = append(all, setting{seed, 3, []string{"a"}}, setting{seed, 8, []string{"a", "b"}})
	}
	for _, s := range all {
		t.Run(fmt.Sprintf("%d nodes, seed %d", s.nodes, s.seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes := members(s.nodes, s.zones...)
				live, dying := nodes[:len(nodes)-len(nodes)/3], nodes[len(nodes)-len(nodes)/3:]
				w := settle(t, imageSize, nodes...)
				kept := w.upload(nodes[len(nodes)-1].ID, func(i int) bool { return i%2 > 0 })
				c := &chaos{w: w, nodes: nodes, rnd: rand.New(rand.NewPCG(s.seed, 7))}
				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				ended := make(chan struct{})
				go func() {
					defer close(ended)
					c.run(ctx, dying)
				}()
				clients := 0
				for ctx.Err() == nil {
					if failed := w.storm(len(live), ids(live)...); failed > 0 {
						t.Errorf("%d of %d clients failed", failed, len(live))
					}
					if clients += len(live); clients >= 12 && c.deaths.Load() == int64(len(dying)) && c.parts.Load() > 0 {
						stop()
					}
				}
				<-ended
				t.Logf("%d clients; %d changes of member lists, %d halts, %d partitions, %d failed nodes; the origin sent %.2f copies, and the uploading node had %.2f",
					clients, c.rings.Load(), c.halts.Load(), c.parts.Load(), c.deaths.Load(), float64(w.read)/imageSize, float64(kept)/imageSize)
				if c.rings.Load() == 0 || c.halts.Load() == 0 || c.parts.Load() == 0 || c.deaths.Load() == 0 {
					t.Error("a kind of failure did not occur: the test proves nothing")
				}
				// The origin may send a chunk again if a failed node had the only copy, if
				// two owners don't know each other, or if a node can't be queried in time.
				// But no node reads the same data twice.
				if w.read > 2*imageSize {
					t.Errorf("the origin sent %.2f copies: %v", float64(w.read)/imageSize, w.readBy)
				}
				w.onceEach()
				before := w.read
				if failed := w.storm(2*len(live), ids(live)...); failed > 0 {
					t.Errorf("after the failures had ended, %d clients failed", failed)
				}
				if w.read != before {
					t.Errorf("after the failures had ended, the origin sent %d bytes", w.read-before)
				}
				w.close()
			})
		})
	}
}
