package doctor

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/ops/diagnosis"
)

// Peer is a node with the addresses that it announces.
type Peer struct {
	Member
	Gossip   string
	Client   bool
	InGossip bool // false: only the database knows the node
}

// Network gives access to the nodes with which a node should gossip.
type Network struct {
	Address string // that the node announces for the gossip
	// Peers returns the node itself, and the others.
	Peers         func(context.Context) (self Peer, others []Peer)
	IsSilentByUDP func(ctx context.Context, id string) bool
	// IsReachable reports whether the node answers at the address of its peer listener.
	IsReachable func(ctx context.Context, id string) bool
	// CannotStepAside: the node is alone in its zone, and its load balancer does not report its other servers.
	CannotStepAside bool
	// IsOnlyServer: the node is alone in its zone, and its load balancer reports that it has no other server.
	IsOnlyServer bool
}

// check finds loopback addresses that other machines can't use. It returns the ids of the nodes that are silent by UDP.
func (n Network) check(ctx context.Context, r *Report) (silent []string) {
	if n.CannotStepAside {
		r.Note("a broken node that is alone in its zone can't step aside, because the load balancer does not report " +
			"its other servers; add http-check send-state to HAProxy's backend, or give two nodes the same zone")
	}
	if n.IsOnlyServer {
		r.Note("a broken node can't step aside and keeps all requests, because its load balancer reports no other " +
			"server. HAProxy does not count backup servers: if it has some, " +
			"replace their option backup by a low weight")
	}
	self, others := n.Peers(ctx)
	others = slices.DeleteFunc(others, func(p Peer) bool { return p.Stopping || p.Client && self.Client })
	type result struct{ silent, unreachable bool }
	results := each(others, func(p Peer) result {
		return result{
			unreachable: p.InGossip && !p.Client && isLoopbackElsewhere(p.Address, self.Address) && !n.IsReachable(ctx, p.ID),
			silent:      p.InGossip && n.IsSilentByUDP(ctx, p.ID),
		}
	})
	for i, p := range others {
		switch gossipFails := !p.InGossip || results[i].silent; {
		case gossipFails && isLoopbackElsewhere(p.Gossip, self.Gossip):
			r.Add(loopbackProblem(p.Name, "gossip", p.Gossip))
		case gossipFails && isLoopbackElsewhere(self.Gossip, p.Gossip):
			r.Add(loopbackProblem(self.Name, "gossip", self.Gossip))
		case results[i].unreachable:
			r.Add(loopbackProblem(p.Name, "peer", p.Address))
		case results[i].silent && !p.Client: // the firewall of a hypervisor may drop incoming packets
			silent = append(silent, p.ID)
		}
	}
	return silent
}

// isLoopbackElsewhere reports whether an address is on loopback, and the same listener of another node suggests another machine.
// Nodes on one machine have different loopback addresses.
func isLoopbackElsewhere(address, other string) bool {
	return config.IsLoopback(address) && (address == other || !config.IsLoopback(other))
}

func loopbackProblem(name, listener, address string) diagnosis.Problem {
	return diagnosis.Problem{
		Kind: LoopbackAddress, Subject: name, Nodes: []string{name},
		Cause:  "node " + name + " announces the loopback address " + address + ", which the nodes on other machines can't reach",
		Remedy: "write an address of its machine into listen." + listener + ", and correct or remove cluster.advertise." + listener,
	}
}

// explainsSilence reports whether a finding is the cause of a problem that only says that a node does not answer.
func explainsSilence(finding, p diagnosis.Problem) bool {
	switch p.Kind {
	case diagnosis.PathBlocked, diagnosis.NotInGossip:
		return finding.Kind == LoopbackAddress && finding.Subject == p.Subject
	case diagnosis.NodeSilent, diagnosis.NodeMissed:
		return finding.Kind == LoopbackAddress && slices.Equal(finding.Nodes, p.Nodes)
	}
	return false
}

// findSameNames ignores silent and stopping nodes, because the replacement of a node may have its name.
func (c Cluster) findSameNames(results []Examination, r *Report) {
	addresses := map[string][]string{}
	for i, m := range c.Members {
		if results[i].answered && !m.Stopping {
			addresses[m.Name] = append(addresses[m.Name], m.Address)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(addresses)) {
		if all := addresses[name]; len(all) > 1 {
			r.Add(diagnosis.Problem{
				Kind: SameName, Subject: name, Nodes: []string{name},
				Cause:  "the nodes at " + strings.Join(union(all, nil), " and ") + " have the same name " + name,
				Remedy: "give each node its own node.name, and restart the changed nodes",
			})
		}
	}
}

// findBlockedUDP names the pairs of running nodes between which pings fail. One firewall breaks the pings of both sides, so the
// node with the most pairs comes first and covers them.
func (c Cluster) findBlockedUDP(results []Examination, r *Report) {
	isCandidate := func(i int) bool {
		return results[i].answered && !slices.ContainsFunc(r.Findings, func(p diagnosis.Problem) bool {
			return p.Kind == LoopbackAddress && p.Subject == c.Members[i].Name
		})
	}
	partners := map[string][]string{}
	for i, from := range c.Members {
		for j, to := range c.Members {
			if slices.Contains(results[i].SilentByUDP, to.ID) && isCandidate(j) && isCandidate(i) {
				partners[from.Name] = union(partners[from.Name], []string{to.Name})
				partners[to.Name] = union(partners[to.Name], []string{from.Name})
			}
		}
	}
	names := slices.SortedFunc(maps.Keys(partners), func(a, b string) int {
		return cmp.Or(len(partners[b])-len(partners[a]), strings.Compare(a, b))
	})
	for i, name := range names {
		if rest := slices.DeleteFunc(partners[name], func(other string) bool { return slices.Contains(names[:i], other) }); len(rest) > 0 {
			r.Add(diagnosis.Problem{
				Kind: UDPBlocked, Subject: name, Nodes: []string{name},
				Cause:  "the gossip between " + name + " and " + strings.Join(rest, ", ") + " gets no answer by UDP, although TCP works",
				Remedy: "open the port of listen.gossip also for UDP, in both directions",
			})
		}
	}
}
