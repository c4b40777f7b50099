package cachestore

import (
	"context"
	"sync"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/pause"
)

// copyPieceBytes is the size of one read from disk. Smaller reads need more CPU time. The data
// of larger ones has left the cache of the processor before its checksums are computed.
const copyPieceBytes = 256 << 10

// diskCopies are the chunks that are being copied from disk to memory. Concurrent readers of a
// chunk share one copy: only the first reader reads and verifies the data, and all of them send
// the verified buffer.
type diskCopies struct {
	mu      sync.Mutex
	running map[chunkID]chan struct{} // closed at the end of the copy
}

// begin returns nil if the caller should copy the chunk and then call end. Else it returns a
// channel that is closed when the running copy has ended.
func (d *diskCopies) begin(id chunkID) (running <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if c := d.running[id]; c != nil {
		return c
	}
	d.running[id] = make(chan struct{})
	return nil
}

func (d *diskCopies) end(id chunkID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	close(d.running[id])
	delete(d.running, id)
}

// beginCopy decides whether the caller copies a chunk from disk to memory. If so, it returns
// end, which the caller must call. If another reader copies the chunk already, beginCopy waits
// for the copy and returns its pinned entry. If it returns neither, the caller reads from disk.
// With verifyOnce the kernel sends the chunk from its page cache, so a copy has no benefit.
func (s *Store) beginCopy(ctx context.Context, id chunkID) (e *entry, end func()) {
	wasRecent, isFollowed := s.recordRead(id), chunk.IsBulk(ctx) && s.isRecent(sharedMark(id.key))
	if s.verifyOnce || !wasRecent && !isFollowed {
		return nil, nil
	}
	running := s.diskCopies.begin(id)
	if running != nil && pause.Until(ctx, running) != nil {
		return nil, nil
	}
	e = s.memory.pin(id) // also without a running copy: one may have ended since the caller looked
	if running != nil {
		return e, nil
	}
	end = func() { s.diskCopies.end(id) }
	if e != nil {
		end()
		return e, nil
	}
	return nil, end
}

// copyToMemory copies a chunk from disk, where it has the given key, to memory, if a buffer is free.
// It returns nil if it has not copied the chunk, and an error if the chunk is unreadable or corrupt.
func (s *Store) copyToMemory(o chunk.Object, id chunkID, key chunk.Key, c diskChunk) (*entry, error) {
	buf := s.pool.tryAcquire(bufferRequest{class: classReadAhead, count: 1})
	if buf == nil {
		return nil, nil
	}
	e := &entry{buffer: buf, length: c.Len(), id: id, info: o, digest: c.Digest(), pins: 1}
	err := readWholeChunk(c, e.data())
	if err != nil || !s.insertCopy(e, key) {
		s.memory.unpin(e)
		return nil, err
	}
	return e, nil
}

// insertCopy adds a copy to the memory unless the chunk was removed from disk meanwhile.
func (s *Store) insertCopy(e *entry, key chunk.Key) bool {
	s.namesMu.RLock()
	defer s.namesMu.RUnlock()
	//mutate:replace TestDroppedChunksStayDropped/copied_to_memory s.stillOnDisk(e.id, key, e.digest) && =>
	return s.stillOnDisk(e.id, key, e.digest) && s.memory.insert(e)
}

// readWholeChunk reads and verifies all blocks of a chunk.
func readWholeChunk(c diskChunk, to []byte) error {
	for off := 0; off < len(to); {
		b, err := c.ReadBlocks(to[off:min(off+copyPieceBytes, len(to))], off)
		if err != nil {
			return err
		}
		off += copy(to[off:], b)
	}
	return nil
}
