package rebalancing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/registry/base/pause"
)

// Cache is the cache of this node.
type Cache interface {
	// Objects returns the objects that may have cached chunks, in any order. It does no I/O.
	Objects() []chunk.Object
	// IsResident reports whether a chunk is cached. It does no I/O.
	IsResident(o chunk.Object, index int) bool
	// FetchFrom reads a chunk from a source into the cache, unless it is cached already.
	FetchFrom(ctx context.Context, o chunk.Object, index int, from chunk.Source) error
	// RecordUse makes the cache keep a chunk as a second copy. It does no I/O.
	RecordUse(o chunk.Object, index int)
	// PurposeOf tells the next owner what an object is worth. It does no I/O.
	PurposeOf(o chunk.Object) chunk.Purpose
}

// Peers sends requests to other nodes.
type Peers interface {
	OpenRange(ctx context.Context, at placement.Node, q cluster.Request, off, n int64) (chunk.Stream, error)
	ListObjects(ctx context.Context, at placement.Node, q cluster.InventoryRequest) (cluster.InventoryPage, error)
	ListPopular(ctx context.Context, at placement.Node, q cluster.InventoryRequest) (cluster.InventoryPage, error)
	RequestTakeOver(ctx context.Context, at placement.Node) (cluster.TransferStats, error)
}

// Config configures a Rebalancer and a Replicator. Zero values select the defaults.
type Config struct {
	Members  cluster.Members
	Peers    Peers
	Cache    Cache
	Geometry chunk.Geometry
	// ToLocalObject converts an object of another node to this node's view of it. It returns
	// false if the key is outdated, so nobody would read the chunks. nil: no conversion.
	ToLocalObject func(ctx context.Context, o chunk.Object) (chunk.Object, bool)
	// Popular returns the extents that clients in the zone read often, as far as this node knows.
	// Pinned returns the extents of which this node keeps a second copy whether they are popular or
	// not. nil: none.
	Popular, Pinned func() []cluster.Extent
	// RoomForCopies returns the bytes that second copies may use now. nil: the eviction of the cache decides.
	RoomForCopies func() int64
	// IsArriving reports whether the node is fetching an extent for its clients. nil: never.
	IsArriving func(o chunk.Object, extent int) bool
	// SettleTime is the time without changes of the placement before a pass begins. A node
	// that only restarts is back by then. 0: 3 s.
	SettleTime    time.Duration
	WarmUpTimeout time.Duration // 0: 10 minutes
	Log           *slog.Logger  // nil: no log
}

const (
	defaultSettleTime    = 3 * time.Second
	defaultWarmUpTimeout = 10 * time.Minute
	retryInterval        = time.Second // between attempts of WarmUp and HandOver
	// The delay after an incomplete pass doubles each time. The largest delay is part of the time
	// that package rebalancing guarantees.
	minPassDelay = 2 * time.Second
	maxPassDelay = 15 * time.Second
)

// Rebalancer copies extents to their new owners after a change of the placement.
type Rebalancer struct {
	copier
	handedOver atomic.Int64 // total bytes

	mu            sync.Mutex
	completedFor  *placement.Map // placement of the last complete pass
	observed      *placement.Map // latest placement, see isPassDue
	observedSince time.Time      // time at which observed was first seen
	passDelay     time.Duration
	nextPass      time.Time // earliest time of the next pass
	takeOvers     map[string]bool
	status        string
}

// New returns a Rebalancer. It starts no goroutines.
func New(c Config) *Rebalancer {
	return &Rebalancer{config: c.withDefaults(), takeOvers: map[string]bool{}}
}

func (c Config) withDefaults() Config {
	c.SettleTime = cmp.Or(c.SettleTime, defaultSettleTime)
	c.WarmUpTimeout = cmp.Or(c.WarmUpTimeout, defaultWarmUpTimeout)
	if c.ToLocalObject == nil {
		c.ToLocalObject = func(_ context.Context, o chunk.Object) (chunk.Object, bool) { return o, true }
	}
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	if c.Popular == nil {
		c.Popular = func() []cluster.Extent { return nil }
	}
	if c.Pinned == nil {
		c.Pinned = func() []cluster.Extent { return nil }
	}
	return c
}

// ReceivedBytes returns the bytes that this node has copied from others.
func (r *Rebalancer) ReceivedBytes() int64 { return r.bytes.Load() }

// HandedOverBytes returns the bytes that other nodes have copied from this one during
// HandOver.
func (r *Rebalancer) HandedOverBytes() int64 { return r.handedOver.Load() }

// Status describes the running operation for operators. It returns "" if there is none.
func (r *Rebalancer) Status() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.status
}

func (r *Rebalancer) setStatus(status string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status = status
}

