package disk

import (
	"slices"

	"glimpse/cachestore/chunk"
)

const (
	// maxRetainedShare is the largest share of the disk cache that retained chunks may use. The
	// other chunks need the rest, because only they are evicted.
	maxRetainedShare = 0.5
	// retainBatch is the number of chunks for which Retain holds the lock of the policy.
	retainBatch = 500
)

// retainedChunks says which chunks the eviction policy holds. All fields are guarded by Tier.policyMu.
type retainedChunks struct {
	extents map[keyHash][]bool // extents to retain, by object
	limit   int64              // for their disk space
	refused bool               // a chunk to retain did not fit since the last call of Retain
}

// Retain protects extents from eviction while their chunks fit into half of the tier. It
// replaces the extents of the last call. Chunks that are written later are protected too, and
// a full disk always admits them. Retain does no I/O. Only one goroutine at a time
// may call it.
func (t *Tier) Retain(extents map[chunk.Key][]bool) {
	next := make(map[keyHash][]bool, len(extents))
	for key, list := range extents {
		next[hashKey(key)] = list
	}
	limit := t.RetainLimit()
	t.policyMu.Lock()
	former, recheck := t.retained.extents, t.retained.refused || t.policy.HeldCost() > limit
	t.retained.extents, t.retained.limit, t.retained.refused = next, limit, false
	t.policyMu.Unlock()
	for h := range former {
		if _, ok := next[h]; !ok {
			t.updateRetained(h)
		}
	}
	for h, list := range next {
		if recheck || !slices.Equal(former[h], list) {
			t.updateRetained(h)
		}
	}
}

// releaseRetained lets the tier evict some of the retained chunks if it has become too small for
// them. The next call of Retain protects them again if they fit.
func (t *Tier) releaseRetained() {
	limit := t.RetainLimit()
	t.policyMu.Lock()
	exceeded, extents := t.policy.HeldCost() > limit, t.retained.extents
	if exceeded {
		t.retained.limit, t.retained.refused = limit, true
	}
	t.policyMu.Unlock()
	if !exceeded {
		return
	}
	for h := range extents { // Retain replaces this map, and never changes it
		t.updateRetained(h)
	}
}

// RetainedBytes returns the disk space of the chunks that are protected from eviction.
func (t *Tier) RetainedBytes() int64 {
	t.policyMu.Lock()
	defer t.policyMu.Unlock()
	return t.policy.HeldCost()
}

// RetainLimit returns the disk space that retained chunks may use now.
func (t *Tier) RetainLimit() int64 { return int64(float64(t.Stats().Limit) * maxRetainedShare) }

// updateRetained moves the chunks of an object from the eviction policy to the retained chunks,
// or back.
func (t *Tier) updateRetained(h keyHash) {
	o, mu := t.lockObject(h)
	var chunks []chunkEntry
	if o != nil {
		chunks = slices.Clone(o.chunks.entries)
	}
	mu.Unlock()
	for batch := range slices.Chunk(chunks, retainBatch) {
		t.policyMu.Lock()
		for _, e := range batch {
			id, cost := chunkID{h, e.index}, diskCost(int(e.length))
			switch retained := t.policy.IsHeld(id); {
			case retained && (!t.isWanted(id) || t.policy.HeldCost() > t.retained.limit):
				t.policy.Insert(id, cost)
			case !retained && t.canRetain(id, cost):
				t.policy.Hold(id, cost)
			}
		}
		t.policyMu.Unlock()
	}
}

// trackChunk adds a written chunk to the retained chunks or to the eviction policy. The caller
// holds policyMu.
func (t *Tier) trackChunk(id chunkID, cost int64) {
	if t.policy.IsHeld(id) {
		t.policy.Insert(id, cost) // an older copy may have another cost
	}
	if t.canRetain(id, cost) {
		t.policy.Hold(id, cost)
		return
	}
	t.policy.Insert(id, cost)
}

// isWanted reports whether a chunk belongs to an extent to retain. The caller holds policyMu.
func (t *Tier) isWanted(id chunkID) bool {
	extents, extent := t.retained.extents[id.object], t.config.Geometry.ExtentOf(int(id.index))
	return extent < len(extents) && extents[extent]
}

// willRetain reports whether a chunk that is not yet written will be retained. The caller holds policyMu.
func (t *Tier) willRetain(id chunkID) bool {
	return t.isWanted(id) && t.policy.HeldCost() < t.retained.limit
}

// canRetain reports whether a chunk is wanted, is still in the index, and fits. A chunk that has
// just left the index would otherwise be retained forever. The caller holds policyMu.
func (t *Tier) canRetain(id chunkID, cost int64) bool {
	if !t.isWanted(id) {
		return false
	}
	if t.policy.HeldCost()+cost > t.retained.limit {
		t.retained.refused = true
		return false
	}
	o, mu := t.lockObject(id.object)
	defer mu.Unlock()
	return o != nil && o.chunks.find(id.index) != nil
}
