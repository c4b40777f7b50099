package disk

import (
	"maps"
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
	extents map[keyHash][]bool // extents to retain, by object; the map is replaced, and never changed
	limit   int64              // for their disk space
	refused bool               // a chunk to retain did not fit since the last call of Retain
	loaded  bool               // the index has got the chunks of the directory since the last call of fitRetained
}

// Retain protects extents from eviction while their chunks fit into half of the tier. It
// replaces the extents of the last call, also those from before a restart. Chunks that are written later are protected
// too, and a full disk always admits them. Retain does no I/O. Only one goroutine at a time may call it.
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
	var ended, changed []keyHash
	for h := range former {
		if _, ok := next[h]; !ok {
			ended = append(ended, h)
		}
	}
	for h, list := range next {
		if recheck || !slices.Equal(former[h], list) {
			changed = append(changed, h)
		}
	}
	t.updateRetained(ended)
	t.updateRetained(changed)
}

// fitRetained protects the retained chunks after a start. It lets the tier evict some of them if it has become too
// small. The next call of Retain protects these chunks again if they fit.
func (t *Tier) fitRetained() {
	limit := t.RetainLimit()
	t.policyMu.Lock()
	isDue, extents := t.retained.loaded || t.policy.HeldCost() > limit, t.retained.extents
	if isDue {
		t.retained.limit, t.retained.refused, t.retained.loaded = limit, true, false
	}
	t.policyMu.Unlock()
	if isDue {
		t.updateRetained(slices.Collect(maps.Keys(extents)))
	}
}

// withExtent adds an extent to a list for Retain.
func withExtent(list []bool, extent int) []bool {
	list = append(list, make([]bool, max(0, extent+1-len(list)))...)
	list[extent] = true
	return list
}

// RetainedBytes returns the disk space of the chunks that are protected from eviction.
func (t *Tier) RetainedBytes() int64 {
	t.policyMu.Lock()
	defer t.policyMu.Unlock()
	return t.policy.HeldCost()
}

// RetainLimit returns the disk space that retained chunks may use now.
func (t *Tier) RetainLimit() int64 { return int64(float64(t.Stats().Limit) * maxRetainedShare) }

// updateRetained moves the chunks of objects from the eviction policy to the retained chunks, or back. If not all
// chunks fit, those that this node owns are retained first and released last.
func (t *Tier) updateRetained(objects []keyHash) {
	t.policyMu.Lock()
	isAbove := t.policy.HeldCost() > t.retained.limit
	t.policyMu.Unlock()
	//mutate:replace TestOwnedChunksAreRetainedBeforeSecondCopies isAbove, !isAbove => !isAbove, isAbove
	for _, copies := range []bool{isAbove, !isAbove} {
		for _, h := range objects {
			t.updateRetainedObject(h, copies)
		}
	}
}

// updateRetainedObject looks either at the copies of other nodes' chunks, or at the other chunks.
func (t *Tier) updateRetainedObject(h keyHash, copies bool) {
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
			history, _, _ := t.policy.Lookup(id)
			switch retained := t.policy.IsHeld(id); {
			case (history.Role == chunk.FurtherCopy) != copies:
			case retained && (!t.isWanted(id) || t.policy.HeldCost() > t.retained.limit):
				t.policy.Insert(id, cost)
				t.counters.touches.Add(1) // see saveUsesIfDue
			case !retained && t.canRetain(id, cost):
				t.policy.Hold(id, cost)
				t.counters.touches.Add(1)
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
