package diagnosis

import (
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"sync"
	"time"

	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/pause"
)

const (
	// lastingTime is the time after which a difference is a problem. A rollout of a setting is over by then.
	lastingTime = 10 * time.Minute
	// blockedTime is longer than the gossip needs to notice a node that has failed.
	blockedTime = 15 * time.Second

	pathInterval  = 10 * time.Second
	factsInterval = time.Minute
	// requestsPerSecond limits the questions of one node in large clusters.
	requestsPerSecond = 5
	// After a change of the members, the nodes compare twice: the first round shows a copied database to one side only.
	settleTime   = 2 * time.Second
	settleRounds = 2

	// maxProblems keeps the report of a node within one answer.
	maxProblems = 20
	maxNodes    = 20
)

// Database is the database of a node.
type Database interface {
	Now(ctx context.Context) (time.Time, error)
	LiveNodes(ctx context.Context) ([]registry.NodeRow, error)
	NewestLocations(ctx context.Context, before time.Time, n int) ([]registry.ImageLocation, error)
	// SetApart receives whether other nodes of the cluster use another database.
	SetApart(apart bool)
}

// Node connects a Comparison with its node.
type Node struct {
	Self     Member
	Setup    func() Setup
	Stores   []origin.Store
	Database Database // nil: the node stands in front of another Image service
	Log      *slog.Logger

	// Members returns the nodes of the gossip that are not stopping.
	Members func() []Member
	// Knows reports whether a node is in the gossip, or is missed.
	Knows func(id string) bool
	// InDatabase reports whether the last heartbeats have succeeded. nil: the node has no cluster.
	InDatabase func() bool
	// FindTwins returns the ids that several running nodes use. nil: the node has no cluster.
	FindTwins func(context.Context) []Twins
	// Ask returns the result of Comparison.Answer on another node.
	Ask func(ctx context.Context, id string, question []byte) ([]byte, error)
}

// Comparison compares a node with the others, and with its database.
type Comparison struct {
	node     Node
	observer *observer
	changed  chan struct{}

	mu          sync.Mutex
	apart       []string
	answers     map[string]sample // the last ones, by id
	paths       []finding
	differences []finding
}

type finding struct {
	Problem
	since  time.Time
	lasted bool
}

// NewComparison returns a comparison. It needs Run.
func NewComparison(n Node) *Comparison {
	return &Comparison{node: n, observer: newObserver(n.Setup().Config, n.Stores, n.Database), changed: make(chan struct{}, 1)}
}

// Answer answers Node.Ask of another node.
func (c *Comparison) Answer(ctx context.Context, message []byte) ([]byte, error) {
	var q question
	if err := json.Unmarshal(message, &q); err != nil {
		return nil, err
	}
	return json.Marshal(c.facts(ctx, q))
}

func (c *Comparison) facts(ctx context.Context, q question) (f Facts) {
	if !q.PathOnly {
		age := factsInterval
		if q.Fresh {
			age = settleTime / 2
		}
		f = c.node.Setup().describe()
		f.Folders, f.InDatabase = c.observer.get(ctx, age), c.node.InDatabase != nil && c.node.InDatabase()
		c.mu.Lock()
		f.Apart = c.apart
		c.mu.Unlock()
	}
	f.Time = time.Now()
	return f
}

// MembersChanged starts the next comparison soon.
func (c *Comparison) MembersChanged() { pause.Wake(c.changed) }

// Run compares until ctx ends.
func (c *Comparison) Run(ctx context.Context) {
	defer c.observer.start(ctx)()
	var compared time.Time
	for soon := settleRounds; ; {
		began, wait, changed := time.Now(), pathInterval, c.changed
		if soon > 0 {
			wait, changed = settleTime, nil
		}
		// The cluster may grow during the wait, as when all nodes start together.
		left := func() time.Duration {
			return max(wait, time.Duration(len(c.node.Members()))*time.Second/requestsPerSecond) - time.Since(began)
		}
		for left() > 0 {
			select {
			case <-ctx.Done():
				return
			case <-changed:
				soon, began, wait, changed = settleRounds, time.Now(), settleTime, nil
			case <-time.After(left()):
			}
		}
		if isUnsettled := soon > 0 || c.hasDifferences(); isUnsettled || time.Since(compared) >= factsInterval {
			compared, soon = time.Now(), max(soon-1, 0)
			c.compare(ctx, false, isUnsettled || pause.IsTurn(len(c.node.Members())))
		} else {
			r := c.ask(ctx, question{PathOnly: true})
			c.note(ctx, &c.paths, r.pathProblems(), blockedTime)
		}
	}
}

