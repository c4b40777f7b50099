package routing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
)

// long returns the factor for the number of seeds in long test runs.
func long() uint64 {
	if os.Getenv("GLIMPSE_LONG") != "" {
		return 20
	}
	return 1
}

// change is a change of the member list that only some of the nodes know.
type change struct {
	name string
	make func(nodes []placement.Node, i int) (before, after []placement.Node)
}

func with(nodes []placement.Node, i int, set func(*placement.Node)) []placement.Node {
	nodes = slices.Clone(nodes)
	set(&nodes[i])
	return nodes
}

func without(nodes []placement.Node, i int) []placement.Node {
	return slices.Delete(slices.Clone(nodes), i, i+1)
}

var changes = []change{
	{"join", func(nodes []placement.Node, i int) ([]placement.Node, []placement.Node) {
		return without(nodes, i), with(nodes, i, func(n *placement.Node) { n.State = placement.Warming })
	}},
	{"join, ready", func(nodes []placement.Node, i int) ([]placement.Node, []placement.Node) {
		return without(nodes, i), nodes
	}},
	{"leave", func(nodes []placement.Node, i int) ([]placement.Node, []placement.Node) {
		return nodes, with(nodes, i, func(n *placement.Node) { n.State = placement.Draining })
	}},
	{"taken for dead", func(nodes []placement.Node, i int) ([]placement.Node, []placement.Node) {
		return nodes, without(nodes, i)
	}},
	{"more weight", func(nodes []placement.Node, i int) ([]placement.Node, []placement.Node) {
		return nodes, with(nodes, i, func(n *placement.Node) { n.Weight *= 3 })
	}},
	{"less weight", func(nodes []placement.Node, i int) ([]placement.Node, []placement.Node) {
		return nodes, with(nodes, i, func(n *placement.Node) { n.Weight /= 3 })
	}},
	{"ready", func(nodes []placement.Node, i int) ([]placement.Node, []placement.Node) {
		return with(nodes, i, func(n *placement.Node) { n.State = placement.Warming }), nodes
	}},
	{"another zone", func(nodes []placement.Node, i int) ([]placement.Node, []placement.Node) {
		return nodes, with(nodes, i, func(n *placement.Node) { n.Zone = nodes[(i+1)%len(nodes)].Zone })
	}},
}

// Some nodes know a change of the member list and others don't, and the change spreads while
// clients read. The origin sends one copy, and every client finishes.
func TestSpreadingMemberListReadsOriginOnce(t *testing.T) {
	for _, size := range []struct {
		nodes int
		zones []string
		seeds uint64
	}{{3, []string{"a"}, 4 * long()}, {8, []string{"a", "b"}, 4 * long()}, {testkit.ManyNodes, []string{"a", "b", "c"}, 1}} {
		for _, c := range changes {
			t.Run(fmt.Sprintf("%d nodes, %s", size.nodes, c.name), func(t *testing.T) {
				for seed := range size.seeds {
					synctest.Test(t, func(t *testing.T) { disagree(t, members(size.nodes, size.zones...), c, seed) })
				}
			})
		}
	}
}

const disagreeSize = 14*64<<10 + 777

// disagree informs some of the nodes before the clients start. With some seeds, it informs
// more nodes during the reads.
func disagree(t *testing.T, nodes []placement.Node, c change, seed uint64) {
	rnd := rand.New(rand.NewPCG(seed, 3))
	who := rnd.IntN(len(nodes))
	before, after := c.make(nodes, who)
	w := settle(t, disagreeSize, nodes...)
	if seed%2 > 0 {
		w.jitter = 20 * time.Millisecond
	}
	old := placement.New(before, nil)
	now := placement.New(after, old)
	for _, n := range nodes {
		w.nodes[n.ID].ring.Store(old)
	}
	if c.name != "taken for dead" { // a node does not believe that it has failed
		w.nodes[nodes[who].ID].ring.Store(now) // a node knows its own state first
	}
	others := without(nodes, who)
	rnd.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	ahead := []int{0, 1, len(others) / 2, len(others) - 1}[seed%4]
	for _, n := range others[:ahead] {
		w.nodes[n.ID].ring.Store(now)
	}
	var travels sync.WaitGroup
	if seed%4 < 2 {
		travels.Go(func() {
			for _, n := range others[ahead:] {
				time.Sleep(3 * time.Millisecond)
				w.nodes[n.ID].ring.Store(now)
			}
		})
	}
	at := ids(nodes)
	rnd.Shuffle(len(at), func(i, j int) { at[i], at[j] = at[j], at[i] })
	for _, at := range [][]string{at[:1+rnd.IntN(len(at))], at} {
		if failed := w.storm(min(len(nodes)+3, 16), at...); failed > 0 {
			t.Errorf("seed %d: %d clients failed", seed, failed)
		}
	}
	travels.Wait()
	if t.Failed() {
		t.Logf("seed %d: %s changes, %d of %d others know", seed, nodes[who].ID, ahead, len(others))
	}
	w.once()
	w.close()
}

