package cachestore

import (
	"context"
	"errors"

	"glimpse/cachestore/chunk"
)

// VerifyResident reads the copies of a chunk in memory and on disk, and removes the
// corrupt ones. Another node has reported that this node sent a wrong chunk; the report
// alone removes nothing.
func (l *Level) VerifyResident(ctx context.Context, o chunk.Object, index int) {
	_, _ = l.store.VerifyCopies(ctx, o, index) // without the manifest, the other node asks elsewhere
}

// VerifyCopies reads the copies of a chunk in memory and on disk, and removes the corrupt ones.
// It returns their number. Its reads don't count as reads of clients. The error says that
// the manifest can't be loaded now: the copies were only compared with their own digests.
func (s *Store) VerifyCopies(ctx context.Context, o chunk.Object, index int) (removed int, err error) {
	if index < 0 || index >= s.geometry.ChunkCount(o.Size) || !s.addUser() {
		return 0, nil
	}
	defer s.removeUser()
	id := s.currentID(o, index)
	want, err := s.expectedDigest(ctx, o, index)
	if errors.Is(err, chunk.ErrCorrupt) { // the manifest is gone, as after the purge of the image; no client gets the chunk
		err = nil
	}
	if d, known := s.knownDigest(id); known && !want.IsKnown() {
		want = d
	}
	if !s.verifyInMemory(o, id, want) {
		removed++
	}
	if s.disk == nil {
		return removed, err
	}
	for _, key := range s.diskKeys(id.key) {
		if !s.verifyOnDisk(ctx, o, id, key, want) {
			removed++
		}
	}
	return removed, err
}

// matchesDigest compares the digest of a cached copy with the known digest of the
// chunk, or else with the digest that was stored with the copy.
func matchesDigest(d, want, stored chunk.Digest) bool {
	if want.IsKnown() {
		return d == want
	}
	return !stored.IsKnown() || d == stored
}

// verifyInMemory returns false if it has removed a corrupt copy.
func (s *Store) verifyInMemory(o chunk.Object, id chunkID, want chunk.Digest) bool {
	e := s.memory.pin(id)
	if e == nil {
		return true
	}
	defer s.memory.unpin(e)
	//mutate:false TestVerifyResidentRemovesOnlyCorruptCopies
	if matchesDigest(chunkDigest(e.data()), want, e.digest) {
		return true
	}
	s.removeFromMemory(o, id)
	return false
}

// verifyOnDisk verifies the copy that the disk has under key, the current or the former
// key of the object. It returns false if it has removed a corrupt copy.
func (s *Store) verifyOnDisk(ctx context.Context, o chunk.Object, id chunkID, key chunk.Key, want chunk.Digest) bool {
	if _, _, zero, ok := s.disk.tier.Lookup(key, id.index); !ok || zero {
		return !ok || s.verifyZeroMark(o, chunkID{key, id.index}, want)
	}
	c, err := s.openDiskChunk(ctx, o, chunkID{key, id.index})
	if err != nil {
		return !errors.Is(err, chunk.ErrCorrupt)
	}
	defer c.Close()
	err = s.verifyDiskChunk(o, id, c, want)
	if err == nil || ctx.Err() != nil || isNotOnDisk(err) {
		return true
	}
	s.removeCorrupt(o, chunkID{key, id.index}, c, err)
	return false
}

// verifyDiskChunk reads the whole chunk, even if it was verified before.
func (s *Store) verifyDiskChunk(o chunk.Object, id chunkID, c diskChunk, want chunk.Digest) error {
	if !s.matchesExpected(o, id, c, want) {
		return chunk.ErrCorrupt
	}
	d, err := c.ComputeDigest()
	if err != nil {
		return err
	}
	if !matchesDigest(d, want, c.Digest()) {
		return chunk.ErrCorrupt
	}
	return nil
}
