package cachestore

import (
	"context"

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

// findResident finds a chunk in memory, among the known zero chunks, or on disk. The disk may have a
// chunk that no process has compared with the manifest, so the result is an error while the manifest can't be loaded.
// rechecked says that the chunk goes to the fetch of another node, which compares it with its own manifest.
func (s *Store) findResident(ctx context.Context, o chunk.Object, index int, rechecked bool) (foundChunk, bool, error) {
	id := s.currentID(o, index)
	if e := s.memory.pin(id); e != nil {
		// The chunk may have got its key after its fetch.
		if want, known := s.manifests.digest(id); !known || e.verifiedDigest() == want {
			return foundChunk{entry: e}, true, nil
		}
		s.removeFromMemory(o, id)
		s.memory.unpin(e)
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
		if _, _, _, onDisk := s.disk.tier.Lookup(key, id.index); !onDisk {
			continue
		}
		want, err := s.digestForCopy(ctx, o, id)
		//mutate:false TestChunksAreNotServedWithoutTheirManifest
		if err != nil && !rechecked {
			return foundChunk{}, false, err
		}
		if at, ok = s.openFromDisk(ctx, o, id, key, want, err == nil); ok {
			break
		}
	}
	if ctx.Err() != nil {
		at.release(s)
		return foundChunk{}, false, context.Cause(ctx)
	}
	return at, ok, nil
}

// digestForCopy returns the digest that a cached copy must have, or chunk.UnknownDigest if its own digest counts.
func (s *Store) digestForCopy(ctx context.Context, o chunk.Object, id chunkID) (chunk.Digest, error) {
	if d, known := s.knownDigest(id); known {
		return d, nil
	}
	//mutate:replace TestWrongChunksOfEarlierProcessAreDropped s.expectedDigest(ctx, o, id.index) => chunk.UnknownDigest, nil
	return s.expectedDigest(ctx, o, id.index)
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
// the object. It removes the copy unless it has the digest want. It copies a chunk that was read recently to
// memory; see diskCopies. Without trusted, the copy leaves nothing in memory, where all counts as checked.
func (s *Store) openFromDisk(
	ctx context.Context, o chunk.Object, id chunkID, key chunk.Key, want chunk.Digest, trusted bool,
) (foundChunk, bool) {
	_, _, zero, ok := s.disk.tier.Lookup(key, id.index)
	if !ok {
		return foundChunk{}, false
	}
	if zero {
		if !s.verifyZeroMark(o, chunkID{key, id.index}, want) {
			return foundChunk{}, false
		}
		s.namesMu.RLock()
		defer s.namesMu.RUnlock()
		//mutate:true TestDroppedChunksStayDropped/zeros_from_disk
		if trusted && s.stillOnDisk(id, key, chunk.Digest{}) {
			s.observed.add(id, chunk.Digest{}, s.geometry.ChunkCount(o.Size))
		}
		return foundChunk{zero: true}, true
	}
	var endCopy func()
	if trusted {
		var e *entry
		if e, endCopy = s.beginCopy(ctx, id); e != nil {
			return foundChunk{entry: e}, true
		}
	}
	if endCopy != nil {
		defer endCopy()
	}
	c, err := s.openDiskChunk(ctx, o, chunkID{key, id.index})
	if err != nil {
		return foundChunk{}, false
	}
	if !s.matchesExpected(o, id, c, want) {
		s.removeCorrupt(o, chunkID{key, id.index}, c, chunk.ErrCorrupt)
		_ = c.Close()
		return foundChunk{}, false
	}
	s.disk.tier.RecordObject(withKey(o, key))
	if endCopy != nil {
		e, err := s.copyToMemory(o, id, key, c)
		if err != nil {
			s.removeCorrupt(o, chunkID{key, id.index}, c, err)
			_ = c.Close()
			return foundChunk{}, false
		}
		if e != nil {
			_ = c.Close()
			return foundChunk{entry: e}, true
		}
	}
	return foundChunk{disk: c}, true
}

// matchesExpected compares length and stored digest of a chunk on disk with the known ones.
func (s *Store) matchesExpected(o chunk.Object, id chunkID, c diskChunk, want chunk.Digest) bool {
	if int64(c.Len()) != s.geometry.ChunkLen(id.index, o.Size) {
		return false
	}
	return !want.IsKnown() || !c.Digest().IsKnown() || c.Digest() == want
}

// verifyZeroMark returns false if the disk marks a chunk as zeros that has the digest of other data. It then removes
// the whole object, because the marks are in a log.
func (s *Store) verifyZeroMark(o chunk.Object, id chunkID, want chunk.Digest) bool {
	//mutate:true TestWrongChunksOfEarlierProcessAreDropped
	if !want.IsKnown() || want == (chunk.Digest{}) {
		return true
	}
	s.disk.tier.RemoveObject(id.key)
	s.reportCorrupt(o, id, chunk.ErrCorrupt)
	return false
}
