package cachestore

import "glimpse/cachestore/chunk"

// CompleteExtents reports for each extent of an object whether IsResident is true for all its chunks. It does no I/O.
func (s *Store) CompleteExtents(o chunk.Object) []bool {
	onDisk := make([]bool, s.geometry.ChunkCount(o.Size))
	s.namesMu.RLock()
	key := s.aliases.resolve(o.Key)
	diskKeys := s.aliases.diskKeys(key)
	s.namesMu.RUnlock()
	if s.disk != nil {
		for _, k := range diskKeys {
			s.disk.tier.MarkPresent(k, onDisk)
		}
	}
	per := s.geometry.ChunksPerExtent
	complete := make([]bool, (len(onDisk)+per-1)/per)
	for e := range complete {
		complete[e] = true
		for i := e * per; i < min((e+1)*per, len(onDisk)) && complete[e]; i++ {
			complete[e] = onDisk[i] || s.memory.contains(chunkID{key, i}) || s.isZero(chunkID{key, i})
		}
	}
	return complete
}

// IsFetching reports whether the level is fetching a chunk of an extent from another node.
func (l *Level) IsFetching(o chunk.Object, extent int) bool {
	defer l.lock()()
	per := l.store.geometry.ChunksPerExtent
	for i := range per {
		if l.fetches[l.store.resolveID(chunkID{o.Key, extent*per + i})] != nil {
			return true
		}
	}
	return false
}

// Changes returns a number that grows when chunks enter or leave the cache, or get another key. While it stays the same, a caller
// need not read Objects and CompleteExtents again.
func (s *Store) Changes() int64 {
	n := s.memory.changes.Load() + s.observed.added.Load() + s.manifests.loaded.Load() // digests show the chunks of zeros
	if s.disk != nil {
		n += s.disk.tier.Changes()
	}
	return n
}
