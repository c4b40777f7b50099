package status

import (
	"cmp"
	"fmt"
	"slices"

	"glimpse/cmd/glimpse/diagnosis"
)

const maxProblems = 10

const startRemedy = "start it. If the node is gone for good, run glimpse cluster forget NODE"

// stateProblems describe the nodes without a report.
var stateProblems = map[string]diagnosis.Problem{
	Failed:  {Kind: diagnosis.NodeMissed, Cause: "the node has failed, or the network to it is broken", Remedy: startRemedy},
	Stopped: {Kind: diagnosis.NodeMissed, Cause: "the node was stopped without a drain", Remedy: startRemedy},
	Missing: {Kind: diagnosis.NodeMissed, Cause: "the node has not been seen since the other nodes started", Remedy: startRemedy},
	NoAnswer: {
		Kind: diagnosis.NodeSilent, Cause: "the node does not answer",
		Remedy: "check that it runs, and that the other nodes reach its listen.peer",
	},
}

// findProblems sets Summary, Works, Limited and Problems.
func (r *Report) findProblems(reports map[string]NodeReport) {
	broken := 0
	for _, n := range r.Nodes {
		if !n.Works() {
			broken++
		}
	}
	r.Problems, r.Works, r.Summary = []Problem{}, broken == 0, summarize(broken, len(r.Nodes))
	limited := countNodesWith(reports, diagnosis.DatabaseRefuses, diagnosis.RegistryUnavailable)
	impaired := countNodesWith(reports, diagnosis.StoreUnavailable)
	refused := countNodesWith(reports, diagnosis.StoreFull, diagnosis.StoreReadOnly)
	failing := countFailingNodes(reports)
	r.Limited = limited+impaired+refused+failing > 0
	switch {
	case r.Works && limited > 0:
		r.Summary = nameShare(limited, len(r.Nodes)) + " can't change images"
	case r.Works && impaired > 0:
		r.Summary = nameShare(impaired, len(r.Nodes)) + " can't use a store"
	case r.Works && refused > 0:
		r.Summary = nameShare(refused, len(r.Nodes)) + " can't write to a store"
	case r.Works && failing > 0:
		r.Summary = nameShare(failing, len(r.Nodes)) + " can't complete some transfers"
	}
	all := r.listProblems(reports)
	for _, p := range all[:min(len(all), maxProblems)] {
		r.Problems = append(r.Problems, Problem{Severe: p.Severe, Nodes: p.Nodes, Text: p.Text(), Kind: p.Kind, Subject: p.Subject})
	}
}

func nameShare(some, all int) string {
	if all == 1 {
		return "The node"
	}
	return fmt.Sprintf("%d of %d nodes", some, all)
}

// countNodesWith returns the number of nodes that have a problem of one of these kinds.
func countNodesWith(reports map[string]NodeReport, kinds ...diagnosis.Kind) (n int) {
	for _, report := range reports {
		if slices.ContainsFunc(report.problems(), func(p diagnosis.Problem) bool { return slices.Contains(kinds, p.Kind) }) {
			n++
		}
	}
	return n
}

// listProblems returns one problem for each cause.
func (r *Report) listProblems(reports map[string]NodeReport) []diagnosis.Problem {
	var list diagnosis.List
	for _, n := range r.Nodes {
		name := cmp.Or(n.Name, n.ID)
		if n.Details == nil {
			p := stateProblems[n.State]
			p.Severe = true
			list.Add(name, p)
		} else if n.State != "draining" {
			for i, p := range reports[n.ID].problems() {
				p.Severe = i == 0 && n.State == NotReady
				list.Add(name, p)
			}
		}
	}
	all := list.Problems()
	hasCause := slices.ContainsFunc(all, func(p diagnosis.Problem) bool {
		return p.Kind == diagnosis.NodeSilent || p.Kind == diagnosis.PathBlocked
	})
	return slices.DeleteFunc(all, func(p diagnosis.Problem) bool {
		return p.Kind == diagnosis.PeersFail && hasCause || p.Kind == diagnosis.PathBlocked && !r.isReachedByOthers(p)
	})
}

// isReachedByOthers reports whether the end of a blocked path answers any node. Otherwise the cause is that node, and no path.
func (r *Report) isReachedByOthers(path diagnosis.Problem) bool {
	i := slices.IndexFunc(r.Nodes, func(n Node) bool { return cmp.Or(n.Name, n.ID) == path.Subject && !n.IsMissed() })
	return i >= 0 && (r.Nodes[i].Details != nil || slices.ContainsFunc(r.Nodes, func(n Node) bool {
		return n.Details != nil && !slices.Contains(path.Nodes, cmp.Or(n.Name, n.ID))
	}))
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
