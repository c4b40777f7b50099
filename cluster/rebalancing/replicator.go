package rebalancing

import (
	"context"
	"errors"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/registry/base/pause"
)

const (
	// demandTTL is the time for which a node remembers the popular extents that others have reported.
	// So the next owner knows them if the previous owner has failed.
	demandTTL = 2 * time.Minute
	// maxDemand is the number of popular extents that a node remembers.
	maxDemand = 16 << 10
	// After each attempt to copy an extent, the delay until the next one doubles. So a cache that is
	// too small for all popular extents does not copy them again and again.
	minCopyDelay = 5 * time.Second
	maxCopyDelay = 10 * time.Minute
	maxPassTime  = time.Minute
	// listInterval limits the requests in large zones: a node sends one per second. So an idle node has as much work in a
	// large zone as in a small one. maxListInterval is the longest time between two questions to a node.
	listInterval    = time.Second
	maxListInterval = demandTTL / 2
)

// Replicator keeps the second copy of extents that clients in its zone read often. A node keeps the
// second copy of an extent if it would be the next owner.
type Replicator struct {
	copier

	// The following fields are used by KeepCopies only.
	observed      *placement.Map // latest placement
	observedSince time.Time      // time at which observed was first seen
	nextList      time.Time      // earliest time of the next requests for popular extents

	mu     sync.Mutex
	demand map[extentID]*demand
	stats  ReplicatorStats
}

type extentID struct {
	key   chunk.Key
	index int
}

// demand is a popular extent that another node or this one has reported.
type demand struct {
	cluster.Extent
	until time.Time // guarded by Replicator.mu

	// The following fields are used by KeepCopies only.
	attempts    int
	nextAttempt time.Time
	absent      int64 // bytes that the owner did not have at the last attempt
	missing     int64 // further bytes that this node does not have
}

// ReplicatorStats describes the second copies of this node after the last pass.
type ReplicatorStats struct {
	Extents        int // that need a second copy on this node
	MissingExtents int // that have none, or only a part of it
	MissingBytes   int64
	// The extents and bytes that the last pass has copied.
	CopiedExtents int
	CopiedBytes   int64
}

// NewReplicator returns a Replicator. It starts no goroutines.
func NewReplicator(c Config) *Replicator {
	return &Replicator{config: c.withDefaults(), demand: map[extentID]*demand{}}
}

// CopiedBytes returns the bytes that this node has received for second copies.
func (p *Replicator) CopiedBytes() int64 { return p.bytes.Load() }

// CopyStats returns the result of the last pass.
func (p *Replicator) CopyStats() ReplicatorStats {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stats
}

// KeepCopies copies the missing second copies of this node from the owners. It makes the cache keep
// those that exist. It returns early if the placement changes, and after a minute, because other
// extents may be popular by then. Only one goroutine at a time may call it.
func (p *Replicator) KeepCopies(ctx context.Context) (ReplicatorStats, error) {
	begun, current, self := time.Now(), p.config.Members.Placement(), p.config.Members.Self()
	if p.observed == nil || !placement.SameOwnership(p.observed, current) {
		//mutate:delete bench/sim.TestSecondCopyBecomesOwnersCopy
		p.renewCopies(self)
		p.observed, p.observedSince, p.nextList = current, begun, time.Time{}
		for _, d := range p.listDemand(current, self) {
			d.attempts, d.nextAttempt = 0, time.Time{}
		}
	}
	if begun.Sub(p.observedSince) < p.config.SettleTime {
		s := p.CopyStats()
		s.CopiedExtents, s.CopiedBytes = 0, 0
		return s, nil
	}
	if !begun.Before(p.nextList) {
		asked := p.collectDemand(ctx, current, self)
		p.nextList = begun.Add(min(time.Duration(asked)*listInterval, maxListInterval))
	}
	incomplete, held := p.findIncomplete(p.listDemand(current, self))
	unreachable := map[string]bool{} // owners
	for _, d := range incomplete {
		if ctx.Err() != nil || time.Since(begun) > maxPassTime || !placement.SameOwnership(current, p.config.Members.Placement()) {
			break
		}
		if time.Now().Before(d.nextAttempt) {
			continue
		}
		//mutate:false TestFullDiskGetsNoSecondCopies
		if room := p.config.RoomForCopies; room != nil && held+d.missing+d.absent > room() {
			continue // the cache would evict the copy at once
		}
		before, received := d.missing, p.CopiedBytes()
		copied := p.copyExtent(ctx, current, d, unreachable)
		held += p.CopiedBytes() - received
		p.mu.Lock()
		p.stats.MissingBytes += d.missing - before
		p.stats.CopiedBytes += p.CopiedBytes() - received
		switch {
		case before > 0 && d.missing == 0:
			p.stats.MissingExtents--
		case before == 0 && d.missing > 0: // the owner has chunks that it did not have before
			p.stats.MissingExtents++
		}
		if copied {
			p.stats.CopiedExtents++
		}
		p.mu.Unlock()
	}
	return p.CopyStats(), context.Cause(ctx)
}

