package cachestore

import (
	"hash/maphash"
	"sync/atomic"
)

const recentSlots = 1 << 14

// recentReads tells whether the memory would still have a chunk since its last read. Only then a copy in memory pays:
// the copy costs more CPU time than a read that passes the memory.
//
// The clock counts the reads of chunks that are not recent, as each one would evict another chunk. A slot has a part
// of the hash of a chunk, and the clock at its last read. A chunk that loses its slot counts as not recent.
type recentReads struct {
	slots [recentSlots]atomic.Uint64
	clock atomic.Uint32
}

func (s *Store) slotOfRead(id chunkID) (slot *atomic.Uint64, tag uint64) {
	hash := maphash.Comparable(s.memory.seed, id)
	return &s.recent.slots[hash%recentSlots], hash>>32 | 1
}

// isRecent reports whether fewer other chunks than the memory holds were read since the last read of a chunk.
func (s *Store) isRecent(id chunkID) bool {
	slot, tag := s.slotOfRead(id)
	last := slot.Load()
	//mutate:replace TestImagesThatDoNotFitPassMemory < uint32(s.pool.size()) => < 1<<31
	return last>>32 == tag && s.recent.clock.Load()-uint32(last) < uint32(s.pool.size())
}

// recordRead notes a read of a chunk, and reports whether the chunk was recent before.
func (s *Store) recordRead(id chunkID) (wasRecent bool) {
	wasRecent = s.isRecent(id)
	if !wasRecent {
		s.recent.clock.Add(1)
	}
	slot, tag := s.slotOfRead(id)
	slot.Store(tag<<32 | uint64(s.recent.clock.Load()))
	return wasRecent
}
