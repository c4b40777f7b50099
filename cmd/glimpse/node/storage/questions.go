package storage

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"glimpse/cluster/placement"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/ops/doctor"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/registry"
	"glimpse/registry/base/pause"
)

// A command has its own configuration, mounts and rights. So what it reads in a store proves nothing about the nodes.

const (
	// noticeTime is the time in which a node of this version takes a question, also if one attempt fails.
	noticeTime = 3 * registry.AttendInterval
	// failureTime is longer than the time for which a failed node of a cluster seems to run.
	failureTime = 30 * time.Second
	// pollInterval is the time between two reads of the answers.
	pollInterval = 200 * time.Millisecond
)

// ErrNodesLackStore says that running nodes don't know a store.
var ErrNodesLackStore = errors.New("add the store on these nodes, and restart them: a reload is not enough")

// replies are the results of a question, by the ids of the nodes.
type replies struct {
	answers map[string]answer
	silent  []string // running nodes without an answer: they hang
}

func (r replies) hasNodes() bool { return len(r.answers)+len(r.silent) > 0 }

// nodesWith returns the nodes whose answers meet a condition.
func (r replies) nodesWith(is func(answer) bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.answers)), func(id string) bool { return !is(r.answers[id]) })
}

// runningNodes adds the node of the command's own data folder, in case the database has lost sight of it.
func (a *Admin) runningNodes(ctx context.Context) ([]registry.NodeRow, error) {
	nodes, err := a.DB.Questions.RunningNodes(ctx)
	isOwn := func(n registry.NodeRow) bool { return n.ID == a.owner.NodeID }
	if !slices.ContainsFunc(nodes, isOwn) && datadir.IsLocked(a.owner.Config.DataDir) {
		nodes = append(nodes, registry.NodeRow{ID: a.owner.NodeID, Role: a.owner.Config.Node.Role})
	}
	return nodes, err
}

// ask waits for the answers of the running nodes. needsOne waits longer if no node answers.
func (a *Admin) ask(ctx context.Context, q question, needsOne bool) (r replies, err error) {
	if nodes, err := a.runningNodes(ctx); err != nil || len(nodes) == 0 {
		return r, err
	}
	q.Node = a.owner.NodeID
	text, err := json.Marshal(q)
	if err != nil {
		return r, err
	}
	id, err := a.DB.Questions.Ask(ctx, string(text))
	if err != nil {
		return r, err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), noticeTime)
		defer cancel()
		_ = a.DB.Questions.EndQuestion(ctx, id) // the nodes remove an expired question
	}()
	defer a.announceQuestion(ctx)()
	for began := time.Now(); ; {
		waited := time.Since(began)
		r, working, err := a.readReplies(ctx, id, waited > noticeTime)
		limit := noticeTime
		if working {
			limit = noticeTime + answerTime
		} else if needsOne && len(r.answers) == 0 {
			limit = failureTime
		}
		if err != nil || len(r.silent) == 0 || waited > limit {
			return r, err
		}
		if err := pause.For(ctx, pollInterval); err != nil {
			return r, err
		}
	}
}

