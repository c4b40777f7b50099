package disk

import (
	"glimpse/cachestore/chunk"
)

// anyGeneration stands for all generations of a chunk. The first generation is 1.
const anyGeneration = 0

// RemoveChunk removes a chunk. A reader that has it open can continue.
func (t *Tier) RemoveChunk(key chunk.Key, index int) {
	t.removeGeneration(hashKey(key), uint32(index), anyGeneration)
}

// RemoveCorrupt removes a chunk with wrong data, and counts it. It doesn't remove a zero mark;
// RemoveObject does. The result is false if the chunk was already gone.
func (t *Tier) RemoveCorrupt(key chunk.Key, index int) bool {
	return t.removeCorrupt(hashKey(key), uint32(index), anyGeneration)
}

func (t *Tier) removeCorrupt(h keyHash, index, generation uint32) bool {
	removed := t.removeGeneration(h, index, generation)
	if removed {
		t.counters.corrupt.Add(1)
	}
	return removed
}

// removeGeneration removes a chunk if it has the given generation. So it doesn't remove a
// newer file that another call has written meanwhile.
func (t *Tier) removeGeneration(h keyHash, index, generation uint32) bool {
	o := t.holdObject(h, false)
	if o == nil {
		return false
	}
	defer t.releaseObject(o)
	info, ok := t.takeChunk(o, index, generation)
	if ok {
		t.deleteFile(o, info)
	}
	return ok
}

// takeChunk removes a chunk from the index and the eviction policy, but not its file.
func (t *Tier) takeChunk(o *object, index, generation uint32) (info chunkInfo, ok bool) {
	o.shard.mu.Lock()
	if e := o.chunks.find(index); e != nil && (generation == anyGeneration || e.generation == generation) {
		info, ok = o.chunks.take(index), true
	}
	o.shard.mu.Unlock()
	if ok {
		t.policyMu.Lock()
		info.history = t.policy.Remove(chunkID{o.hash, index})
		t.policyMu.Unlock()
	}
	return info, ok
}

// RemoveObject removes all chunks and zero marks of an object. Readers that have a chunk open
// can continue.
func (t *Tier) RemoveObject(key chunk.Key) {
	h := hashKey(key)
	if !t.loaded.Load() {
		t.leftovers.add(h)
	}
	o := t.holdObject(h, false)
	if o == nil {
		return
	}
	defer t.releaseObject(o)
	t.removeZeros(o)
	chunks, _ := o.chunkIndexes()
	for _, i := range chunks {
		t.removeGeneration(h, i, anyGeneration)
	}
}

func (t *Tier) removeZeros(o *object) {
	o.shard.mu.Lock()
	o.zeros = nil
	o.shard.mu.Unlock()
	t.counters.changes.Add(1)
	t.removeFile(o, zeroLogFile) // most objects have none
}
