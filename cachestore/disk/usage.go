package disk

import (
	"sync"
	"time"

	"glimpse/cachestore/chunk"
)

const (
	// limitInterval is the time between two checks of the free space. In that time a disk
	// writes a few GB, which is less than the share that stays free.
	limitInterval = time.Second
	maxEvictions  = 64 // for one reservation

	fileOverhead = 256     // bytes of a key and a footer, approximately
	pageSize     = 4 << 10 // unit in which file systems allocate space
)

// diskCost returns the disk space that the file of a chunk with n bytes needs.
func diskCost(n int) int64 {
	c := int64(n) + int64(4*blockCount(n)) + fileOverhead
	return (c + pageSize - 1) / pageSize * pageSize
}

// diskUsage is the state of the disk space.
type diskUsage struct {
	mu              sync.Mutex
	bytes, reserved int64
	limits          Limits
	limit           int64 // bytes that the tier may use now
	limitUpdated    time.Time
	unclean         bool // the last stop was not clean
}

// pin counts the open Chunks of a file. It is guarded by diskUsage.mu.
type pin struct {
	index   uint32 // of the chunk
	count   int
	deleted bool  // the last Close releases the space
	cost    int64 // see diskCost
}

// Reserve reserves space for a chunk of n bytes, and evicts other chunks if necessary. It
// returns false if that is not enough or if the disk fails. The caller then calls WriteChunk or
// CancelReservation.
func (t *Tier) Reserve(n int) bool {
	if t.checkWritable() != nil {
		return false
	}
	t.updateLimit()
	cost := diskCost(n)
	for range maxEvictions {
		if t.tryReserve(cost) {
			return true
		}
		if t.checkWritable() != nil || !t.evictChunk() {
			return false
		}
	}
	return t.tryReserve(cost)
}

// CancelReservation releases the space of a reservation that is not used.
func (t *Tier) CancelReservation(n int) { t.adjustUsage(0, -diskCost(n)) }

func (t *Tier) tryReserve(cost int64) bool {
	t.usage.mu.Lock()
	defer t.usage.mu.Unlock()
	if t.usage.bytes+t.usage.reserved+cost > t.usage.limit {
		return false
	}
	t.usage.reserved += cost
	t.requestPruneLocked()
	return true
}

// adjustUsage adds to the used and the reserved bytes.
func (t *Tier) adjustUsage(bytes, reserved int64) {
	t.usage.mu.Lock()
	defer t.usage.mu.Unlock()
	t.usage.bytes += bytes
	t.usage.reserved = max(0, t.usage.reserved+reserved)
}

// updateLimit computes the limit from the free space of the file system, at most once in each
// limitInterval.
func (t *Tier) updateLimit() {
	t.usage.mu.Lock()
	if time.Since(t.usage.limitUpdated) < limitInterval || t.fs().stopped() {
		t.usage.mu.Unlock()
		return
	}
	t.usage.limitUpdated = time.Now()
	t.usage.mu.Unlock()
	free, total, err := t.fs().FreeSpace(t.dir)
	if err != nil {
		t.recordFailure(err)
		return
	}
	t.usage.mu.Lock()
	defer t.usage.mu.Unlock()
	keepFree := int64(t.usage.limits.MinFree * float64(total))
	t.usage.limit = max(0, min(t.usage.limits.Size, t.usage.bytes+free-keepFree))
	t.requestPruneLocked()
}

// Admit reports whether a chunk should be written. Below the low mark, each chunk is admitted.
// Above it, a chunk is admitted at its second request within some time, or at the first one if
// it will be retained.
func (t *Tier) Admit(key chunk.Key, index int) bool {
	t.usage.mu.Lock()
	hasSpace := t.usage.bytes+t.usage.reserved+diskCost(int(t.config.Geometry.ChunkSize)) <= t.usage.shareLocked(t.usage.limits.LowMark)
	t.usage.mu.Unlock()
	if hasSpace {
		return true
	}
	id := chunkID{hashKey(key), uint32(index)}
	t.policyMu.Lock()
	defer t.policyMu.Unlock()
	if t.isWanted(id) && t.policy.HeldCost() < t.retained.limit {
		return true
	}
	return t.policy.Admit(id)
}

// Touch tells the eviction policy that a chunk was used.
func (t *Tier) Touch(key chunk.Key, index int) {
	t.policyMu.Lock()
	defer t.policyMu.Unlock()
	t.policy.Touch(chunkID{hashKey(key), uint32(index)})
}

// evictChunk removes the least valuable chunk. It returns false if no chunk can be evicted.
func (t *Tier) evictChunk() bool {
	var o *object
	var info chunkInfo
	t.policyMu.Lock()
	_, ok := t.policy.Evict(func(id chunkID) bool {
		var removed bool
		o, info, removed = t.tryEvict(id)
		return removed
	})
	t.policyMu.Unlock()
	if !ok || o == nil {
		return ok // o is nil if the chunk was already removed: the caller tries again
	}
	t.counters.evicted.Add(diskCost(int(info.length)))
	t.deleteFile(o, info)
	t.releaseObject(o)
	return true
}

// tryEvict removes a chunk from the index unless it is open. The caller deletes the file and
// releases the object.
func (t *Tier) tryEvict(id chunkID) (o *object, info chunkInfo, removed bool) {
	o, mu := t.lockObject(id.object)
	defer mu.Unlock()
	if o == nil || o.removed != nil {
		return nil, info, true
	}
	if o.chunks.find(id.index) == nil {
		return nil, info, true
	}
	if t.isOpen(o.chunks.findPin(id.index)) {
		return nil, info, false
	}
	o.users++
	return o, o.chunks.take(id.index), true
}

func (t *Tier) isOpen(p *pin) bool {
	t.usage.mu.Lock()
	defer t.usage.mu.Unlock()
	return p != nil && p.count > 0
}
