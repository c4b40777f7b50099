package cachestore

import (
	"hash/maphash"
	"sync/atomic"

	"glimpse/cachestore/chunk"
)

const (
	recentSlots = 1 << 14
	repeated    = 2 // in the tag of a slot: the chunk was recent at its last read
)

// recentReads tells whether the memory would still have a chunk since its last read. Only then a copy in memory pays:
// the copy costs more CPU time than a read that passes the memory.
//
// The clock counts the reads of chunks that are not recent, as each one would evict another chunk. A slot has a part
// of the hash of a chunk, the bit repeated, and the clock at its last read. A chunk that loses its slot counts as not
// recent.
type recentReads struct {
	slots [recentSlots]atomic.Uint64
	clock atomic.Uint32
}

func (s *Store) slotOfRead(id chunkID) (slot *atomic.Uint64, tag uint64) {
	hash := maphash.Comparable(s.memory.seed, id)
	return &s.recent.slots[hash%recentSlots], hash>>32&^repeated | 1
}

// isRecent reports whether fewer other chunks than the memory holds were read since the last read of a chunk.
func (s *Store) isRecent(id chunkID) bool {
	slot, tag := s.slotOfRead(id)
	last := slot.Load()
	//mutate:replace TestImagesThatDoNotFitPassMemory < uint32(s.pool.size()) => < 1<<31
	return last>>32&^repeated == tag && s.recent.clock.Load()-uint32(last) < uint32(s.pool.size())
}

// isRepeated reports whether a chunk is recent, and was so at its last read too.
func (s *Store) isRepeated(id chunkID) bool {
	slot, _ := s.slotOfRead(id)
	return s.isRecent(id) && slot.Load()>>32&repeated != 0
}

// recordRead notes a read of a chunk, and reports whether the chunk was recent before.
func (s *Store) recordRead(id chunkID) (wasRecent bool) {
	wasRecent = s.isRecent(id)
	slot, tag := s.slotOfRead(id)
	if wasRecent {
		tag |= repeated
	} else {
		s.recent.clock.Add(1)
	}
	slot.Store(tag<<32 | uint64(s.recent.clock.Load()))
	return wasRecent
}

// sharedMark stands for an object among the recent reads, while its readers follow each other closely.
func sharedMark(key chunk.Key) chunkID { return chunkID{key, -1} }

// wantsWhole reports whether the reader still needs all bytes of a chunk.
func (r *reader) wantsWhole(index int) bool {
	g := r.store.geometry
	off := g.ChunkOffset(index)
	return r.pos <= off && off < r.end && off+g.ChunkLen(index, r.object.Size) <= r.end
}

// noteFollower lets a reader that follows another one bring both to the memory, where they share one read. For a
// reader that sends pages from the kernel's cache, that pays only if it follows two others.
func (r *reader) noteFollower(index int) {
	if !r.wantsWhole(index) {
		return
	}
	s, id := r.store, r.store.currentID(r.object, index)
	r.current.needsNoCopy = r.sendsPages && !s.isRepeated(id)
	//mutate:false TestStormReadsEachDiskOnce
	if s.isRecent(id) && !r.current.needsNoCopy {
		s.recordRead(sharedMark(id.key))
	}
	if r.object.InOwnFolder { // beginCopy records the reads of the disk tier
		s.recordRead(id)
	}
}
