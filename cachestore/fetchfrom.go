package cachestore

import (
	"context"
	"errors"
	"fmt"

	"glimpse/cachestore/chunk"
)

// FetchFrom fetches one chunk from the given source instead of the level's own. It joins
// a running fetch, and writes a chunk that is only in memory to disk. If source fails,
// FetchFrom returns the error; readers that have joined start a fetch of their own. So these readers get
// no byte before the chunk is verified. If source is nil, the chunk comes from the level's own source.
// A second copy for which the disk has no room is an error, and costs no transfer.
func (l *Level) FetchFrom(ctx context.Context, o chunk.Object, index int, source chunk.Source) error {
	s := l.store
	if index < 0 || index >= s.geometry.ChunkCount(o.Size) {
		return fmt.Errorf("cachestore: chunk %d of %d bytes: %w", index, o.Size, chunk.ErrRange)
	}
	if !s.addUser() {
		return errClosed
	}
	defer s.removeUser()
	l = l.fetchingLevel(o, index)
	for range maxLookups {
		if l.keepResident(o, index) {
			s.touch(o, index, s.useOf(o.With(chunk.ForArchive), index)) // a further copy may be the owner's copy now
			return nil
		}
		//mutate:false bench/sim.TestSecondCopiesReplaceNoImagesInUse
		if s.refusesSecondCopy(o, index) {
			return errNotAdmitted
		}
		if _, err := s.expectedDigest(ctx, o, index); err != nil {
			return err
		}
		f, started, err := l.joinOrStartFetchFrom(ctx, o, index, source)
		if err != nil {
			return err
		}
		if f == nil {
			continue // the chunk has become resident
		}
		err = f.waitForEnd(ctx)
		if sourceErr := f.batch.sourceError(); started && errors.Is(err, errNotStarted) && sourceErr != nil {
			err = sourceErr
		}
		f.removeReader()
		if !errors.Is(err, errNotStarted) {
			return err
		}
	}
	return errEvicted(index)
}

// Restore fetches a chunk after VerifyCopies has removed a damaged copy, in the same way as for a
// client that reads this chunk only. It returns false for a chunk that another node owns, unless
// this node also keeps it because clients read it often.
func (l *Level) Restore(ctx context.Context, o chunk.Object, index int) (restored bool, err error) {
	at := l.fetchingLevel(o, index)
	//mutate:false TestOnlyKeptChunksAreRestored
	if at.keepOnDisk != nil && !at.keepOnDisk(o, l.store.geometry.ExtentOf(index)) {
		return false, nil
	}
	err = at.FetchFrom(ctx, o.With(chunk.ForLater), index, nil)
	return err == nil, err
}

// RecordUse makes the disk tier keep a cached chunk as a second copy. It counts no read. A chunk that
// is only in memory is written to disk, if the disk has room. RecordUse does no I/O.
func (s *Store) RecordUse(o chunk.Object, index int) {
	if !s.usesDisk(o) || !s.addUser() {
		return
	}
	defer s.removeUser()
	o.Purpose = chunk.ForPopular
	u := s.useOf(o, index)
	s.touch(o, index, u)
	if e := s.memory.pin(s.currentID(o, index)); e != nil {
		defer s.memory.unpin(e)
		if !s.refusesSecondCopy(o, index) { // else each pass of the replicator would count the chunk as not written
			s.disk.enqueueIfMissing(e, u)
		}
	}
}

// keepResident reports whether a chunk is resident. It writes a chunk that is only in
// memory to disk.
func (l *Level) keepResident(o chunk.Object, index int) bool {
	s := l.store
	id := s.currentID(o, index)
	e := s.memory.pin(id)
	if e == nil {
		return s.IsResident(o, index)
	}
	defer s.memory.unpin(e)
	if l.keepsOnDisk(o, index) {
		//mutate:delete TestFetchFromWritesMemoryChunkToDisk
		s.disk.enqueueIfMissing(e, l.useOf(o, index))
	}
	return true
}

// joinOrStartFetchFrom joins the fetch of a chunk, or starts one from source. It returns
// no fetch if the chunk has become resident.
func (l *Level) joinOrStartFetchFrom(ctx context.Context, o chunk.Object, index int, source chunk.Source) (f *chunkFetch, started bool, err error) {
	s := l.store
	defer l.lock()()
	id := s.resolveID(chunkID{o.Key, index})
	if f := l.joinFetchLocked(id); f != nil {
		return f, false, nil
	}
	if s.isResidentLocked(id) {
		return nil, false, nil
	}
	b := l.newBatch(ctx, o, index)
	b.source = source
	b.addChunk(id, nil, new(reservation)) // reserved when a reader joins
	fetches, err := l.startBatchLocked(b)
	if err != nil {
		return nil, false, err
	}
	return fetches[0], true, nil
}

func (b *fetchBatch) sourceError() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.sourceErr
}
