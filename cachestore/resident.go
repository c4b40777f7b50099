package cachestore

import (
	"context"
	"errors"

	"glimpse/cachestore/chunk"
)

// currentID returns the id of a chunk under the current key of its object.
func (s *Store) currentID(o chunk.Object, index int) chunkID {
	s.namesMu.RLock()
	defer s.namesMu.RUnlock()
	return s.resolveID(chunkID{o.Key, index})
}

// resolveID is currentID for callers that hold namesMu.
func (s *Store) resolveID(id chunkID) chunkID {
	id.key = s.aliases.resolve(id.key)
	return id
}

// IsResident reports whether a chunk is cached. It does no I/O.
func (s *Store) IsResident(o chunk.Object, index int) bool {
	s.namesMu.RLock()
	defer s.namesMu.RUnlock()
	return s.isResidentLocked(s.resolveID(chunkID{o.Key, index}))
}

// isResidentLocked is IsResident for callers that hold namesMu.
func (s *Store) isResidentLocked(id chunkID) bool {
	if s.memory.contains(id) || s.isZero(id) {
		return true
	}
	if s.disk == nil {
		return false
	}
	for _, key := range s.aliases.diskKeys(id.key) {
		if _, _, _, ok := s.disk.tier.Lookup(key, id.index); ok {
			return true
		}
	}
	return false
}

// diskKeys lists the keys under which the disk may have an object's chunks.
func (s *Store) diskKeys(key chunk.Key) []chunk.Key {
	s.namesMu.RLock()
	defer s.namesMu.RUnlock()
	return s.aliases.diskKeys(key)
}

// findResident finds a chunk in memory, among the known zero chunks, or on disk.
func (s *Store) findResident(ctx context.Context, o chunk.Object, index int) (foundChunk, bool, error) {
	id := s.currentID(o, index)
	if e := s.memory.pin(id); e != nil {
		return foundChunk{entry: e}, true, nil
	}
	if s.isZero(id) {
		return foundChunk{zero: true}, true, nil
	}
	if s.disk == nil {
		return foundChunk{}, false, nil
	}
	var at foundChunk
	var ok bool
	for _, key := range s.diskKeys(id.key) {
		if at, ok = s.openFromDisk(ctx, o, id, key); ok {
			break
		}
	}
	if ctx.Err() != nil {
		at.release(s)
		return foundChunk{}, false, context.Cause(ctx)
	}
	return at, ok, nil
}

// release unpins, closes or leaves the chunk.
func (at foundChunk) release(s *Store) {
	switch {
	case at.entry != nil:
		s.memory.unpin(at.entry)
	case at.disk != nil:
		_ = at.disk.Close() // opened for reading only
	case at.fetch != nil:
		at.fetch.removeReader()
	}
}

// openFromDisk opens the copy that the disk has under key, the current or the former key of
// the object. It copies a chunk that is read often to memory; see diskCopies.
func (s *Store) openFromDisk(ctx context.Context, o chunk.Object, id chunkID, key chunk.Key) (foundChunk, bool) {
	_, _, zero, ok := s.disk.tier.Lookup(key, id.index)
	if !ok {
		return foundChunk{}, false
	}
	if zero {
		s.namesMu.RLock()
		defer s.namesMu.RUnlock()
		//mutate:true TestDroppedChunksStayDropped/zeros_from_disk
		if s.stillOnDisk(id, key, chunk.Digest{}) {
			s.observed.add(id, chunk.Digest{}, s.geometry.ChunkCount(o.Size))
		}
		return foundChunk{zero: true}, true
	}
	e, endCopy := s.beginCopy(ctx, id)
	if e != nil {
		return foundChunk{entry: e}, true
	}
	if endCopy != nil {
		defer endCopy()
	}
	c, err := s.disk.tier.OpenChunk(ctx, key, id.index)
	if err != nil {
		// The disk tier has already removed a corrupt chunk, so this is the only report of it.
		//mutate:replace TestCorruptDiskChunkIsCountedAfterReaderLeft || => &&
		if ctx.Err() == nil || errors.Is(err, chunk.ErrCorrupt) {
			s.removeCorrupt(o, chunkID{key, id.index}, err)
		}
		return foundChunk{}, false
	}
	if !s.matchesExpected(o, id, c) {
		_ = c.Close()
		s.removeCorrupt(o, chunkID{key, id.index}, chunk.ErrCorrupt)
		return foundChunk{}, false
	}
	s.disk.tier.Touch(key, id.index)
	s.disk.tier.RecordObject(withKey(o, key))
	if endCopy != nil {
		e, err := s.copyToMemory(o, id, key, c)
		if e != nil || err != nil {
			_ = c.Close()
		}
		if err != nil {
			s.removeCorrupt(o, chunkID{key, id.index}, err)
			return foundChunk{}, false
		}
		if e != nil {
			return foundChunk{entry: e}, true
		}
	}
	return foundChunk{disk: c}, true
}

// matchesExpected compares length and stored digest of a chunk on disk with the known ones.
func (s *Store) matchesExpected(o chunk.Object, id chunkID, c diskChunk) bool {
	if int64(c.Len()) != s.geometry.ChunkLen(id.index, o.Size) {
		return false
	}
	want, known := s.knownDigest(id)
	return !known || !c.Digest().IsKnown() || c.Digest() == want
}

// removeCorrupt removes an unusable chunk from the disk, and reports it.
func (s *Store) removeCorrupt(o chunk.Object, id chunkID, err error) {
	if isNotOnDisk(err) {
		return // evicted meanwhile
	}
	s.disk.tier.RemoveCorrupt(id.key, id.index)
	s.stats.addVerifyFailure(sourceDisk)
	s.log.Error("removed a corrupt chunk from the cache disk", "image", o.ImageID(), "key", id.key, "index", id.index, "error", err)
}