// renewCopies tells the cache about the second copies of the former placement. If their owner has failed, they are the
// only copies now, and the cache ranks them as the owner's copies.
func (p *Replicator) renewCopies(self placement.Node) {
	if p.observed == nil {
		return
	}
	for _, d := range p.listDemand(p.observed, self) {
		for i, end := p.chunksOf(d.Extent); i < end; i++ {
			if p.config.Cache.IsResident(d.Object, i) {
				p.config.Cache.RecordUse(d.Object, i)
			}
		}
	}
}

// findIncomplete returns the extents of which chunks are missing that the owner has, as far as this
// node knows. It marks the other chunks as used, and returns their size.
func (p *Replicator) findIncomplete(all []*demand) (incomplete []*demand, held int64) {
	s := ReplicatorStats{Extents: len(all)}
	for _, d := range all {
		lacking := int64(0)
		for i, end := p.chunksOf(d.Extent); i < end; i++ {
			if p.config.Cache.IsResident(d.Object, i) {
				p.config.Cache.RecordUse(d.Object, i)
				held += p.config.Geometry.ChunkLen(i, d.Object.Size)
			} else {
				lacking += p.config.Geometry.ChunkLen(i, d.Object.Size)
			}
		}
		d.absent = min(d.absent, lacking)
		d.missing = lacking - d.absent
		if lacking == 0 {
			if time.Now().After(d.nextAttempt) {
				d.attempts = 0 // the copy was not evicted soon after it was made
			}
			continue
		}
		if d.missing > 0 {
			s.MissingExtents++
			s.MissingBytes += d.missing
		}
		incomplete = append(incomplete, d)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stats = s
	return incomplete, held
}

// chunksOf returns the first chunk of an extent, and the one after the last.
func (p *Replicator) chunksOf(e cluster.Extent) (first, end int) {
	g := p.config.Geometry
	return e.Index * g.ChunksPerExtent, min((e.Index+1)*g.ChunksPerExtent, g.ChunkCount(e.Object.Size))
}

// KeepsCopy reports whether a node keeps the second copy of an extent in its zone.
func KeepsCopy(current *placement.Map, n placement.Node, o chunk.Object, extent int) bool {
	c := current.Candidates(n.Zone, o.Key, extent, 2)
	return len(c) == 2 && c[1].ID == n.ID
}

// copyExtent copies the missing chunks of an extent from its owner, and updates d. It reports whether
// it has copied some.
func (p *Replicator) copyExtent(ctx context.Context, current *placement.Map, d *demand, unreachable map[string]bool) (copied bool) {
	owner, _ := current.Owner(p.config.Members.Self().Zone, d.Object.Key, d.Index)
	if unreachable[owner.ID] {
		return false
	}
	o, inUse := p.config.ToLocalObject(ctx, d.Object)
	//mutate:replace TestCopiesOfOtherNodesAreIndependent !inUse || o.MemoryOnly => !inUse && false
	if !inUse || o.MemoryOnly { // nobody reads the copy, or it could not stay on disk
		d.missing, d.absent, d.nextAttempt = 0, d.missing+d.absent, time.Now().Add(demandTTL)
		return false
	}
	d.missing, d.absent = d.missing+d.absent, 0
	for i, end := p.chunksOf(d.Extent); i < end; i++ {
		if p.config.Cache.IsResident(o, i) {
			continue
		}
		// In a storm, the extent comes through a chain. A further copy would take the link of the owner.
		//mutate:false TestArrivingExtentIsNotCopiedTwice
		if p.config.IsArriving != nil && p.config.IsArriving(o, d.Index) {
			return copied
		}
		size := p.config.Geometry.ChunkLen(i, o.Size)
		switch _, _, err := p.copyChunk(ctx, owner, cluster.ZoneOwner, o.With(chunk.ForPopular), i); {
		case ctx.Err() != nil:
			return copied
		case err == nil:
			d.missing -= size
			copied = true
		case errors.Is(err, cluster.ErrNotResident) && !errors.Is(err, cluster.ErrBusy):
			d.missing -= size
			d.absent += size
		case errors.Is(err, cluster.ErrUnreachable):
			unreachable[owner.ID] = true
			return copied
		case isWrongData(err):
			p.config.Log.WarnContext(ctx, "a second copy of a chunk was not made: its digest is wrong or its object has changed", "node", owner.ID, "key", o.Key, "index", i)
		}
	}
	d.nextAttempt = time.Now().Add(pause.Nth(d.attempts, minCopyDelay, maxCopyDelay))
	d.attempts++
	return copied
}
