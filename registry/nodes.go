package registry

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// NodeRow is a row of the node table.
type NodeRow struct {
	ID          string // a UUID that survives restarts
	Name, Zone  string
	Gossip      string // addresses, host:port
	Peer        string
	API         string
	Epoch       uint32 // grows at each start of the node
	Role, State string
	Stores      []string      // store ids; none contains a line break
	Lease       time.Duration // how long a write waits for a silent node: at least its max_staleness
	TTL         time.Duration // how long the row is live after a heartbeat
}

// Nodes is the table of nodes. A row is live until its TTL after the last heartbeat, by the clock of the database.
type Nodes interface {
	// SaveHeartbeat stores the row. It returns Conflict if two nodes have the same id: the existing row has a later
	// epoch, or the same one and another peer address.
	SaveHeartbeat(ctx context.Context, n NodeRow) error
	// LiveNodes returns the live rows by id. It sees all acknowledged heartbeats, on any server of the database.
	LiveNodes(ctx context.Context) ([]NodeRow, error)
	// RemoveNode removes the row unless it has a later epoch.
	RemoveNode(ctx context.Context, id string, epoch uint32) error
	// PurgeNodes removes rows that are not live, and whose last heartbeat is older than age.
	PurgeNodes(ctx context.Context, age time.Duration) (int, error)
}

// CheckNodeRow returns an Invalid error if the node table can't store the row.
func CheckNodeRow(n NodeRow) error {
	err := cmp.Or(
		CheckText("The node's id", n.ID, 36), CheckText("The node's name", n.Name, 255), CheckText("The node's zone", n.Zone, 255),
		CheckText("The node's gossip address", n.Gossip, 255), CheckText("The node's peer address", n.Peer, 255), CheckText("The node's api address", n.API, 255),
		CheckText("The node's role", n.Role, 16), CheckText("The node's state", n.State, 16),
	)
	for _, id := range n.Stores {
		err = cmp.Or(err, CheckText("A store's id", id, 255))
	}
	return err
}

// CheckHeartbeat returns Conflict if n must not replace the row with this epoch and peer address.
func CheckHeartbeat(epoch uint32, peer string, n NodeRow) error {
	if n.Epoch > epoch || n.Epoch == epoch && n.Peer == peer {
		return nil
	}
	return image.Errorf(image.Conflict, "Two nodes have the id %s: one at %s of epoch %d, and this one at %s of epoch %d. "+
		"Stop the one with the copied data_dir, and restart the other one. The copy needs a new id and a new certificate.",
		n.ID, peer, epoch, n.Peer, n.Epoch)
}

// Other nodes see a row for a lease longer than its own node relies on it, and for the difference of the clocks.
const (
	heartbeatInterval = 3 * time.Second
	heartbeatTimeout  = 5 * time.Second  // limit for one heartbeat
	confirmationTTL   = 15 * time.Second // how long a node relies on its row, from the start of the last successful heartbeat
	clockSkew         = 5 * time.Second
)

// Heartbeat keeps the row of this node in the node table up to date.
type Heartbeat struct {
	nodes   Nodes
	row     func() NodeRow
	log     *slog.Logger
	trigger chan struct{}

	mu          sync.Mutex
	confirmedAt time.Time // start of the last successful heartbeat
	left        bool
	timeouts    int // heartbeats in a row
}

// NewHeartbeat returns a heartbeat for Run. row returns the state of the node. Its id, epoch and lease must not
// change.
func NewHeartbeat(nodes Nodes, row func() NodeRow, log *slog.Logger) *Heartbeat {
	return &Heartbeat{nodes: nodes, row: row, log: log, trigger: make(chan struct{}, 1)}
}

// Run sends heartbeats until ctx ends. Then it removes the node from the table.
func (h *Heartbeat) Run(ctx context.Context) {
	for last := ""; ; {
		last = h.sendAndLog(ctx, last)
		if !h.wait(ctx) {
			break
		}
	}
	h.removeNode(ctx)
}

// Trigger sends the next heartbeat now, because the state of the node has changed.
func (h *Heartbeat) Trigger() { pause.Wake(h.trigger) }

// IsLive reports whether every writer will see this node for longer than a new lease. Only then may it cache records.
func (h *Heartbeat) IsLive() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return !h.left && !h.confirmedAt.IsZero() && time.Since(h.confirmedAt) < confirmationTTL
}

// sendAndLog returns the text of its error, or "". It does not log the last one again.
func (h *Heartbeat) sendAndLog(ctx context.Context, last string) string {
	n := h.row()
	n.TTL = confirmationTTL + clockSkew + n.Lease
	begun := time.Now()
	err := h.send(ctx, n)
	switch {
	case err == nil:
		h.setConfirmed(begun)
		if last != "" {
			h.log.InfoContext(ctx, "the node table contains this node again")
		}
		return ""
	case image.KindOf(err) == image.Conflict:
		h.setConfirmed(time.Time{}) // the row belongs to another node
	}
	if err.Error() != last && ctx.Err() == nil {
		h.log.WarnContext(ctx, "could not write to the node table; until that works, this node does not cache image records", "error", err)
	}
	return err.Error()
}

func (h *Heartbeat) send(ctx context.Context, n NodeRow) error {
	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()
	err := h.nodes.SaveHeartbeat(ctx, n)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.timeouts++; err == nil || ctx.Err() == nil {
		h.timeouts = 0
	}
	return err
}

// Hangs reports whether the last three heartbeats have got no answer. A server with a full disk can let all writes wait.
func (h *Heartbeat) Hangs() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.timeouts >= 3
}

func (h *Heartbeat) setConfirmed(last time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.confirmedAt = last
}

// wait waits for the next heartbeat. It returns false when ctx has ended.
func (h *Heartbeat) wait(ctx context.Context) bool {
	select {
	case <-time.After(heartbeatInterval - rand.N(heartbeatInterval/4)):
	case <-h.trigger:
	case <-ctx.Done():
		return false
	}
	return ctx.Err() == nil
}

// removeNode first stops the use of cached records. Otherwise a write could miss this node's cache.
func (h *Heartbeat) removeNode(ctx context.Context) {
	h.mu.Lock()
	h.left = true
	h.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), heartbeatTimeout)
	defer cancel()
	n := h.row()
	if err := h.nodes.RemoveNode(ctx, n.ID, n.Epoch); err != nil {
		h.log.WarnContext(ctx, "could not remove this node from the node table; writes on other nodes wait until its row has expired", "error", err)
	}
}
