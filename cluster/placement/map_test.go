package placement

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

const extents = 100 // per object: 2,000,000 in total without the race detector

func key(i int) chunk.Key { return chunk.Key(fmt.Sprintf("c:sha512:%0128x:%d", i*7919, i)) }

// each calls fn for every extent.
func each(fn func(k chunk.Key, extent int)) {
	for o := range objects {
		k := key(o)
		for e := range extents {
			fn(k, e)
		}
	}
}

func members(zone string, weights ...int64) []Node {
	nodes := make([]Node, len(weights))
	for i, w := range weights {
		nodes[i] = Node{ID: fmt.Sprintf("%s-%04d", zone, i), Zone: zone, Weight: w, State: Ready}
	}
	return nodes
}

// within fails if a count of events with probability p in n attempts differs from the
// expected value by more than five standard deviations. By chance this happens once in two
// million runs.
func within(t *testing.T, what string, got, n int, p float64) {
	t.Helper()
	mean, dev := float64(n)*p, math.Sqrt(float64(n)*p*(1-p))
	if math.Abs(float64(got)-mean) > 5*dev {
		t.Errorf("%s: %d, not within %.0f ± %.0f", what, got, mean, 5*dev)
	}
}

func TestShareOfExtentsFollowsWeight(t *testing.T) {
	r := New(members("a", 1<<40, 1<<40, 1<<40, 2<<40, 3<<40, 1<<38, 0, -5), nil)
	owned := map[string]int{}
	each(func(k chunk.Key, e int) {
		n, _ := r.Owner("a", k, e)
		owned[n.ID]++
	})
	sum := 0.0
	for _, n := range r.Nodes() {
		within(t, n.ID, owned[n.ID], objects*extents, r.Share(n.ID))
		sum += r.Share(n.ID)
	}
	if math.Abs(sum-1) > 1e-9 {
		t.Errorf("the sum of the shares is %v", sum)
	}
	if owned["a-0006"]+owned["a-0007"] > 0 {
		t.Error("a node without weight owns extents")
	}
}

// All nodes use the same hash of the extent. The second candidate must not depend on the
// first one.
func TestSecondCandidateIsIndependentOfFirst(t *testing.T) {
	r := New(members("a", 1, 1, 1, 1, 1), nil)
	pairs := map[[2]string]int{}
	for o := range 4000 {
		for e := range 50 {
			c := r.Candidates("a", key(o), e, 2)
			pairs[[2]string{c[0].ID, c[1].ID}]++
		}
	}
	if len(pairs) != 20 {
		t.Fatalf("%d pairs of 20", len(pairs))
	}
	for p, got := range pairs {
		within(t, fmt.Sprint(p), got, 4000*50, 1.0/20)
	}
}

// moves counts the extents that changed their owner, by old and new owner.
func moves(before, after *Map) map[[2]string]int {
	m := map[[2]string]int{}
	each(func(k chunk.Key, e int) {
		a, _ := before.Owner("a", k, e)
		b, _ := after.Owner("a", k, e)
		if a.ID != b.ID {
			m[[2]string{a.ID, b.ID}]++
		}
	})
	return m
}

func TestOnlyExtentsOfChangedNodeMove(t *testing.T) {
	nodes := members("a", 3, 4, 5, 6)
	all := New(nodes, nil)
	less := New(nodes[:3], nil)
	for what, rings := range map[string][2]*Map{"leave": {all, less}, "join": {less, all}} {
		total := 0
		for m, n := range moves(rings[0], rings[1]) {
			if m[0] != "a-0003" && m[1] != "a-0003" {
				t.Errorf("%s: %d extents moved from %s to %s", what, n, m[0], m[1])
			}
			total += n
		}
		within(t, what, total, objects*extents, 6.0/18)
	}
	heavier := slices.Clone(nodes)
	heavier[0].Weight = 9
	total := 0
	for m, n := range moves(all, New(heavier, nil)) {
		if m[1] != "a-0000" {
			t.Errorf("more weight: %d extents moved from %s to %s", n, m[0], m[1])
		}
		total += n
	}
	within(t, "more weight", total, objects*extents, 9.0/24-3.0/18)
	// A change in the opposite direction moves the same extents, by the definition of moves.
}

// buildEqualMaps returns the maps of several nodes that received the same list of members in
// different ways: in another order, mixed with outdated descriptions, and after other
// previous maps. Node i also knows i clients, whose ids sort first.
func buildEqualMaps(nodes []Node) []*Map {
	rings := []*Map{New(nodes, nil)}
	for seed := range uint64(2) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		heard := slices.Clone(nodes)
		for i, n := range nodes {
			n.Epoch, n.Weight, n.Zone, n.State = n.Epoch-1, int64(rnd.IntN(9)), nodes[(i+1)%len(nodes)].Zone, Ready
			heard = append(heard, n)
		}
		for i := range seed + 1 {
			heard = append(heard, Node{ID: fmt.Sprint("0", i), Zone: "a", Weight: 1 << 40, Role: Client})
		}
		rnd.Shuffle(len(heard), func(i, j int) { heard[i], heard[j] = heard[j], heard[i] })
		var r *Map
		for n := 1; n <= len(heard); n++ {
			r = New(heard[:n], r)
		}
		rings = append(rings, r)
	}
	return rings
}