// announceQuestion spares the command the seconds until a single node looks for questions by itself. The answer still
// comes through the database, so a failure changes nothing.
func (a *Admin) announceQuestion(ctx context.Context) (stop func()) {
	c := a.owner.Config
	if c.IsClustered() || !datadir.IsLocked(c.DataDir) {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var announcing sync.WaitGroup
	announcing.Go(func() {
		if node, err := opsapi.NewClient(c, opsapi.Credentials{}); err == nil {
			defer node.Close()
			_ = node.AnnounceQuestion(ctx)
		}
	})
	return func() { cancel(); announcing.Wait() }
}

// readReplies also reports whether a silent node works on its answer. isLate says that the nodes had their time.
func (a *Admin) readReplies(ctx context.Context, question string, isLate bool) (r replies, working bool, err error) {
	nodes, err := a.runningNodes(ctx)
	if err != nil {
		return r, false, err
	}
	texts, err := a.DB.Questions.Answers(ctx, question)
	r.answers = map[string]answer{}
	for node, text := range texts {
		var one answer
		if json.Unmarshal([]byte(text), &one) == nil {
			r.answers[node] = one
		} else {
			r.silent, working = append(r.silent, node), true
		}
	}
	for _, n := range nodes {
		// The lock alone is no proof, because the command may have a copy of the folder.
		hasFailed := isLate && n.ID == a.owner.NodeID && !datadir.IsLocked(a.owner.Config.DataDir)
		if _, ok := texts[n.ID]; !ok && !hasFailed && n.Role != placement.Client.String() {
			r.silent = append(r.silent, n.ID)
		}
	}
	return r, working, err
}

// nameNodes lists nodes for a message.
func (a *Admin) nameNodes(ctx context.Context, r replies, ids []string) string {
	const most = 20
	var names []string
	for _, id := range ids[:min(len(ids), most)] {
		if name := r.answers[id].Name; name != "" {
			names = append(names, name+" ("+id+")")
		} else {
			names = append(names, DescribeNode(ctx, a.DB, id))
		}
	}
	if len(ids) > most {
		names = append(names, fmt.Sprintf("and %d more", len(ids)-most))
	}
	return strings.Join(names, ", ")
}

// checkReplies returns an error if a node lacks the store. With needsOne, one of the running nodes must have answered.
func (a *Admin) checkReplies(ctx context.Context, store string, r replies, needsOne bool) error {
	lacking, err := a.findListsWithout(ctx, store)
	if err != nil {
		return err
	}
	lacking = append(lacking, r.nodesWith(func(one answer) bool { return one.LacksStore })...)
	slices.Sort(lacking)
	switch {
	//mutate:false cmd/glimpse/commands.TestMoveDeletesNothingThatNodesCannotRead
	case len(lacking) > 0:
		return fmt.Errorf("running nodes lack the store %s: %s; %w",
			store, a.nameNodes(ctx, r, slices.Compact(lacking)), ErrNodesLackStore)
	case needsOne && r.hasNodes() && len(r.answers) == 0:
		return fmt.Errorf("no running node confirms that it reads the store %s: %s; upgrade these nodes, "+
			"or start them again if they have failed", store, a.nameNodes(ctx, r, r.silent))
	}
	return nil
}

// findListsWithout returns the nodes of a cluster whose heartbeats lack a store. That also covers hypervisors and
// earlier versions. All nodes know the store of a zone from its record.
func (a *Admin) findListsWithout(ctx context.Context, store string) (ids []string, err error) {
	records, err := a.DB.Nodes.StoreRecords(ctx)
	if err != nil || slices.ContainsFunc(records, func(r registry.StoreRecord) bool { return r.Store == store }) {
		return nil, err
	}
	nodes, err := a.DB.Nodes.LiveNodes(ctx)
	for _, n := range nodes {
		if !slices.Contains(n.Stores, store) {
			ids = append(ids, n.ID)
		}
	}
	return ids, err
}

// CheckTarget returns an error if running nodes would not find what the command writes to a store. Unless isMove is
// set, the silence of all nodes is no error.
func (a *Admin) CheckTarget(ctx context.Context, store string, isMove bool) error {
	st, err := a.FindStore(store)
	if err != nil {
		return err
	}
	if nodes, err := a.runningNodes(ctx); err != nil || len(nodes) == 0 {
		return err
	}
	var r replies
	if lacking, err := a.findListsWithout(ctx, store); err != nil || len(lacking) > 0 {
		return cmp.Or(err, a.checkReplies(ctx, store, r, false))
	}
	err = doctor.WithProbe(ctx, st, func(p *doctor.Probe) (err error) {
		r, err = a.ask(ctx, question{Store: store, Probe: p}, isMove)
		return err
	})
	if err != nil {
		return err
	}
	//mutate:false cmd/glimpse/commands.TestMoveDeletesNothingThatNodesCannotRead
	if blind := r.nodesWith(func(one answer) bool { return one.Probe == doctor.Unseen }); len(blind) > 0 {
		return fmt.Errorf("running nodes don't see what this command writes to the store %s: %s; give the command "+
			"the volumes and the settings of the nodes, and restart the nodes after a change of the store",
			store, a.nameNodes(ctx, r, blind))
	}
	return a.checkReplies(ctx, store, r, isMove)
}