// FetchOwned copies the extents that this node owns since the last change of the placement.
// It returns at once if that is done, or if the placement has changed recently. The next
// call retries chunks that could not be copied now.
func (r *Rebalancer) FetchOwned(ctx context.Context) (cluster.TransferStats, error) {
	if !r.isPassDue() {
		return cluster.TransferStats{}, nil
	}
	stats, err := r.fetchFromAll(ctx)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.passDelay = pause.Double(r.passDelay, minPassDelay, maxPassDelay)
	r.nextPass = time.Now().Add(r.passDelay)
	return stats, err
}

func (r *Rebalancer) isPassDue() bool {
	current := r.config.Members.Placement()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.completedFor != nil && placement.SameOwnership(r.completedFor, current) {
		return false
	}
	if r.observed == nil || !placement.SameOwnership(r.observed, current) {
		r.observed, r.observedSince, r.passDelay, r.nextPass = current, time.Now(), 0, time.Time{}
	}
	return time.Since(r.observedSince) >= r.config.SettleTime && !time.Now().Before(r.nextPass)
}

// fetchFromAll copies the extents of this node from all others, first from those of its
// zone.
func (r *Rebalancer) fetchFromAll(ctx context.Context) (total cluster.TransferStats, err error) {
	current := r.config.Members.Placement()
	var errs []error
	for _, kind := range []cluster.OwnerKind{cluster.ZoneOwner, cluster.HomeOwner} {
		for _, n := range current.Nodes() {
			if !r.fetchesFrom(n, kind) {
				continue
			}
			stats, err := r.fetchFromNode(ctx, n, kind)
			total.Add(stats)
			if ctx.Err() != nil {
				return total, context.Cause(ctx)
			}
			// A failed node leaves the placement soon, which starts a new pass.
			if err != nil {
				errs = append(errs, err)
			}
		}
	}
	if err := errors.Join(errs...); err != nil || total.Remaining > 0 || !placement.SameOwnership(current, r.config.Members.Placement()) {
		return total, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.completedFor = current
	return total, nil
}

// fetchesFrom reports whether this node copies extents of the given kind from another node.
// Extents for the home owner come from other zones, because a home owner also owns the
// extent in its zone.
func (r *Rebalancer) fetchesFrom(n placement.Node, kind cluster.OwnerKind) bool {
	self := r.config.Members.Self()
	switch {
	case n.ID == self.ID || n.Role == placement.Client || self.Role == placement.Client || self.State == placement.Draining:
		return false
	case kind == cluster.ZoneOwner:
		return n.Zone == self.Zone
	}
	//mutate:false TestExtentsOfFailedNodeComeFromRemainingCopies
	return n.Zone != self.Zone
}

// isComplete reports whether a pass was complete for the current placement.
func (r *Rebalancer) isComplete() bool {
	current := r.config.Members.Placement()
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.completedFor != nil && placement.SameOwnership(r.completedFor, current)
}

// WarmUp copies the extents of a node that has joined. It returns when they are complete,
// after WarmUpTimeout, or when ctx ends.
func (r *Rebalancer) WarmUp(ctx context.Context) cluster.TransferStats {
	r.setStatus("warming")
	defer r.setStatus("")
	start := time.Now()
	var total cluster.TransferStats
	for {
		stats, err := r.fetchFromAll(ctx)
		total.Add(cluster.TransferStats{Chunks: stats.Chunks, Bytes: stats.Bytes})
		total.Remaining = stats.Remaining
		switch {
		case ctx.Err() != nil:
			return total
		case r.isComplete():
			r.config.Log.InfoContext(ctx, "warmed up: this node has its extents", "chunks", total.Chunks, "bytes", total.Bytes, "took", time.Since(start).Round(time.Millisecond))
			return total
		case time.Since(start) > r.config.WarmUpTimeout:
			r.config.Log.WarnContext(ctx, "warm-up timeout: the remaining extents are fetched when clients read them", "chunks", total.Chunks, "bytes", total.Bytes, "left", total.Remaining, "error", err)
			return total
		}
		if pause.For(ctx, retryInterval) != nil {
			return total
		}
	}
}

// ownsExtent reports whether a node owns an extent.
func (r *Rebalancer) ownsExtent(current *placement.Map, n placement.Node, kind cluster.OwnerKind, o chunk.Object, extent int) bool {
	if kind == cluster.ZoneOwner {
		owner, ok := current.Owner(n.Zone, o.Key, extent)
		return ok && owner.ID == n.ID
	}
	owners := current.HomeCandidatesOf(o, extent, 1)
	return len(owners) == 1 && owners[0].ID == n.ID
}

// unknownNodeError says that the placement of this node does not contain the requesting
// node.
func unknownNodeError(id string) error {
	return fmt.Errorf("the placement of this node does not contain node %.64s yet: %w", id, chunk.ErrUnavailable)
}
