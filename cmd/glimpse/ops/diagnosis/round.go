package diagnosis

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"glimpse/cluster"
	"glimpse/registry"
	"glimpse/registry/base/ask"
)

const (
	askTimeout      = 6 * time.Second // for one answer of a node, with the handshake over a WAN and folderWait
	databaseTimeout = 2 * time.Second

	databaseRemedy = "set the same registry.url on all nodes, and restart the changed nodes; " +
		"the right database lacks the changes that were made through them"
	// edgeRemedy follows the advice to open a firewall between zones.
	edgeRemedy = "; if sites may reach only the centre, set cluster.edge: true on all nodes of these sites instead, and restart them"
)

// question asks a node for its Facts.
type question struct {
	Fresh    bool `json:"fresh,omitempty"`     // the node looks at its folders now
	PathOnly bool `json:"path_only,omitempty"` // the answer may be empty
}

// A round has the answers of all other nodes to one node, at one time.
type round struct {
	self      sample
	nodes     []sample // those that have answered, with this node, by name
	blocked   []Member
	notTested []string
	twins     []Twins

	apart         []string // ids of the nodes that have no live row in this node's database
	outside       []string // names of the nodes that have a live row, and are not in the gossip
	heartbeatLost bool
	databaseClock *time.Duration
}

// peers returns the nodes that this node asks. Nodes on hypervisors need no path to each other.
func (c *Comparison) peers(pathOnly bool) []Member {
	return slices.DeleteFunc(c.node.Members(), func(m Member) bool {
		return m.ID == c.node.Self.ID || m.Client && (c.node.Self.Client || pathOnly)
	})
}

// ask sends a question to all peers at once, so that silent nodes delay no other answer.
func (c *Comparison) ask(ctx context.Context, q question) (r round) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	peers := c.peers(q.PathOnly)
	var answers []sample
	var errs []error
	var asking sync.WaitGroup
	asking.Go(func() {
		answers, errs = ask.All(peers, ask.AtOnce, func(m Member) (sample, error) {
			sent := time.Now()
			facts, err := ask.Node[Facts](ctx, c.node.Ask, m.ID, q)
			return sample{Member: m, Facts: facts, offset: clockOffset(facts.Time, sent, time.Now())}, err
		})
	})
	if !q.PathOnly && c.node.FindTwins != nil {
		asking.Go(func() { r.twins = c.node.FindTwins(ctx) })
	}
	r.self = sample{Member: c.node.Self, Facts: c.facts(ctx, q)}
	asking.Wait()
	r.nodes = []sample{r.self}
	for i, m := range peers {
		switch err := errs[i]; {
		case err == nil:
			r.nodes = append(r.nodes, answers[i])
		case !m.Client && (errors.Is(err, cluster.ErrUnreachable) || errors.Is(err, context.DeadlineExceeded)):
			r.blocked = append(r.blocked, m)
		}
	}
	return r
}

// readDatabase follows ask. So a node that was in its database when it answered is in this one too, if both are the same.
// Without withNodes, the round finds neither a node on a copy of the database nor one outside the gossip.
func (c *Comparison) readDatabase(ctx context.Context, r *round, withNodes bool) {
	if c.node.Database == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, databaseTimeout)
	defer cancel()
	sent := time.Now()
	now, err := c.node.Database.Now(ctx)
	received := time.Now()
	var rows []registry.NodeRow
	if err == nil && c.node.InDatabase != nil && withNodes {
		rows, err = c.node.Database.LiveNodes(ctx)
	}
	if err != nil {
		r.notTested = append(r.notTested, "the clock of the database, and whether all nodes use the same database")
		return
	}
	r.databaseClock = new(clockOffset(now, sent, received))
	r.heartbeatLost = c.node.InDatabase != nil && !c.node.InDatabase()
	members := c.node.Members() // a node that has begun to stop since its answer removes its row
	isMember := func(id string) bool { return slices.ContainsFunc(members, func(m Member) bool { return m.ID == id }) }
	lacksRow := func(m Member) bool {
		return withNodes && !slices.ContainsFunc(rows, func(row registry.NodeRow) bool { return row.ID == m.ID && row.Epoch >= m.Epoch })
	}
	for _, n := range r.nodes {
		//mutate:replace TestNodeOnCopyOfDatabaseIsNamed && lacksRow => && false && lacksRow
		if n.ID != r.self.ID && n.SecretID != "" && isMember(n.ID) && (n.SecretID != r.self.SecretID || n.InDatabase && lacksRow(n.Member)) {
			r.apart = append(r.apart, n.ID)
		}
	}
	for _, row := range rows {
		if row.ID != r.self.ID && !c.node.Knows(row.ID) && row.State != "draining" {
			r.outside = append(r.outside, row.Name)
		}
	}
}

