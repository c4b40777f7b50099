package roster

import (
	"cmp"
	"context"
	"encoding/json"
	"math/rand/v2"
	"slices"
	"time"

	"glimpse/cluster/placement"
	"glimpse/registry/base/ask"
	"glimpse/registry/base/pause"
)

const (
	exchangeInterval = 15 * time.Second
	minInterval      = 200 * time.Millisecond // between two rounds, also if many nodes join
	askTimeout       = 5 * time.Second        // for all requests of one step
	maxRequests      = 32                     // at the same time
	maxPartners      = 3                      // nodes that one round tries
	maxMessage       = 60 << 10               // fits into an answer of package transport
)

// message is the question and the answer of an exchange.
type message struct {
	Nodes []Entry `json:"nodes"`
}

// encode returns a message with as many entries as fit. Each message of a long list has another part of it.
func encode(entries []Entry) ([]byte, error) {
	rand.Shuffle(len(entries), func(i, j int) { entries[i], entries[j] = entries[j], entries[i] })
	for {
		b, err := json.Marshal(message{entries})
		if err != nil || len(b) <= maxMessage {
			return b, err
		}
		entries = entries[:len(entries)*3/4]
	}
}

// news returns the entries that the gossip does not tell.
func (r *Roster) news() []Entry {
	return r.list(func(e Entry) bool { return e.Fate != Running || e.Returns > 0 })
}

// Answer takes the entries of another node, and returns those of this node.
func (r *Roster) Answer(question []byte) ([]byte, error) {
	var m message
	if err := json.Unmarshal(question, &m); err != nil {
		return nil, err
	}
	r.merge(m.Nodes)
	return encode(r.news())
}

func (r *Roster) exchange(ctx context.Context, n placement.Node, entries []Entry) error {
	b, err := encode(slices.Clone(entries))
	if err != nil {
		return err
	}
	m, err := ask.Node[message](ctx, r.config.Ask, n, json.RawMessage(b))
	if err == nil {
		r.merge(m.Nodes)
	}
	return err
}

// Dismiss is like MarkDismissed, but also writes the file and tells all running nodes before it returns.
func (r *Roster) Dismiss(ctx context.Context, ids ...string) {
	r.MarkDismissed(ids...)
	r.save()
	r.tell(ctx, r.others(), r.list(func(e Entry) bool { return slices.Contains(ids, e.ID) }))
}

// tell sends entries to nodes, and returns the ids of those that have answered.
func (r *Roster) tell(ctx context.Context, nodes []placement.Node, entries []Entry) (answered []string) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	ids, errs := ask.All(nodes, maxRequests, func(n placement.Node) (string, error) {
		return n.ID, r.exchange(ctx, n, entries)
	})
	for i, err := range errs {
		if err == nil {
			answered = append(answered, ids[i])
		}
	}
	return answered
}

// others returns the other running nodes in random order, members before clients. It omits draining nodes, which may stop
// at any moment.
func (r *Roster) others() []placement.Node {
	self := r.config.Members.Self().ID
	nodes := slices.DeleteFunc(slices.Clone(r.config.Members.Placement().Nodes()), func(n placement.Node) bool {
		return n.ID == self || n.State == placement.Draining
	})
	rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	slices.SortStableFunc(nodes, func(a, b placement.Node) int { return int(a.Role) - int(b.Role) })
	return nodes
}

// Run keeps the file and the other nodes up to date until ctx ends.
func (r *Roster) Run(ctx context.Context) {
	tick := time.Tick(exchangeInterval)
	// A node that starts does not wait for the first tick: it tries at each change until another node has answered.
	for due, informed := true, false; pause.For(ctx, minInterval) == nil; {
		r.findSharedNames(ctx)
		if due {
			due = !r.exchangeWithAny(ctx, informed)
			informed = informed || !due
		}
		r.save()
		select {
		case <-ctx.Done():
		case <-r.changed:
		case <-tick:
			due = true
			r.merge(nil) // applies ForgetAfter
		}
	}
}

// exchangeWithAny reports whether a node has answered. A node that is not informed yet begins with the member
// that has run longest, because nodes that start together may all be new.
func (r *Roster) exchangeWithAny(ctx context.Context, informed bool) bool {
	nodes := r.others()
	if !informed && len(nodes) > 0 {
		first := slices.MinFunc(nodes, func(a, b placement.Node) int {
			return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Epoch, b.Epoch))
		})
		i := slices.Index(nodes, first)
		nodes[0], nodes[i] = first, nodes[0]
	}
	for _, n := range nodes[:min(len(nodes), maxPartners)] {
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		err := r.exchange(ctx, n, r.news())
		cancel()
		if err == nil {
			return true
		}
	}
	return false
}

// findSharedNames marks the nodes that run beside a node with the same name. The placement does not prove that: it keeps a
// killed node for some seconds, in which its successor may start.
func (r *Roster) findSharedNames(ctx context.Context) {
	self := r.config.Members.Self().ID
	groups := map[title][]placement.Node{}
	for _, n := range r.others() {
		t := newEntry(n).title()
		groups[t] = append(groups[t], n)
	}
	unmarked := map[title]bool{}
	for _, e := range r.list(func(e Entry) bool { return e.Fate == Running && !e.SharedName }) {
		unmarked[e.title()] = true
	}
	own := newEntry(r.config.Members.Self()).title()
	for t, nodes := range groups {
		var running []string
		if t == own {
			running = []string{self}
		}
		if !unmarked[t] || len(nodes)+len(running) < 2 {
			continue
		}
		if running = append(running, r.tell(ctx, nodes, nil)...); len(running) > 1 {
			r.markSharedName(running)
		}
	}
}

func (r *Roster) markSharedName(ids []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range ids {
		if e, ok := r.entries[id]; ok {
			e.SharedName = true
			r.entries[id] = e
		}
	}
}
