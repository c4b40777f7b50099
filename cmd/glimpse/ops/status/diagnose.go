package status

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"glimpse/cmd/glimpse/ops/diagnosis"
)

// checkTimeout is longer than two rounds of a comparison in which a node is silent.
const checkTimeout = 20 * time.Second

// Check is the answer of a node that has just compared itself with the others.
type Check struct {
	Ready     bool                `json:"ready"`
	Problems  []diagnosis.Problem `json:"problems,omitempty"`
	NotTested []string            `json:"not_tested,omitempty"`
}

// Diagnose makes all nodes check themselves now. The result has all problems of a Report, and the differences that have just begun.
func (c *Collector) Diagnose(ctx context.Context) diagnosis.Result {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	members := c.config.Members()
	reports, notTested := map[string]NodeReport{}, []string{}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, m := range members {
		asking.Go(func() {
			check, err := c.config.Check(ctx, m.ID)
			r := NodeReport{Ready: check.Ready, Problems: check.Problems}
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				reports[m.ID], notTested = r, append(notTested, check.NotTested...)
			}
		})
	}
	asking.Wait()
	if self, ok := reports[c.config.Self]; ok && c.config.Failed != nil {
		self.Failed = c.config.Failed()
		reports[c.config.Self] = self
	}
	slices.Sort(notTested)
	report := merge(c.config.Cluster, c.config.Self, c.membersThatStay(members), reports)
	result := diagnosis.Result{Problems: report.listProblems(reports), NotTested: slices.Compact(notTested)}
	// The operator of a trial wants the nodes to delete nothing.
	result.Problems = slices.DeleteFunc(result.Problems, func(p diagnosis.Problem) bool { return p.Kind == diagnosis.Trial })
	for i := range result.Problems {
		result.Problems[i].Level = "" // the other findings of glimpse doctor have no level either
	}
	for _, n := range report.Nodes {
		if n.Details != nil {
			result.Nodes = append(result.Nodes, cmp.Or(n.Name, n.ID))
		}
	}
	return result
}

// membersThatStay returns the present state of the nodes that were asked. A node that has joined since then is not silent.
func (c *Collector) membersThatStay(asked []Member) []Member {
	return slices.DeleteFunc(c.config.Members(), func(m Member) bool {
		return !slices.ContainsFunc(asked, func(o Member) bool { return o.ID == m.ID })
	})
}