// All nodes compute the same owner in each zone and the same home candidates for every
// extent.
func TestAllNodesComputeSameOwners(t *testing.T) {
	nodes := append(members("a", 1<<40, 1<<40, 2<<40, 3<<38), members("b", 1<<40, 1<<39, 1<<40)...)
	for i := range nodes {
		nodes[i].Epoch = uint32(1 + i)
	}
	nodes[1].State, nodes[2].State, nodes[6].Edge = Draining, Warming, true
	rings := buildEqualMaps(nodes)
	for i, r := range rings[1:] {
		if r.Previous() == nil || !slices.Equal(r.Nodes()[i+1:], rings[0].Nodes()) {
			t.Fatalf("node %d has other members or no previous map: the test proves nothing", i+1)
		}
	}
	homes := map[string]int{}
	each(func(k chunk.Key, e int) {
		x := hashExtent(k, e)
		var inA, inB int
		var home [3]scoredNode
		for i, r := range rings {
			a, b := r.owners["a"].owner(x)-i, r.owners["b"].owner(x)-i
			var room [3]scoredNode
			for j := range r.home.candidates(x, len(room), room[:0]) {
				room[j].index -= i // skip the clients of this node
			}
			if i == 0 {
				inA, inB, home = a, b, room
				homes[r.nodes[room[0].index].ID]++
			}
			if a != inA || b != inB || room != home {
				t.Fatalf("node %d, extent %d of %s: %d, %d, %v, and not %d, %d, %v", i, e, k, a, b, room, inA, inB, home)
			}
		}
	})
	if len(homes) != 5 {
		t.Errorf("%d nodes are home owners, want 5", len(homes))
	}
}

func drawNodes(t *rapid.T) []Node {
	n := rapid.IntRange(0, 12).Draw(t, "n")
	nodes := make([]Node, n)
	for i := range nodes {
		nodes[i] = Node{
			ID: fmt.Sprintf("%02d", i), Zone: rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "zone"),
			Weight: rapid.SampledFrom([]int64{-1, 0, 1, 7, 1 << 40, math.MaxInt64}).Draw(t, "weight"),
			Epoch:  rapid.Uint32().Draw(t, "epoch"), State: State(rapid.IntRange(0, 2).Draw(t, "state")),
			Role: Role(rapid.IntRange(0, 1).Draw(t, "role")), Edge: rapid.Bool().Draw(t, "edge"),
		}
	}
	return nodes
}

func TestMapProperties(t *testing.T) {
	testkit.Property(t, func(t *rapid.T) {
		nodes := drawNodes(t)
		r := New(nodes, nil)
		mixed := slices.Clone(nodes)
		for _, n := range nodes {
			if n.Epoch > 0 {
				n.Epoch, n.Weight, n.Zone = n.Epoch-1, 99, "b"
				mixed = append(mixed, n) // an outdated description must have no effect
			}
		}
		mixed = rapid.Permutation(mixed).Draw(t, "order")
		other := New(mixed, r)
		if other.Previous() != nil || !slices.Equal(r.Nodes(), other.Nodes()) || !slices.Equal(r.Zones(), other.Zones()) {
			t.Fatal("the result depends on the order of the nodes")
		}
		for i := range 20 {
			k, e := key(i), i*31
			var home []Node
			for _, zone := range []string{"a", "b", "c", "d"} {
				owner, ok := r.Owner(zone, k, e)
				all := r.Candidates(zone, k, e, len(nodes)+1)
				if ok != slices.Contains(r.Zones(), zone) || ok != (len(all) > 0) {
					t.Fatalf("zone %s, owner %v, %d candidates", zone, ok, len(all))
				}
				if !slices.Equal(all, other.Candidates(zone, k, e, 100)) || !slices.Equal(all, r.HomeCandidates(k, e, 100, zone)) {
					t.Fatal("other candidates")
				}
				if !ok {
					continue
				}
				if owner != all[0] {
					t.Fatalf("owner %v, candidates %v", owner, all)
				}
				for n := range all {
					if got := r.Candidates(zone, k, e, n); !slices.Equal(got, all[:n]) {
						t.Fatalf("%d candidates: %v of %v", n, got, all)
					}
					if c := all[n]; c.Zone != zone || !c.owns() {
						t.Fatalf("%v can't own in %s", c, zone)
					}
				}
				// Without the owner, the next candidate owns the extent.
				rest := slices.DeleteFunc(slices.Clone(nodes), func(n Node) bool { return n.ID == owner.ID })
				if got := New(rest, nil).Candidates(zone, k, e, 1); len(all) > 1 && got[0].ID != all[1].ID {
					t.Fatalf("%v follows, not %v", got, all[1])
				}
			}
			home = r.HomeCandidates(k, e, 100, "")
			for _, n := range home {
				if n.Edge || !n.owns() {
					t.Fatalf("%v can't be home", n)
				}
			}
		}
	})
}

