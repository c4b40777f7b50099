package node

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"

	"glimpse/cluster/placement"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/cmd/glimpse/ops/status"
	"glimpse/registry/base/ask"
	"glimpse/registry/sqlstore"
)

const (
	factsTopic = "facts"
	checkTopic = "check"
)

// newComparison connects the node with package diagnosis.
func newComparison(n *Node) *diagnosis.Comparison {
	c, cl := n.config, n.cluster
	self := diagnosis.MemberOf(c)
	self.ID, self.Name = n.id, cmp.Or(c.NodeName(), n.id)
	node := diagnosis.Node{
		Self: self, Stores: n.stores.All(), Log: n.log, Members: cl.comparedMembers, Knows: cl.knows,
		Ask: n.about(factsTopic),
		Setup: func() diagnosis.Setup {
			inForce := c
			inForce.Links = n.reloader.latest.Load().Links
			return diagnosis.Setup{Config: inForce, Policy: n.policy.Engine(), Schema: n.imageSchema, Secret: n.settings.Secret}
		},
	}
	if c.Registry.Upstream == "" {
		node.Database = comparedDatabase{n.db, n.db.Nodes, n.db.Inventory, n.db.Owners}
	}
	if cl != nil {
		node.InDatabase = func() bool { return cl.heartbeat.IsLive() }
		node.FindTwins = cl.findTwins
	}
	comparison := diagnosis.NewComparison(node)
	n.questions[factsTopic] = comparison.Answer
	n.inBackground(func(ctx context.Context) {
		if cl != nil {
			defer cl.members.Watch(func(_, _ *placement.Map) { comparison.MembersChanged() })()
		}
		comparison.Run(ctx)
	})
	return comparison
}

func (cl *clusterNode) comparedMembers() (all []diagnosis.Member) {
	if cl == nil {
		return nil
	}
	for _, n := range cl.members.Placement().Nodes() {
		if n.State != placement.Draining {
			all = append(all, diagnosis.Member{
				ID: n.ID, Name: cmp.Or(n.Name, n.ID), Zone: n.Zone, Epoch: n.Epoch, Client: n.Role == placement.Client, Edge: n.Edge,
				Fault: cl.peers.Fault(n.ID),
			})
		}
	}
	return all
}

func (cl *clusterNode) findTwins(ctx context.Context) (all []diagnosis.Twins) {
	for _, t := range cl.members.FindTwins(ctx) {
		all = append(all, diagnosis.Twins(t))
	}
	return all
}

// knows reports whether the status shows a node.
func (cl *clusterNode) knows(id string) bool {
	return cl.isRunning(id) || slices.ContainsFunc(cl.missedNodes(), func(m status.FailedNode) bool { return m.ID == id })
}

// namesWithOtherKeys leaves out the nodes that an operator has forgotten: their machines may serve another cluster now.
func (cl *clusterNode) namesWithOtherKeys() (names []string) {
	for _, s := range cl.members.Strangers() {
		if s.ID == "" || cl.knows(s.ID) {
			names = append(names, cmp.Or(s.Name, s.ID, s.Address))
		}
	}
	return names
}

// registerDiagnosis lets commands and other nodes check this node.
func (s statusSource) registerDiagnosis() {
	n := s.node
	n.questions[checkTopic] = func(ctx context.Context, _ []byte) ([]byte, error) {
		found, notTested := s.problems.comparison.Check(ctx)
		ready, state := s.problems.state()
		state.Compared, state.Trends, state.AsideFor = found, nil, "" // the doctor names causes, and not their effects
		state.Endpoints = nil                                         // the doctor has newer results
		return json.Marshal(status.Check{Ready: ready, Problems: state.Problems(), NotTested: notTested})
	}
	n.opsRoutes = append(n.opsRoutes, func(mux *http.ServeMux) {
		handleCommand(mux, opsapi.DiagnosisPath, func(ctx context.Context, _ struct{}) (any, error) { return n.status.Diagnose(ctx), nil })
	})
}

// check makes a node check itself now.
func (s statusSource) check(ctx context.Context, id string) (status.Check, error) {
	return ask.Node[status.Check](ctx, s.node.about(checkTopic), id, json.RawMessage(nil))
}

// comparedDatabase implements diagnosis.Database.
type comparedDatabase struct {
	*sqlstore.DB
	*sqlstore.Nodes
	*sqlstore.Inventory
	*sqlstore.Owners
}