// Every node has a different member list, which gossip would not produce. Two owners of an
// extent may then not query each other, and both read the origin. If all owners of an extent
// query each other, the origin sends one copy.
func TestUnrelatedMemberListsReadOriginOncePerOwner(t *testing.T) {
	for seed := range 8 * long() {
		synctest.Test(t, func(t *testing.T) {
			nodes := members(6, "a", "b")
			w := settle(t, imageSize, nodes...)
			rnd := rand.New(rand.NewPCG(seed, 1))
			for _, d := range nodes { // in a fixed order, so that a seed determines the test
				var seen []placement.Node
				for _, o := range nodes {
					if o.ID == d.ID || rnd.IntN(3) > 0 {
						seen = append(seen, o)
					}
				}
				w.nodes[d.ID].ring.Store(placement.New(seen, placement.New(nodes, nil)))
			}
			if failed := w.storm(12, ids(nodes)...); failed > 0 {
				t.Errorf("seed %d: %d clients failed", seed, failed)
			}
			alone := 0
			for e := range small.ExtentOf(small.ChunkCount(imageSize)-1) + 1 {
				owners, together := w.homes(e)
				if !together {
					alone++
				}
				for i := e * small.ChunksPerExtent; i < min((e+1)*small.ChunksPerExtent, small.ChunkCount(imageSize)); i++ {
					n := 0
					for p, times := range w.readAt {
						if small.ChunkIndex(p.off) == i {
							n += times
						}
					}
					if n != 1 && together || n > len(owners) {
						t.Errorf("seed %d: chunk %d of extent %d was read from the origin %d times; its owners are %v, and they query each other: %v", seed, i, e, n, owners, together)
					}
				}
			}
			t.Logf("seed %d: %.2f copies out of the origin; of %d extents some owners don't know each other", seed, float64(w.read)/imageSize, alone)
			w.close()
		})
	}
}

// homes returns the home owners of an extent according to all member lists, and whether
// every pair of them queries each other.
func (w *simulation) homes(extent int) (owners []string, together bool) {
	looks := map[[2]string]bool{}
	for _, n := range w.nodes {
		current := n.Placement()
		near := current.HomeCandidatesOf(w.object(), extent, 1+standbyNodes)
		if id := near[0].ID; !slices.Contains(owners, id) {
			owners = append(owners, id)
		}
		for _, o := range append(near, n.r.previousOwners(current, cluster.HomeOwner, w.object(), extent)...) {
			looks[[2]string{n.self.ID, o.ID}], looks[[2]string{o.ID, n.self.ID}] = true, true
		}
	}
	slices.SortFunc(owners, cmp.Compare[string])
	for i, a := range owners {
		for _, b := range owners[:i] {
			if !looks[[2]string{a, b}] {
				return owners, false
			}
		}
	}
	return owners, true
}

// If two nodes query each other for the same extent at the same time, at least one of them
// learns of the other.
func TestConcurrentQueriesDetectEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(2, "a")
		w := settle(t, imageSize, nodes...)
		defer w.close()
		r, o := w.nodes[nodes[0].ID].r, w.object()
		p := extentKey{cluster.HomeOwner, o.Key, 0}
		look := func() *noCopyError {
			_, err := r.queryInOrder(t.Context(), p, nodes[1:], o, 0, small.ChunkSize)
			var a *noCopyError
			if !errors.As(err, &a) {
				t.Fatal(err)
			}
			return a
		}

		// A node that received a request during its query also queries the requesting node,
		// even an unknown one.
		a := look()
		r.rememberRequester(p, "a stranger", "elsewhere:9293")
		if r.beginFetch(p, a, 0, 1) {
			t.Error("it goes out, and has heard that another one looks around")
		}
		if now, _ := r.recentRequesters(p, a.requestCount); len(now) != 1 || now[0] != (placement.Node{ID: "a stranger", Peer: "elsewhere:9293"}) {
			t.Errorf("it does not find it: %v", now)
		}
		r.requesters.Remove(p) // otherwise the node would be queried

		// A node that sends a request while it is being queried is queried again.
		asked := 0
		w.busy = func(string, cluster.Request) bool {
			if asked++; asked == 1 {
				r.rememberRequester(p, nodes[1].ID, nodes[1].Peer)
			}
			return false
		}
		a = look()
		if asked != 2 {
			t.Errorf("it was asked %d times", asked)
		}
		if !r.beginFetch(p, a, 0, 1) {
			t.Error("it does not go out, and all were asked")
		}
		r.endFetch(p, 0, 1)
	})
}

// hasty is a level that begins its fetch just after another node was told that there is no
// copy.
type hasty struct {
	Level
	goOut func()
}

func (h *hasty) OpenResident(_ context.Context, _ chunk.Object, _, _ int64, follow func(int) bool) (chunk.Stream, error) {
	if follow(0) {
		return closedStream{}, nil
	}
	h.goOut()
	return nil, chunk.ErrNotResident
}

// A node that began its fetch while it was queried is followed, because it does not query
// the other node any more.
func TestRunningFetchIsFollowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(2, "a")
		w := settle(t, imageSize, nodes...)
		defer w.close()
		r, o := w.nodes[nodes[1].ID].r, w.object()
		p := extentKey{cluster.HomeOwner, o.Key, 0}
		h := &hasty{r.home, func() { r.beginFetch(p, nil, 0, 1) }}
		r.Bind(r.zone, h)
		if _, err := r.Serve(t.Context(), w.nodes[nodes[0].ID].r.newRequest(o, cluster.HomeOwner, true), 0, small.ChunkSize); err != nil {
			t.Errorf("it is not followed: %v", err)
		}
		r.endFetch(p, 0, 1)
	})
}