func TestLatestDescriptionOfNodeIsUsed(t *testing.T) {
	n := members("a", 1)[0]
	for _, epochs := range [][2]uint32{{1, 2}, {2, 1}} {
		a, b := n, n
		a.Epoch, b.Epoch = epochs[0], epochs[1]
		if r := New([]Node{a, b}, nil); len(r.Nodes()) != 1 || r.Nodes()[0].Epoch != 2 {
			t.Errorf("%v", r.Nodes())
		}
	}
}

func TestNodesWithoutWeightShareEqually(t *testing.T) {
	r := New(members("a", 0, 0, -3), nil)
	for _, n := range r.Nodes() {
		if s := r.Share(n.ID); math.Abs(s-1.0/3) > 1e-9 {
			t.Errorf("%s has %v", n.ID, s)
		}
	}
}

func TestOnlyOnePreviousMapIsKept(t *testing.T) {
	nodes := members("a", 1, 1, 1)
	nodes[2].State = Warming
	one := New(nodes[:1], nil)
	two := New(nodes[:2], one)
	three := New(nodes, two)
	if three.Previous().Previous() != nil || len(three.Previous().Nodes()) != 2 || two.Previous() == nil {
		t.Error("the wrong previous map is kept")
	}
	nodes[2].State = Ready
	if ready := New(nodes, three); len(ready.Previous().Nodes()) != 2 {
		t.Error("after a change of state, the owners before the join are lost")
	}
	nodes[2].State = Draining
	if draining := New(nodes, three); len(draining.Previous().Nodes()) != 3 {
		t.Error("draining did not change the owners")
	}
	if n, ok := three.Node("a-0002"); !ok || n.State != Warming {
		t.Errorf("a map has changed: %v", n)
	}
	if _, ok := three.Node("b"); ok {
		t.Error("an unknown node is found")
	}
}

// Nodes of other versions and processors depend on these results.
func TestOwnersDoNotDependOnVersion(t *testing.T) {
	r := New(members("a", 1<<40, 1<<40, 2<<40, 3<<40, 1<<39), nil)
	got := ""
	for i := range 40 {
		n, _ := r.Owner("a", key(i), i)
		got += n.ID[len(n.ID)-1:]
	}
	if want := "1300331032321123023203120300230202330211"; got != want {
		t.Errorf("owners %s, not %s", got, want)
	}
	o := weightedNode{seed: 0x1234, weight: 3 << 40}
	for extent, want := range map[uint64]uint64{
		1: 0x42ab2ebd0c569d74, 0xdead: 0x4294613deb95d74a, 1 << 63: 0x42c49c2b8b37eaa6, 0x0123456789abcdef: 0x428098811b48f0ca,
	} {
		if got := math.Float64bits(o.score(o.uniform(extent))); got != want {
			t.Errorf("score of %x: %#x, not %#x", extent, got, want)
		}
	}
}

func TestLogarithmIsAccurate(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 200_000 {
		u := (float64(r.Uint64()>>12) + 0.5) * 0x1p-52
		if r.IntN(4) == 0 {
			u = 1 - (float64(r.IntN(1000))+0.5)*0x1p-52
		}
		want := math.Log(u)
		if got := ln(u); !(got < 0) || math.Abs(got-want) > 2e-16*math.Abs(want)*2 {
			t.Fatalf("ln(%v) = %v, not %v", u, got, want)
		}
	}
	if s := (weightedNode{weight: 1}).score((weightedNode{}).uniform(0)); math.IsNaN(s) || math.IsInf(s, 0) {
		t.Error(s)
	}
}

// The search skips nodes without computing their logarithm. The result must be the same.
func TestFastOwnerSearchMatchesFullSearch(t *testing.T) {
	for _, nodes := range [][]Node{members("a", make([]int64, 50)...), members("a", 1, 2, 3, 1<<40, 1<<41, 5<<40, 3<<41)} {
		r := New(nodes, nil)
		for i := range 20_000 {
			x := mixBits(uint64(i))
			best, at := 0.0, -1
			for _, o := range r.owners["a"] {
				if s := o.score(o.uniform(x)); s > best {
					best, at = s, o.index
				}
			}
			if got := r.owners["a"].owner(x); got != at {
				t.Fatalf("extent %x: %d, not %d", x, got, at)
			}
		}
	}
}

func TestLookUpsDoNotAllocate(t *testing.T) {
	r := New(members("a", 1, 2, 3), nil)
	k := key(1)
	if n := testing.AllocsPerRun(100, func() { r.Owner("a", k, 3) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkOwnerOf1000(b *testing.B) {
	r := New(members("a", make([]int64, 1000)...), nil)
	k := key(1)
	b.ReportAllocs()
	for i := range b.N {
		r.Owner("a", k, i)
	}
}
