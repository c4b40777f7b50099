package roster

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/vfs/gate"
)

const (
	maxEntries = 8192 // further nodes that only others know are ignored
	maxSettled = 1024 // the oldest ones are removed
)

// Config connects a Roster with its node.
type Config struct {
	File    string
	Label   string // of the cluster. A file of another cluster is ignored
	Members cluster.Members
	// HasFailed reports whether a node that has just left the placement did not stop cleanly.
	HasFailed func(placement.Node) bool
	// Ask sends a message to Roster.Answer of another node.
	Ask         func(ctx context.Context, n placement.Node, message []byte) ([]byte, error)
	ForgetAfter time.Duration // 0: never
	Log         *slog.Logger
}

// Roster is the list of all nodes that belong to the cluster.
type Roster struct {
	config    Config
	changed   chan struct{}
	stopWatch func()
	folder    *gate.Gate // of the file

	saving    chan struct{} // holds a value while save runs, and guards the next two fields
	saved     []byte
	saveFails bool

	mu      sync.Mutex
	entries map[string]Entry // by id
	live    *placement.Map   // the last observed placement
}

// Open reads the file and begins to watch the members. The caller must call Close.
func Open(c Config) *Roster {
	r := &Roster{
		config: c, changed: make(chan struct{}, 1), saving: make(chan struct{}, 1),
		entries: map[string]Entry{}, live: placement.New(nil, nil), folder: gate.NewSerial(),
	}
	r.merge(r.load())
	var one sync.Mutex // the first call may overlap with a change; each call reads the latest placement
	observe := func(_, _ *placement.Map) {
		one.Lock()
		defer one.Unlock()
		r.observe(c.Members.Placement())
	}
	r.stopWatch = c.Members.Watch(observe)
	observe(nil, nil)
	return r
}

// Close ends the watch and writes the file.
func (r *Roster) Close() {
	r.stopWatch()
	r.save()
}

// Missed returns the nodes that should run and don't, by zone and name.
func (r *Roster) Missed() []Entry {
	missed := r.list(Entry.isMissed)
	slices.SortStableFunc(missed, func(a, b Entry) int { return cmp.Or(cmp.Compare(a.Zone, b.Zone), cmp.Compare(a.Name, b.Name)) })
	return missed
}

// list returns the selected entries by id.
func (r *Roster) list(selects func(Entry) bool) (some []Entry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range r.entries {
		if selects(e) {
			some = append(some, e)
		}
	}
	slices.SortFunc(some, func(a, b Entry) int { return cmp.Compare(a.ID, b.ID) })
	return some
}

// MarkDismissed makes this node no longer expect the nodes with these ids. The others learn it with the next exchanges.
func (r *Roster) MarkDismissed(ids ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range ids {
		r.dismissLocked(id)
	}
	pause.Wake(r.changed)
}

func (r *Roster) dismissLocked(id string) {
	if e, ok := r.entries[id]; ok && e.Fate < Dismissed {
		e.Fate, e.Since = Dismissed, time.Now().Unix()
		r.entries[id] = e
	}
}

// observe records the nodes that have joined and left. Calls must not overlap.
func (r *Roster) observe(now *placement.Map) {
	r.mu.Lock()
	before := r.live
	r.mu.Unlock()
	left := map[string]Fate{}
	for _, n := range before.Nodes() {
		if _, stays := now.Node(n.ID); stays {
			continue
		}
		if left[n.ID] = Stopped; r.config.HasFailed(n) {
			left[n.ID] = Failed
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.live = now
	for id, fate := range left {
		if e, ok := r.entries[id]; ok && e.Fate < fate {
			e.Fate, e.Since = fate, time.Now().Unix()
			r.entries[id] = e
		}
	}
	for _, n := range now.Nodes() {
		_, stayed := before.Node(n.ID)
		r.addRunningLocked(n, stayed)
	}
	r.settleLocked()
	pause.Wake(r.changed)
}

func (r *Roster) addRunningLocked(n placement.Node, stayed bool) {
	e := newEntry(n)
	old, known := r.entries[n.ID]
	e.SharedName = old.SharedName && old.Name == e.Name
	switch {
	case !known:
		r.dismissPreviousOccupantLocked(e)
	case old.Epoch != n.Epoch:
	case old.Fate < Dismissed:
		e.Returns = old.Returns
	case stayed || n.State == placement.Draining: // the news has overtaken the gossip
		return
	default:
		e.Returns = old.Returns + 1
	}
	r.entries[n.ID] = e
}

// dismissPreviousOccupantLocked dismisses the node whose address a new node has taken. A new node with a known name
// replaces the node of this name instead: platforms give a free address to any node.
func (r *Roster) dismissPreviousOccupantLocked(next Entry) {
	var previous []string
	for id, e := range r.entries {
		if next.Name != "" && e.title() == next.title() && !e.SharedName {
			return
		}
		if e.Peer == next.Peer && e.Zone == next.Zone && e.Client == next.Client && e.Epoch <= next.Epoch {
			previous = append(previous, id)
		}
	}
	for _, id := range previous {
		r.dismissLocked(id)
	}
}

// merge adds the entries of another node or of the file.
func (r *Roster) merge(others []Entry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range others {
		old, known := r.entries[e.ID]
		if !e.isValid() || !known && len(r.entries) >= maxEntries {
			continue
		}
		switch _, runs := r.live.Node(e.ID); {
		//mutate:false TestNodeOnOtherSideOfPartitionRaisesNoAlarm
		case runs && (e.Epoch != old.Epoch || e.Fate > Running && e.Fate < Dismissed):
			continue // this node sees that the other node is wrong
		case !runs && e.Fate == Running:
			e.Fate, e.Since = Missing, time.Now().Unix()
		}
		shared := e.SharedName || old.SharedName
		if known && !e.replaces(old) {
			e = old
		}
		e.SharedName = shared
		if r.entries[e.ID] = e; e != old {
			pause.Wake(r.changed)
		}
	}
	r.settleLocked()
}

// settleLocked dismisses the nodes that have a successor with their name or were missed for long enough, and limits the list.
func (r *Roster) settleLocked() {
	latest := map[title]uint32{}
	for _, n := range r.live.Nodes() {
		t := newEntry(n).title()
		latest[t] = max(latest[t], n.Epoch)
	}
	var settled []Entry
	for id, e := range r.entries {
		epoch, hasNamesake := latest[e.title()]
		//mutate:replace TestNodesWithOneNameAreMissed !e.SharedName => true
		replaced := hasNamesake && e.Name != "" && !e.SharedName && epoch >= e.Epoch
		expired := r.config.ForgetAfter > 0 && e.Age() > r.config.ForgetAfter
		if e.isMissed() && (replaced || expired) {
			r.dismissLocked(id)
		}
		if _, runs := r.live.Node(id); !runs && r.entries[id].isSettled() {
			settled = append(settled, r.entries[id])
		}
	}
	if len(settled) <= maxSettled {
		return
	}
	slices.SortFunc(settled, func(a, b Entry) int { return cmp.Or(cmp.Compare(b.Since, a.Since), cmp.Compare(a.ID, b.ID)) })
	for _, e := range settled[maxSettled:] {
		delete(r.entries, e.ID)
	}
}
