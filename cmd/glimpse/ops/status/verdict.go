package status

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/ops/diagnosis"
)

// Level returns this node's part of the verdict: the worst result of all nodes is the level of a Report.
// A ready node asks no other node, so that the cost of the metrics does not grow with the square of the cluster.
func (c *Collector) Level(ctx context.Context) diagnosis.Level {
	own, members, reports := c.NodeReport(), c.config.Members(), map[string]NodeReport{}
	for _, m := range members {
		reports[m.ID] = NodeReport{Ready: true}
	}
	reports[c.config.Self] = own
	level := merge(c.config.Cluster, c.config.Self, members, reports).Level
	if level == diagnosis.Attention && !own.Ready { // the other nodes may be out of service too
		return c.Report(ctx).Level
	}
	return level
}

// serves reports whether the node can take the clients of other nodes.
func (n Node) serves() bool {
	return n.Works() && n.Role != "client" && n.State != draining && (n.Details == nil || n.Details.Ready)
}

// judgeDrains marks the draining nodes if no node takes their clients.
func (r *Report) judgeDrains() {
	hasSuccessor := slices.ContainsFunc(r.Nodes, Node.serves)
	for i, n := range r.Nodes {
		r.Nodes[i].lacksSuccessor = n.State == draining && !hasSuccessor
	}
}

// level judges the nodes and the problems. It does not use Report.Level, which a later version may have set.
func (r *Report) level() diagnosis.Level {
	level := diagnosis.OK
	if !r.Works {
		if !slices.ContainsFunc(r.Nodes, Node.serves) {
			return diagnosis.Failing
		}
		level = diagnosis.Attention
	}
	for _, p := range r.Problems {
		level = diagnosis.Worse(level, p.Level.Or(p.Kind))
	}
	return level
}

// setVerdict sets Works, Limited, Level and Summary from the complete list of problems.
func (r *Report) setVerdict() {
	working := slices.DeleteFunc(slices.Clone(r.Nodes), func(n Node) bool { return !n.Works() })
	r.Works = len(working) == len(r.Nodes)
	r.Limited = slices.ContainsFunc(r.Problems, func(p Problem) bool { return p.Kind.FailsUsers() })
	r.Level, r.Summary = r.level(), summarize(len(r.Nodes)-len(working), len(r.Nodes))

	headline, nodes := r.mainProblem(working)
	isAboutNodes := strings.HasPrefix(headline, diagnosis.Nodes)
	headline = strings.Replace(headline, diagnosis.Nodes, nameShare(nodes, len(r.Nodes)), 1)
	switch {
	case headline == "":
	case r.Works && isAboutNodes:
		r.Summary = headline
	case r.Works:
		r.Summary += ", but " + headline
	case r.Level == diagnosis.Failing:
		r.Summary += ", and " + headline
	}
}

// mainProblem returns the first headline that explains the level, and the number of the working nodes that have it.
func (r *Report) mainProblem(working []Node) (headline string, nodes int) {
	names := map[string][]string{} // by headline
	for _, p := range r.Problems {
		if h := p.Kind.Entry().Headline; h != "" && p.Level == r.Level && p.Level != diagnosis.OK {
			names[h] = append(names[h], p.Nodes...)
		}
	}
	for _, e := range diagnosis.Table {
		for _, n := range working {
			if slices.Contains(names[e.Headline], cmp.Or(n.Name, n.ID)) {
				nodes++
			}
		}
		if nodes > 0 || r.Works && len(names[e.Headline]) > 0 { // a node outside the gossip is in no list
			return e.Headline, nodes
		}
	}
	return "", 0
}

func nameShare(some, all int) string {
	if all == 1 {
		return "The node"
	}
	return fmt.Sprintf("%d of %d nodes", some, all)
}

func summarize(broken, all int) string {
	switch {
	case broken == 0 && all == 1:
		return "The node works"
	case broken == 0:
		return fmt.Sprintf("All %d nodes work", all)
	case all == 1:
		return "The node does not work"
	case broken == 1:
		return fmt.Sprintf("1 of %d nodes does not work", all)
	}
	return fmt.Sprintf("%d of %d nodes don't work", broken, all)
}
