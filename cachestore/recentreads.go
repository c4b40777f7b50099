package cachestore

import (
	"hash/maphash"
	"sync/atomic"

	"glimpse/cachestore/chunk"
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

// sharedMark stands for an object among the recent reads, while its readers follow each other closely.
func sharedMark(key chunk.Key) chunkID { return chunkID{key, -1} }

// wantsWhole reports whether the reader still needs all bytes of a chunk.
func (r *reader) wantsWhole(index int) bool {
	g := r.store.geometry
	off := g.ChunkOffset(index)
	return r.pos <= off && off < r.end && off+g.ChunkLen(index, r.object.Size) <= r.end
}

// noteFollower lets a reader that follows another one bring both to the memory, where they share one read.
func (r *reader) noteFollower(index int) {
	if !r.wantsWhole(index) {
		return
	}
	s, id := r.store, r.store.currentID(r.object, index)
	//mutate:false TestStormReadsEachDiskOnce
	if s.isRecent(id) {
		s.recordRead(sharedMark(id.key))
	}
	if r.object.InOwnFolder { // beginCopy records the reads of the disk tier
		s.recordRead(id)
	}
}
