package node

import (
	"context"
	"math"
	"sync/atomic"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/registry/base/settings"
)

// diskRoom is the space that the file system leaves the disk cache. The zero value means all of cache.disk.size.
type diskRoom struct {
	limited bool
	bytes   int64 // if limited
	full    bool  // an operator must act
}

// diskMeasurement has sizes in bytes.
type diskMeasurement struct {
	memory, size int64 // as configured
	possible     int64 // for the cache, if no other files were in the file system
	available    int64 // bytes that the cache can have now, including the bytes that it already uses
}

// next returns the room after a measurement. Each change moves data between the nodes, so small changes are ignored, and
// the thresholds for both directions differ.
func (r diskRoom) next(m diskMeasurement) diskRoom {
	available, possible := min(max(m.available, 0), m.size), min(m.possible, m.size)
	if available >= m.size/10*9 {
		return diskRoom{}
	}
	full := available < possible/2 || r.full && available < possible/10*6
	before := m.size
	if r.limited {
		before = min(r.bytes, m.size)
	}
	if full == r.full && max(available-before, before-available) < (m.memory+before)/5 {
		return r
	}
	return diskRoom{limited: true, bytes: available, full: full}
}

// cacheSpace notices that other programs fill the file system of the disk cache, or that the cache is too small.
type cacheSpace struct {
	room    atomic.Pointer[diskRoom]
	changes bool // the last measurement asked for a change. Only check uses it

	refetches refetchWatch // only checkCacheSize uses it
	tooSmall  atomic.Bool
}

func (s *cacheSpace) current() diskRoom {
	if r := s.room.Load(); r != nil {
		return *r
	}
	return diskRoom{}
}

// checkCacheSpace reports a full file system, and adapts the share of this node. A change needs two measurements in a row, so
// that a temporary file changes nothing.
func (n *Node) checkCacheSpace(ctx context.Context) {
	n.checkCacheSize()
	c, s := n.reloader.latest.Load().Cache, &n.cacheSpace
	if n.config.Cache.Disk.Size == 0 {
		return
	}
	free, total, err := n.cache.DiskSpace()
	if err != nil {
		return // the cache reports a failing disk
	}
	reserve := int64(float64(c.Disk.MinFree) * float64(total))
	before := s.current()
	now := before.next(diskMeasurement{
		memory: int64(c.Memory.Size), size: int64(c.Disk.Size), possible: total - reserve,
		available: n.cache.Stats().DiskBytes + free - reserve,
	})
	confirmed := s.changes
	if s.changes = now != before && !confirmed; now == before || !confirmed {
		return
	}
	s.room.Store(&now)
	switch {
	case now.full && !before.full:
		const text = diagnosis.DiskFullText // the linter accepts only constants of this package
		n.log.WarnContext(ctx, text, "path", n.config.Cache.Disk.Path, "available", settings.Size(now.bytes).String())
	case before.full && !now.full:
		n.log.InfoContext(ctx, "the disk cache has space again")
	}
	if !n.health.draining.Load() {
		n.announceWeight(ctx, c)
	}
}

// announceWeight tells the other nodes how much this node can keep with these cache sizes.
func (n *Node) announceWeight(ctx context.Context, c config.Cache) {
	if n.cluster == nil {
		return
	}
	if err := n.cluster.members.SetWeight(ctx, n.weightAfterReload(c)); err != nil {
		n.log.WarnContext(ctx, "other nodes do not know the new size of this cache yet; the gossip repeats the message", "error", err)
	}
}

// weightAfterReload returns this node's share of the extents. A new disk cache counts only after a restart.
func (n *Node) weightAfterReload(next config.Cache) int64 {
	if n.config.Cache.Disk.Size == 0 {
		next.Disk.Size = 0
	}
	return n.cacheSpace.current().weight(n.config.Node.Weight, next)
}

// weight returns the configured weight, reduced by the part of the cache that the node can't use.
func (r diskRoom) weight(w config.Weight, c config.Cache) int64 {
	size := c.Memory.Size + c.Disk.Size
	if !r.limited {
		return w.Of(size)
	}
	usable := int64(c.Memory.Size) + min(r.bytes, int64(c.Disk.Size))
	return int64(math.Round(float64(w.Of(size)) * float64(usable) / float64(size)))
}

// roomForCopies returns the bytes that second copies may use. On a full disk, the other half is for the node's own extents.
func (s *cacheSpace) roomForCopies() int64 {
	if r := s.current(); r.full {
		return r.bytes / 2
	}
	return math.MaxInt64
}