func (c *Comparison) hasDifferences() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.differences) > 0
}

// compare runs a whole round, and returns all that it has found.
func (c *Comparison) compare(ctx context.Context, fresh, withNodes bool) (round, []Problem) {
	r := c.ask(ctx, question{Fresh: fresh})
	c.readDatabase(ctx, &r, withNodes)
	if ctx.Err() != nil {
		return r, nil
	}
	c.remember(&r)
	paths, differences := r.pathProblems(), r.differences()
	c.note(ctx, &c.paths, paths, blockedTime)
	c.note(ctx, &c.differences, differences, lastingTime)
	if c.node.Database != nil {
		_, other := r.split()
		//mutate:delete TestNodeOnCopyOfDatabaseIsNamed
		c.node.Database.SetApart(len(other) > 0)
	}
	return r, append(differences, paths...)
}

// remember adds the last settings of the nodes that did not answer. So a lost request does not begin the ten minutes again.
func (c *Comparison) remember(r *round) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range r.blocked {
		if last, ok := c.answers[m.ID]; ok && last.Epoch == m.Epoch {
			last.Folders = nil
			if r.nodes = append(r.nodes, last); slices.Contains(c.apart, m.ID) {
				r.apart = append(r.apart, m.ID)
			}
		}
	}
	c.apart, c.answers = r.apart, map[string]sample{}
	for _, n := range r.nodes {
		c.answers[n.ID] = n
	}
}

// note replaces a list of findings, and logs those that have now lasted long enough.
func (c *Comparison) note(ctx context.Context, list *[]finding, found []Problem, lasting time.Duration) {
	var next []finding
	var news []string
	c.mu.Lock()
	for _, p := range found {
		f := finding{since: time.Now()}
		if i := slices.IndexFunc(*list, func(old finding) bool { return old.identity() == p.identity() }); i >= 0 {
			f = (*list)[i]
		}
		if f.Problem = p; !f.lasted && (time.Since(f.since) >= lasting || p.Kind == SameID) { // no rollout causes twins
			f.lasted, news = true, append(news, p.Text())
		}
		next = append(next, f)
	}
	*list = next
	c.mu.Unlock()
	for _, text := range news {
		if ctx.Err() == nil {
			c.node.Log.WarnContext(ctx, "the comparison of the nodes has found a problem", "problem", text)
		}
	}
}

// Problems returns the findings that have lasted.
func (c *Comparison) Problems() (all []Problem) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range slices.Concat(c.differences, c.paths) {
		if f.lasted {
			all = append(all, f.Problem)
		}
	}
	return limit(all, maxProblems)
}

func limit(all []Problem, most int) []Problem {
	all = all[:min(len(all), most)]
	for i, p := range all {
		all[i].Nodes = p.Nodes[:min(len(p.Nodes), maxNodes)]
	}
	return all
}

// Check compares now, and returns the findings without a wait for their duration. It repeats a round with findings, because a
// node that starts or stops, or an image that is deleted, can look like a difference for a moment.
func (c *Comparison) Check(ctx context.Context) (found []Problem, notTested []string) {
	r, found := c.compare(ctx, true, true)
	if first := found; len(first) > 0 && pause.For(ctx, settleTime) == nil {
		r, found = c.compare(ctx, true, true)
		found = slices.DeleteFunc(found, func(p Problem) bool {
			return !slices.ContainsFunc(first, func(o Problem) bool { return o.identity() == p.identity() })
		})
	}
	if len(c.observer.folders) > 0 && r.self.Folders == nil {
		r.notTested = append(r.notTested, "the shared folders of "+r.self.Name+", which did not answer in time")
	}
	if c.node.Database == nil && len(r.nodes) > 1 {
		r.notTested = append(r.notTested, "whether registry.url leads to the same Image service on all nodes")
	}
	return limit(found, 2*maxProblems), r.notTested
}
