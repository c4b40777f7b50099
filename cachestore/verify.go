package cachestore

import (
	"context"

	"glimpse/cachestore/chunk"
)

// VerifyResident reads the copies of a chunk in memory and on disk, and removes the
// corrupt ones. Another node has reported that this node sent a wrong chunk; the report
// alone removes nothing.
func (l *Level) VerifyResident(ctx context.Context, o chunk.Object, index int) {
	l.store.VerifyCopies(ctx, o, index)
}

// VerifyCopies reads the copies of a chunk in memory and on disk, and removes the corrupt ones.
// It returns their number. Its reads don't count as reads of clients.
func (s *Store) VerifyCopies(ctx context.Context, o chunk.Object, index int) (removed int) {
	if index < 0 || index >= s.geometry.ChunkCount(o.Size) || !s.addUser() {
		return 0
	}
	defer s.removeUser()
	id := s.currentID(o, index)
	if !s.verifyInMemory(o, id) {
		removed++
	}
	if s.disk == nil {
		return removed
	}
	for _, key := range s.diskKeys(id.key) {
		if !s.verifyOnDisk(ctx, o, id, key) {
			removed++
		}
	}
	return removed
}

// matchesKnownDigest compares the digest of a cached copy with the known digest of the
// chunk, or else with the digest that was stored with the copy.
func (s *Store) matchesKnownDigest(id chunkID, d, stored chunk.Digest) bool {
	if want, known := s.knownDigest(id); known {
		return d == want
	}
	return !stored.IsKnown() || d == stored
}

// verifyInMemory returns false if it has removed a corrupt copy.
func (s *Store) verifyInMemory(o chunk.Object, id chunkID) bool {
	e := s.memory.pin(id)
	if e == nil {
		return true
	}
	defer s.memory.unpin(e)
	//mutate:false TestVerifyResidentRemovesOnlyCorruptCopies
	if s.matchesKnownDigest(id, chunkDigest(e.data()), e.digest) {
		return true
	}
	s.memory.remove(id)
	s.stats.addVerifyFailure(sourceMemory)
	s.log.Error("removed a corrupt chunk from memory", "image", o.ImageID(), "key", id.key, "index", id.index)
	return false
}

// verifyOnDisk verifies the copy that the disk has under key, the current or the former
// key of the object. It returns false if it has removed a corrupt copy.
func (s *Store) verifyOnDisk(ctx context.Context, o chunk.Object, id chunkID, key chunk.Key) bool {
	if _, _, zero, ok := s.disk.tier.Lookup(key, id.index); !ok || zero {
		return true
	}
	c, err := s.disk.tier.OpenChunk(ctx, key, id.index)
	if err == nil {
		err = s.verifyDiskChunk(o, id, c)
		_ = c.Close() // opened for reading only
	}
	if err == nil || ctx.Err() != nil || isNotOnDisk(err) {
		return true
	}
	s.removeCorrupt(o, chunkID{key, id.index}, err)
	return false
}

// verifyDiskChunk reads the whole chunk, even if it was verified before.
func (s *Store) verifyDiskChunk(o chunk.Object, id chunkID, c diskChunk) error {
	if !s.matchesExpected(o, id, c) {
		return chunk.ErrCorrupt
	}
	d, err := c.ComputeDigest()
	if err != nil {
		return err
	}
	if !s.matchesKnownDigest(id, d, c.Digest()) {
		return chunk.ErrCorrupt
	}
	return nil
}