// split returns the nodes that use the database of this node, and the others.
func (r *round) split() (same, other []sample) {
	for _, n := range r.nodes {
		switch {
		case slices.Contains(r.apart, n.ID) || slices.Contains(n.Apart, r.self.ID):
			other = append(other, n)
		case n.SecretID != "":
			same = append(same, n)
		}
	}
	return same, other
}

func blockedPath(from []string, to string) Problem {
	return Problem{
		Kind: PathBlocked, Subject: to, Cause: "requests from " + listNames(from) + " to " + to + " fail",
		Remedy: "open the port of listen.peer on " + to + " in the firewall, " +
			"and check its cluster.advertise.peer and the cluster.tls of both sides; " +
			"if connections open and then stall, check the MTU of the path",
	}
}

func (r *round) pathProblems() (all []Problem) {
	for _, m := range r.blocked {
		p := blockedPath([]string{r.self.Name}, m.Name)
		if f := m.Fault; f.Remedy != "" { // List replaces the cause
			p.Remedy = "at its listen.peer, " + f.Cause + ", so " + f.Remedy
		} else if m.Zone != r.self.Zone && !m.Edge {
			p.Remedy += edgeRemedy
		}
		all = append(all, p)
	}
	return all
}

// differences returns all problems except those of paths.
func (r *round) differences() (all []Problem) {
	slices.SortFunc(r.nodes, func(a, b sample) int { return strings.Compare(a.Name+a.ID, b.Name+b.ID) }) // the same sentences on all nodes
	for _, t := range r.twins {
		all = append(all, t.problem())
	}
	same, other := r.split()
	if len(other) > 0 {
		sides := [][]string{namesOf(same), namesOf(other)}
		if len(same) < len(other) || len(same) == len(other) && other[0].Name < same[0].Name {
			slices.Reverse(sides)
		}
		all = append(all, Problem{
			Kind: OtherDatabase, Nodes: oddNodes(sides[0], sides[1]), Remedy: databaseRemedy,
			Cause: "registry.url on " + listNames(sides[1]) + " leads to another database than on " + listNames(sides[0]) + ", such as a copy",
		})
	}
	if r.heartbeatLost {
		all = append(all, Problem{
			Kind: HeartbeatFails, Cause: "the database answers, but refuses the heartbeat of the node",
			Remedy: "use a database server that accepts writes; if a cloned machine has taken the id of this node, stop the clone and " +
				"restart this node; the log has the error",
		})
	}
	for _, name := range r.outside {
		all = append(all, Problem{
			Kind: NotInGossip, Subject: name, Nodes: []string{name}, Cause: "node " + name + " uses the same database, but is not in the gossip",
			Remedy: "give all nodes the same cluster.label, cluster.keyring_file and trial, and open the port of listen.gossip for UDP and TCP",
		})
	}
	return slices.Concat(all, compareFolders(same), compareStores(r.nodes), compareSettings(r.nodes), compareClocks(r.nodes, r.databaseClock))
}
