package disk

import (
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/evict"
)

type newcomer = evict.Newcomer[chunkID]

// Admit is Reserve for a chunk that must be worth its space. Below the low mark, each chunk is admitted. Above it, the
// tier must have a less valuable chunk, unless the new one will be retained.
func (t *Tier) Admit(key chunk.Key, index, n int, u evict.Use) bool {
	id := chunkID{hashKey(key), uint32(index)}
	t.policyMu.Lock()
	c := &newcomer{Key: id, History: t.policy.Touch(id, u)}
	if t.willRetain(id) {
		c = nil
	}
	t.policyMu.Unlock()
	return t.reserve(n, c)
}

// HasRoom reports whether Admit would find a chunk worth its space. It reserves nothing, and does no I/O.
func (t *Tier) HasRoom(key chunk.Key, index, n int, u evict.Use) bool {
	t.usage.mu.Lock()
	isFree := t.usage.bytes+t.usage.reserved+diskCost(n) <= t.usage.shareLocked(t.usage.limits.LowMark)
	t.usage.mu.Unlock()
	id := chunkID{hashKey(key), uint32(index)}
	t.policyMu.Lock()
	defer t.policyMu.Unlock()
	if isFree || t.willRetain(id) {
		return true
	}
	_, ok := t.policy.Victim(evict.NewcomerAt(id, u), t.isChunkOpen)
	return ok
}

// Reserve reserves space for a chunk of n bytes, and evicts other chunks if necessary. It
// returns false if that is not enough or if the disk fails. The caller then calls WriteChunk or
// CancelReservation.
func (t *Tier) Reserve(n int) bool { return t.reserve(n, nil) }

func (t *Tier) reserve(n int, c *newcomer) bool {
	if t.checkWritable() != nil {
		return false
	}
	t.updateLimit()
	cost := diskCost(n)
	if t.tryReserve(cost, true) {
		return true
	}
	if c != nil && !t.hasVictim(c) {
		return false
	}
	for range maxEvictions {
		if t.tryReserve(cost, false) {
			return true
		}
		if t.checkWritable() != nil || !t.evictChunk(c) {
			return false
		}
	}
	return t.tryReserve(cost, false)
}

func (t *Tier) hasVictim(c *newcomer) bool {
	t.policyMu.Lock()
	defer t.policyMu.Unlock()
	_, ok := t.policy.Victim(c, t.isChunkOpen)
	if ok {
		t.admitted.Store(c)
	}
	return ok
}

// Touch tells the eviction policy about a use of a chunk, which need not be on disk.
func (t *Tier) Touch(key chunk.Key, index int, u evict.Use) {
	id := chunkID{hashKey(key), uint32(index)}
	t.counters.touches.Add(1)
	t.policyMu.Lock()
	defer t.policyMu.Unlock()
	t.policy.Touch(id, u)
}

// evictChunk removes the least valuable chunk. It returns false if no chunk can be evicted for c, which may be nil.
func (t *Tier) evictChunk(c *newcomer) bool {
	t.policyMu.Lock()
	id, ok := t.policy.Victim(c, t.isChunkOpen)
	if !ok {
		t.policyMu.Unlock()
		return false
	}
	o, info, removed := t.tryEvict(id)
	if removed {
		t.policy.Evict(id)
	}
	t.policyMu.Unlock()
	if o != nil { // else the chunk was just removed or opened, and the caller tries again
		t.counters.evicted.Add(diskCost(int(info.length)))
		t.deleteFile(o, info)
		t.releaseObject(o)
	}
	return true
}

func (t *Tier) isChunkOpen(id chunkID) bool {
	o, mu := t.lockObject(id.object)
	defer mu.Unlock()
	return o != nil && t.isOpen(o.chunks.findPin(id.index))
}

// ArchiveBytes returns the disk space of unread snapshots and backups.
func (t *Tier) ArchiveBytes() int64 {
	t.policyMu.Lock()
	defer t.policyMu.Unlock()
	return t.policy.ArchiveCost()
}

// tryEvict removes a chunk from the index unless it is open. The caller deletes the file and
// releases the object.
func (t *Tier) tryEvict(id chunkID) (o *object, info chunkInfo, removed bool) {
	o, mu := t.lockObject(id.object)
	defer mu.Unlock()
	if o == nil || o.removed != nil || o.chunks.find(id.index) == nil {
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
