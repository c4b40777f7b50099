package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"glimpse/cluster/membership"
	"glimpse/cluster/placement"
	"glimpse/cluster/roster"
	"glimpse/cluster/transport"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/cmd/glimpse/ops/status"

	"github.com/prometheus/client_golang/prometheus"
)

// openRoster makes the node remember the other nodes. It needs the membership.
func (n *Node) openRoster() {
	cl := n.cluster
	cl.roster = roster.Open(roster.Config{
		File: filepath.Join(n.config.DataDir, "known-nodes.json"), Label: n.config.Cluster.Label, Members: cl.members,
		HasFailed: cl.hasFailed,
		Ask: func(ctx context.Context, at placement.Node, question []byte) ([]byte, error) {
			return cl.peers.Ask(ctx, at, transport.CallRoster, question)
		},
		ForgetAfter: n.config.Cluster.ForgetAfter, Log: n.log,
	})
	cl.handle(transport.CallRoster, func(_ context.Context, question []byte) ([]byte, error) { return cl.roster.Answer(question) })
	cl.handover.roster = cl.roster
	n.onClose(func(context.Context) error { cl.roster.Close(); return nil })
	n.inBackground(cl.roster.Run)
	n.metrics.reg.MustRegister(collector(cl.sendMissedMetrics))
}

// hasFailed reports whether a node that has just left the placement did not stop cleanly.
func (cl *clusterNode) hasFailed(n placement.Node) bool {
	if n.State == placement.Draining {
		return false
	}
	if n.Edge != cl.isEdge || n.Edge && n.Zone != cl.zone { // it has another gossip
		return true
	}
	// The placement can skip the state draining of a node that stops quickly. The gossip does not.
	return slices.ContainsFunc(cl.members.FailedNodes(), func(f membership.FailedNode) bool {
		return f.ID == n.ID && f.Epoch == n.Epoch
	})
}

var missedStates = map[roster.Fate]string{roster.Missing: status.Missing, roster.Failed: status.Failed, roster.Stopped: status.Stopped}

// missedNodes returns the nodes that should run and don't.
func (cl *clusterNode) missedNodes() (all []status.FailedNode) {
	for _, e := range cl.roster.Missed() {
		m := status.Member{ID: e.ID, Name: e.Name, Zone: e.Zone, Role: placement.Member.String(), State: missedStates[e.Fate]}
		if e.Client {
			m.Role = placement.Client.String()
		}
		all = append(all, status.FailedNode{Member: m, Age: int64(e.Age().Seconds())})
	}
	return all
}

var (
	missedCountDesc = prometheus.NewDesc("glimpse_missed_nodes",
		"Nodes that don't run, and were neither drained nor forgotten.", nil, nil)
	missedAgeDesc = prometheus.NewDesc("glimpse_missed_node_seconds",
		"Time since a missed node has left the cluster.", []string{"name", "zone", "id"}, nil)
)

func (cl *clusterNode) sendMissedMetrics(to samples) {
	missed := cl.missedNodes()
	to.gauge(missedCountDesc, float64(len(missed)))
	for _, m := range missed {
		to.gauge(missedAgeDesc, float64(m.Age), cmp.Or(m.Name, m.ID), m.Zone, m.ID)
	}
}

// forgetNodes ends the alarm for missed nodes on all nodes, and returns them. After an error, it has forgotten none.
func (n *Node) forgetNodes(ctx context.Context, q opsapi.ForgetRequest) (any, error) {
	cl := n.cluster
	missed := cl.missedNodes()
	selected := map[string]bool{}
	pick := func(matches func(status.FailedNode) bool) (count int) {
		for _, m := range missed {
			if matches(m) {
				selected[m.ID] = true
				count++
			}
		}
		return count
	}
	for _, name := range q.Nodes {
		switch count := pick(func(m status.FailedNode) bool { return m.ID == name || m.Name == name }); {
		case count == 0:
			return nil, cl.explainNotMissed(name)
		case count > 1:
			return nil, fmt.Errorf("%d missed nodes have the name %s: use the ids that glimpse cluster status shows", count, name)
		}
	}
	if q.Zone != "" && pick(func(m status.FailedNode) bool { return m.Zone == q.Zone }) == 0 {
		return nil, fmt.Errorf("no node of the zone %s is missed; glimpse cluster status lists the nodes", q.Zone)
	}
	var ids []string
	forgotten := []status.Member{}
	for _, m := range missed {
		if selected[m.ID] {
			ids, forgotten = append(ids, m.ID), append(forgotten, m.Member)
			n.log.InfoContext(ctx, "an operator has forgotten a missed node", "node", m.ID, "name", m.Name)
		}
	}
	if len(ids) == 0 {
		return nil, errInvalidRequest
	}
	cl.roster.Dismiss(ctx, ids...)
	return forgotten, nil
}

func (cl *clusterNode) explainNotMissed(name string) error {
	if slices.ContainsFunc(cl.members.Placement().Nodes(), func(n placement.Node) bool { return n.ID == name || n.Name == name }) {
		return errors.New("node " + name + " is still a member. If it runs, remove it with glimpse cluster drain. " +
			"If it has just failed, try again in a minute")
	}
	return errors.New("no node " + name + " is missed; glimpse cluster status lists the nodes")
}
