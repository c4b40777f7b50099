package status

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/ops/diagnosis"
)

const maxProblems = 10

// startRemedy lacks the names at its end, so that a diagnosis.List joins the nodes.
const startRemedy = "start it. If the node is gone for good, run glimpse cluster forget"

// maxForgotten limits the nodes in that command. After the command, the remedy names the next ones.
const maxForgotten = 10

// lastDrain is the problem of a node that drains while no node serves.
var lastDrain = diagnosis.Problem{
	Kind: diagnosis.OutOfService, Severe: true, Level: diagnosis.Failing,
	Cause: "it is stopping, and no other node serves", Remedy: "start a node. Running transfers can still finish",
}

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

// findProblems sets Problems and the verdict. The limit of the list drops the mildest problems.
func (r *Report) findProblems(reports map[string]NodeReport) {
	r.Problems = []Problem{}
	for _, p := range r.listProblems(reports) {
		r.Problems = append(r.Problems, Problem{
			Severe: p.Severe, Nodes: p.Nodes, Text: p.Text(), Kind: p.Kind, Subject: p.Subject,
			Level: p.Level.Or(p.Kind), Alert: p.Kind.Entry().Alert,
		})
	}
	r.setVerdict()
	slices.SortStableFunc(r.Problems, func(a, b Problem) int {
		return cmp.Or(compareBools(b.Severe, a.Severe), b.Level.Number()-a.Level.Number())
	})
	r.Problems = r.Problems[:min(len(r.Problems), maxProblems)]
}

// listProblems returns one problem for each cause.
func (r *Report) listProblems(reports map[string]NodeReport) []diagnosis.Problem {
	var list diagnosis.List
	for _, n := range r.Nodes {
		name := cmp.Or(n.Name, n.ID)
		if n.Details == nil {
			p := stateProblems[n.State]
			if n.State == NoAnswer && n.Fault.Remedy != "" {
				p.Cause, p.Remedy = n.Fault.Refine("the node is in the gossip, but does not answer requests", "")
			}
			if hasOtherKeys(name, reports) {
				p.Cause, p.Remedy = "the node runs, but has other gossip keys", "give all nodes the same keys"
			}
			p.Severe = true
			list.Add(name, p)
		} else if n.lacksSuccessor {
			list.Add(name, lastDrain)
		} else if n.State != draining {
			own := reports[n.ID].Problems
			for i, p := range own {
				p.Severe, p.Level = i == 0 && n.State == NotReady, p.Level.Or(p.Kind)
				// A node that is only not ready can still get requests, because its /healthcheck answers 200.
				if p.Level == diagnosis.Failing && own[0].Kind == diagnosis.OutOfService {
					p.Level = diagnosis.Attention
				}
				if p, lasts := r.joinWaitingGuests(p, reports[n.ID]); lasts {
					list.Add(name, p)
				}
			}
		}
	}
	all := list.Problems()
	for i, p := range all {
		if p.Remedy == startRemedy {
			all[i].Remedy += " " + strings.Join(r.namesToForget(p), " ")
		}
	}
	hasCause := slices.ContainsFunc(all, func(p diagnosis.Problem) bool {
		return p.Kind == diagnosis.NodeSilent || p.Kind == diagnosis.PathBlocked
	})
	return slices.DeleteFunc(all, func(p diagnosis.Problem) bool {
		return p.Kind == diagnosis.PeersFail && hasCause || p.Kind == diagnosis.PathBlocked && !r.isReachedByOthers(p)
	})
}

// plainWord matches the names that a shell and the command line take as they are.
var plainWord = regexp.MustCompile(`^\w[\w.-]*$`)

// namesToForget returns the nodes of a problem for a command. A node without a unique and plain name has its id.
func (r *Report) namesToForget(p diagnosis.Problem) (names []string) {
	for _, n := range r.Nodes {
		if stateProblems[n.State].Cause != p.Cause || !slices.Contains(p.Nodes, cmp.Or(n.Name, n.ID)) {
			continue
		}
		hasTwin := slices.ContainsFunc(r.Nodes, func(o Node) bool { return o.Name == n.Name && o.ID != n.ID })
		if hasTwin || !plainWord.MatchString(n.Name) {
			n.Name = n.ID
		}
		names = append(names, n.Name)
	}
	return names[:min(len(names), maxForgotten)]
}

func hasOtherKeys(name string, reports map[string]NodeReport) bool {
	for _, r := range reports {
		for _, p := range r.Problems {
			if p.Subject == diagnosis.GossipKeys && slices.Contains(p.Nodes, name) {
				return true
			}
		}
	}
	return false
}

// isReachedByOthers reports whether the end of a blocked path answers any node. Otherwise the cause is that node, and no path.
func (r *Report) isReachedByOthers(path diagnosis.Problem) bool {
	i := slices.IndexFunc(r.Nodes, func(n Node) bool { return cmp.Or(n.Name, n.ID) == path.Subject && !n.IsMissed() })
	return i >= 0 && (r.Nodes[i].Details != nil || slices.ContainsFunc(r.Nodes, func(n Node) bool {
		return n.Details != nil && !slices.Contains(path.Nodes, cmp.Or(n.Name, n.ID))
	}))
}
