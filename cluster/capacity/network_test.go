package capacity

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/registry/base/pause"
)

const usualLink = 12e6

// testNetwork has links that their connections share equally. mu guards all that changes, also in the nodes.
type testNetwork struct {
	nodes   map[string]*testNode
	members *placement.Map

	mu        sync.Mutex
	noise     *rand.Rand
	questions int
}

type testNode struct {
	cluster.Members
	*Monitor
	network *testNetwork
	self    placement.Node

	link, clients float64       // rates of the link, and of all clients together
	limit         int64         // see Config.Limit
	delay         time.Duration // before the node sends filler
	readers       int
	delivered     float64
	counted       time.Time
}

// simulate runs the nodes n0, n1, ... describe may be nil.
func simulate(t *testing.T, count int, describe func(int, *placement.Node, *Config), test func(*testing.T, *testNetwork)) {
	synctest.Test(t, func(t *testing.T) {
		w := &testNetwork{nodes: map[string]*testNode{}, noise: rand.New(rand.NewPCG(1, 2))}
		var all []placement.Node
		for i := range count {
			n := &testNode{network: w, link: usualLink, self: placement.Node{ID: fmt.Sprint("n", i), Weight: 1}}
			c := Config{Members: n, Traffic: n.traffic, Limit: n.readLimit, Ask: w.ask, Discard: w.discard, Log: slog.New(slog.DiscardHandler)}
			if describe != nil {
				describe(i, &n.self, &c)
			}
			n.Monitor, w.nodes[n.self.ID], all = New(c), n, append(all, n.self)
		}
		w.members = placement.New(all, nil)
		var running sync.WaitGroup
		defer running.Wait()
		for _, n := range w.nodes {
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			running.Go(func() { n.Run(ctx) })
		}
		test(t, w)
	})
}

func (n *testNode) Self() placement.Node      { return n.self }
func (n *testNode) Placement() *placement.Map { return n.network.members }

func (n *testNode) rate() float64 {
	if n.limit > 0 {
		return min(n.link, float64(n.limit))
	}
	return n.link
}

// with counts the bytes until now, and calls use under the lock.
func (n *testNode) with(use func(*testNode)) {
	n.network.mu.Lock()
	defer n.network.mu.Unlock()
	rate := n.rate()
	if n.readers == 0 {
		rate = min(rate, n.clients)
	}
	n.delivered += rate * time.Since(n.counted).Seconds() * (0.9 + 0.2*n.network.noise.Float64())
	n.counted = time.Now()
	use(n)
}

func (n *testNode) readLimit() (limit int64) {
	n.with(func(n *testNode) { limit = n.limit })
	return limit
}

func (n *testNode) traffic() (t Traffic) {
	n.with(func(n *testNode) {
		t.Delivered, t.ToClients = int64(n.delivered), int64(n.delivered)
		if n.rate() == n.link { // else the data waits for the limit
			t.WaitingPeers, t.WaitingClients = n.readers, int(min(n.clients, 4))
		}
	})
	return t
}

func (w *testNetwork) ask(ctx context.Context, id string, question []byte) ([]byte, error) {
	w.nodes[id].with(func(*testNode) { w.questions++ })
	time.Sleep(time.Millisecond)
	return w.nodes[id].Answer(ctx, question)
}

func (w *testNetwork) discard(ctx context.Context, id string, question []byte) error {
	filler, err := Filler(ctx, question)
	if err != nil {
		return err
	}
	var delay, length time.Duration
	from := w.nodes[id]
	from.with(func(n *testNode) { delay, length = n.delay, time.Duration(float64(readers*len(filler))/n.rate()*1e9) })
	time.Sleep(delay)
	from.with(func(n *testNode) { n.readers++ })
	defer from.with(func(n *testNode) { n.readers-- })
	return pause.For(ctx, length)
}

func (w *testNetwork) withAll(use func(*testNode)) {
	for _, n := range w.nodes {
		n.with(use)
	}
}

func (w *testNetwork) takeQuestions() (count int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	count, w.questions = w.questions, 0
	return count
}

// expectAfter checks that all nodes know about these slowdowns after a time, and no others.
func (w *testNetwork) expectAfter(t *testing.T, wait time.Duration, want map[string]float64) {
	t.Helper()
	time.Sleep(wait)
	for _, n := range w.nodes {
		got := map[string]float64{}
		for id := range w.nodes {
			if factor := n.Slowdown(id); factor != 1 {
				got[id] = factor
			}
		}
		if !maps.EqualFunc(got, want, func(a, b float64) bool { return max(a/b, b/a) < 1.3 }) {
			t.Fatalf("%s knows %v, want %v", n.self.ID, got, want)
		}
	}
}
