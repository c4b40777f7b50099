package direct

import (
	"cmp"
	"slices"
)

const (
	// copyLoad is the load that is added to a target without the data, for the only client of an image. The owner must send this
	// image in any case, so another target just uses a second link. The copy pays off only if further clients follow.
	copyLoad = 3
	// minMeasuredSize is the smallest download that is worth the wait for a measurement of the link.
	minMeasuredSize = 16 << 20
)

// terms are the conditions under which a target is the best one. A target declines an announcement whose terms it does not meet.
type terms struct {
	// DeclineFrom is the load from which another target is better. 0: the target never declines.
	DeclineFrom int `json:"decline_from,omitempty"`
	// Slowdown and First are the values on which the choice relies.
	Slowdown float64 `json:"slowdown,omitempty"`
	First    bool    `json:"first,omitempty"`
}

func (t terms) areMetBy(a answer) bool {
	//mutate:false TestSimultaneousStormSpreadsExactly
	if t.First && !a.First {
		return false
	}
	return (t.DeclineFrom == 0 || a.Load < t.DeclineFrom) && (t.Slowdown == 0 || a.Slowdown <= t.Slowdown)
}

func (c *candidate) slowdown() float64 { return max(c.answer.Slowdown, 1) }

// cost returns the time that the target needs for its downloads and a further one. A usual node needs 1 for each download.
func (c *candidate) cost(onlyClient bool) float64 {
	//mutate:replace TestSlowNodeGetsItsShareOfFirstStorm c.slowdown() => 1
	cost := float64(c.answer.Load+1) * c.slowdown()
	//mutate:false TestOnlyClientOfImageGetsNodeWithData
	if onlyClient && !c.hasData {
		cost += copyLoad
	}
	return cost
}

// takeBest returns the target with the lowest cost, for which the caller calls endChoice. The terms rely only on loads that the
// targets have reported, and these loads only grow while a storm begins. So no target gets a client while another one is better.
func (s *Service) takeBest(targets []*candidate) (*candidate, terms) {
	onlyClient := !slices.ContainsFunc(targets, func(c *candidate) bool { return !c.answer.First })
	s.mu.Lock()
	defer s.mu.Unlock()
	targets = slices.SortedStableFunc(slices.Values(targets), func(a, b *candidate) int {
		return cmp.Or(cmp.Compare(a.cost(onlyClient), b.cost(onlyClient)), cmp.Compare(a.state.chosen-a.confirmed, b.state.chosen-b.confirmed))
	})
	best := targets[0]
	best.state.chosen++
	if len(targets) == 1 {
		return best, terms{}
	}
	lead := (targets[1].cost(onlyClient) - best.cost(onlyClient)) / best.slowdown()
	return best, terms{DeclineFrom: best.answer.Load + int(lead) + 1, Slowdown: best.slowdown(), First: onlyClient}
}

func (s *Service) endChoice(c *candidate) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.answer.Ticket != "" {
		c.state.confirmed++
	} else {
		c.state.chosen--
	}
}
