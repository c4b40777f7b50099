package cachestore

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"

	"glimpse/cachestore/chunk"
)

// Rename gives the chunks of an object a new key, after its content hash has become known.
// Running responses that use the old key continue with the same chunks.
func (s *Store) Rename(from chunk.Key, to chunk.Object) {
	if from == to.Key {
		return
	}
	s.renameObject(from, to, true)
}

// renameObject renames the chunks in memory at once, and those on disk in the background. With
// alias, readers that use the old key find the chunks under the new one.
func (s *Store) renameObject(from chunk.Key, o chunk.Object, alias bool) {
	to := o.Key
	s.namesMu.Lock()
	if alias {
		s.aliases.current.Add(from, to)
	}
	s.aliases.current.Remove(to)
	s.forEachLevel(func(l *Level) { l.renameFetches(from, to) })
	s.observed.renameObject(from, to)
	s.sent.rename(from, to)
	for _, k := range s.memory.chunksOf(from) {
		s.memory.renameChunk(k, chunkID{to, k.index}, o)
	}
	if s.disk == nil {
		s.namesMu.Unlock()
		s.renameForms(from, to)
		return
	}
	s.aliases.moving[to] = from
	//mutate:replace TestDroppedChunksStayDropped/renamed s.disk.changes.begin(to) => func() {}
	endChange := s.disk.changes.begin(to)
	s.namesMu.Unlock()
	move := func(context.Context) {
		defer endChange()
		s.disk.renameObject(from, o)
		s.renameForms(from, to)
		s.namesMu.Lock()
		if s.aliases.moving[to] == from {
			delete(s.aliases.moving, to)
		}
		s.namesMu.Unlock()
	}
	if !s.startTask(move) {
		move(s.ctx)
	}
}

// Retain protects extents of objects from eviction from disk; see disk.Tier.Retain. Only one
// goroutine at a time may call it. It has no effect without a disk tier.
func (s *Store) Retain(extents map[chunk.Key][]bool) {
	if s.disk == nil {
		return
	}
	names := make(map[chunk.Key][]bool, len(extents))
	s.namesMu.RLock()
	for key, list := range extents {
		for _, name := range s.aliases.diskKeys(s.aliases.resolve(key)) {
			names[name] = list
		}
	}
	s.namesMu.RUnlock()
	s.disk.tier.Retain(names)
}

// RetainLimit returns the bytes that Retain can protect now. It is 0 without a disk tier.
func (s *Store) RetainLimit() int64 {
	if s.disk == nil {
		return 0
	}
	return s.disk.tier.RetainLimit()
}

// Peek calls fn with the verified bytes of a chunk if it is cached. It starts no fetch. It
// reads a chunk on disk into a buffer, and may wait for that buffer. fn must not keep the
// bytes.
func (s *Store) Peek(ctx context.Context, o chunk.Object, index int, fn func([]byte) error) (resident bool, err error) {
	n := s.geometry.ChunkLen(index, o.Size)
	if index < 0 || n == 0 {
		return false, fmt.Errorf("cachestore: chunk %d of %d bytes: %w", index, o.Size, chunk.ErrRange)
	}
	if !s.addUser() {
		return false, errClosed
	}
	defer s.removeUser()
	at, ok, err := s.findResident(ctx, o, index, false)
	if !ok || err != nil {
		return false, err
	}
	defer at.release(s)
	switch {
	case at.zero:
		return true, fn(s.arena.zeros[:n])
	case at.entry != nil:
		return true, fn(at.entry.data())
	}
	buffers, err := s.pool.acquire(ctx, bufferRequest{class: classClient, count: 1})
	if err != nil {
		return true, err
	}
	defer s.pool.release(buffers[0])
	data := buffers[0].data[:n]
	if err := readWholeChunk(at.disk, data); err != nil {
		s.removeCorrupt(o, s.currentID(o, index), at.disk, err)
		return false, nil
	}
	return true, fn(data)
}

// Digests iterates over the digests of an object with count chunks, from its manifest, from
// earlier fetches or from the disk tier. Unknown digests are marked as unknown.
func (s *Store) Digests(key chunk.Key, count int) iter.Seq2[int, chunk.Segment] {
	key = s.currentID(chunk.Object{Key: key}, 0).key
	return func(yield func(int, chunk.Segment) bool) {
		for seg := 0; seg*chunk.SegmentChunks < count; seg++ {
			digests := s.knownDigests(segmentID{key, seg}, count)
			s.addDiskDigests(key, seg, digests)
			if !yield(seg, digests) {
				return
			}
		}
	}
}

// addDiskDigests adds the digests that only the disk tier knows.
func (s *Store) addDiskDigests(key chunk.Key, seg int, digests chunk.Segment) {
	if s.disk == nil {
		return
	}
	for i := range digests.ChunkCount() {
		if _, _, known := digests.Digest(i); known {
			continue
		}
		switch d, _, zero, ok := s.disk.tier.Lookup(key, seg*chunk.SegmentChunks+i); {
		case zero:
			digests.SetZero(i)
		case ok:
			digests.SetDigest(i, d)
		}
	}
}

// Objects lists the objects that have cached chunks, without running uploads. It does no
// I/O. It can't list objects of which only zero marks exist in memory, nor objects on disk
// that an older version wrote and that were not read since.
func (s *Store) Objects() []chunk.Object {
	found := map[chunk.Key]chunk.Object{}
	s.memory.forEach(func(_ chunkID, e *entry) {
		if o := e.object(); !o.Key.IsUpload() && o.Size >= 0 {
			found[o.Key] = o
		}
	})
	if s.disk != nil {
		for _, o := range s.disk.tier.Objects() {
			if _, ok := found[o.Key]; !ok {
				found[o.Key] = o
			}
		}
	}
	return slices.Collect(maps.Values(found))
}

// withKey returns an object as the cache lists it.
func withKey(o chunk.Object, key chunk.Key) chunk.Object {
	o.Key, o.Purpose = key, chunk.ForClient
	return o
}
