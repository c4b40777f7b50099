package capacity

import (
	"context"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/cluster/placement"
)

const (
	// A factor below minSlowdown can be noise. A slow node keeps its factor until it changes by minChange.
	minSlowdown, maxSlowdown, minChange = 1.6, 1000, 1.25
	// A node compares itself with so many references. It tries at most maxTried nodes to find them, or the readers of a probe.
	references, maxTried = 5, 16
	// A zone of minZone nodes needs no other zone for a probe.
	minZone = minWaiting + 1
	// Rates of up to oldAge can end a suspicion, but not confirm it.
	oldAge = 10 * time.Minute
)

// findSlowdown returns the slowdown of this node. seen is a rate that the node has just delivered, or 0.
func (m *Monitor) findSlowdown(ctx context.Context, seen float64) float64 {
	former, own := m.ownSlowdown(), measurement{rate: seen}
	var probing sync.WaitGroup
	if seen == 0 {
		probing.Go(func() { own = m.measure(ctx, question{MaxAge: watchInterval}) })
	}
	usual, highest := m.askReferences(ctx, question{MaxAge: oldAge})
	probing.Wait()
	if own.full && former == 1 { // at the start of a storm, most references can be too busy to fill their links
		usual = highest
	}
	if !own.full && own.isFarBelow(usual) {
		own = m.measure(ctx, question{Rate: own.rate})
	}
	switch change := usual / max(own.rate, 1) / former; {
	case usual == 0, own.failed:
		return m.withoutResult()
	case !own.full, !own.isFarBelow(usual):
		return 1
	case change < minChange && change > 1/minChange:
		return former
	}
	return m.confirm(ctx, own)
}

// confirm returns the slowdown from new probes, because all links may have changed. The probes of the references come first, so
// that a short disturbance of this node can end meanwhile.
func (m *Monitor) confirm(ctx context.Context, first measurement) float64 {
	//mutate:replace TestEqualNodesAreNeverSlow Rate: first.rate => MaxAge: oldAge
	usual, _ := m.askReferences(ctx, question{Rate: first.rate})
	if usual > 0 && !first.isFarBelow(usual) {
		return 1
	}
	second := m.measure(ctx, question{Rate: first.rate})
	switch {
	case usual == 0, second.failed:
		return m.withoutResult()
	//mutate:false TestEqualNodesAreNeverSlow
	case !second.full || !second.isFarBelow(usual):
		return 1
	}
	best := max(first.rate, second.rate, 1) // lost packets can make one probe much too slow
	return min(math.Round(10*usual/best)/10, maxSlowdown)
}

func (m measurement) isFarBelow(rate float64) bool { return m.rate*minSlowdown < rate }

// withoutResult returns the slowdown after no node has answered. A very slow link can be the cause.
func (m *Monitor) withoutResult() float64 {
	if len(m.comparableNodes()) == 0 {
		return 1
	}
	return m.ownSlowdown()
}

// askReferences returns the median rate and the highest rate of the references, or 0 without an answer.
func (m *Monitor) askReferences(ctx context.Context, q question) (usual, highest float64) {
	var mu sync.Mutex
	var rates []float64
	q.Kind = askRate
	m.withNodes(references, "", func(id string) bool {
		rate, err := m.ask(ctx, id, q)
		mu.Lock()
		defer mu.Unlock()
		if err == nil && rate > 0 {
			rates = append(rates, rate)
		}
		return true
	})
	if len(rates) == 0 {
		return 0, 0
	}
	slices.Sort(rates)
	return rates[(len(rates)-1)/2], rates[len(rates)-1]
}

// withNodes calls use for count comparable nodes at once. After false, the next node takes the place. The spared node comes last.
func (m *Monitor) withNodes(count int, spared string, use func(id string) bool) {
	nodes := m.comparableNodes()
	if i := slices.IndexFunc(nodes, func(n placement.Node) bool { return n.ID == spared }); i >= 0 {
		nodes = slices.Concat(nodes[:i], nodes[i+1:], nodes[i:i+1])
	}
	forEach(nodes[:min(len(nodes), maxTried)], count, use)
}

// forEach passes the nodes to so many workers. A worker ends after use has returned true.
func forEach(nodes []placement.Node, workers int, use func(id string) (done bool)) {
	var all sync.WaitGroup
	var taken atomic.Int64
	for range workers {
		all.Go(func() {
			for {
				if i := int(taken.Add(1)) - 1; i >= len(nodes) || use(nodes[i].ID) {
					return
				}
			}
		})
	}
	all.Wait()
}

// comparableNodes begins with the node after this one, so that simultaneous probes use all links equally.
func (m *Monitor) comparableNodes() []placement.Node {
	self := m.cfg.Members.Self()
	nodes := slices.SortedFunc(slices.Values(m.cfg.Members.Placement().Nodes()), func(a, b placement.Node) int {
		return strings.Compare(a.ID, b.ID)
	})
	i := slices.IndexFunc(nodes, func(n placement.Node) bool { return n.ID == self.ID })
	if i < 0 || self.Role != placement.Member {
		return nil
	}
	var zone, near []placement.Node
	for _, n := range slices.Concat(nodes[i+1:], nodes[:i]) {
		switch {
		case n.Role != placement.Member:
		case n.Zone == self.Zone:
			zone = append(zone, n)
		//mutate:true TestFarSitesAreComparedWithinTheirZone
		case !n.Edge && !self.Edge && !m.cfg.FarZones:
			near = append(near, n)
		}
	}
	if len(zone)+1 >= minZone {
		return zone
	}
	return append(zone, near...)
}
