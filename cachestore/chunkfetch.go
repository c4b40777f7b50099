package cachestore

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry/pause"
)

// chunkFetch is the fetch of one chunk. Readers send the bytes that have arrived while
// the rest is on its way. The chunk is verified when the fetch is done.
type chunkFetch struct {
	batch       *fetchBatch
	id          chunkID
	offset      int64         // of the chunk in the object
	length      int64         // of the chunk
	reservation *reservation  // held while the chunk has readers
	expected    chunk.Digest  // see Store.expectedDigest. Only the goroutine of the batch uses it
	took        time.Duration // see chunk.Ahead; valid when the fetch is done
	scouts      int           // calls of Level.ReadAhead that have joined; guarded by Level.mu

	// The fields below are guarded by batch.mu.

	entry              *entry // nil until the fetch has a buffer, and after the last reader has seen its end
	received           int64  // bytes of entry that readers may send
	refetching         bool   // the first attempt was wrong: readers wait until the second is verified
	done               bool
	err                error
	diffStart, diffEnd int64 // span in which the first attempt had wrong bytes; empty if none
	readers            int   // without readers the fetch may stop
	waiters            int   // readers inside waitForBytes
	dropped            bool  // Store.Drop was called: the chunk must not enter the cache
	changed            chan struct{}
}

// fetchBatch is a run of consecutive chunks that one stream of the source delivers.
// Only the first chunk may wait for a buffer, and only while the batch holds none:
// batches that wait while they hold buffers could block each other forever.
type fetchBatch struct {
	level   *Level
	object  chunk.Object
	toDisk  bool            // the disk keeps the chunks, too
	ctx     context.Context // derived from the store's: the first reader may leave
	cancel  context.CancelFunc
	fetches []*chunkFetch
	source  chunk.Source // set by FetchFrom; nil: the level's source

	parallel atomic.Int32 // the most requests that the level had in the store during this one

	mu        sync.Mutex
	canceled  bool  // no reader may join any more
	sourceErr error // the error of source
}

// chunkRange is the part of a chunk that a response needs. All offsets count from the
// start of the chunk.
type chunkRange struct {
	start, end int64
	pos        int64 // next byte to send
	holdBack   int64 // bytes before end that are sent only after verification
}

// waitForBytes waits until the byte at p.pos can be sent. It returns the pinned entry and
// the end of the bytes that can be sent now. A nil entry without an error means that the
// fetch has succeeded, and that the reader must look the chunk up again. If whole is
// set, waitForBytes waits for the end of the fetch.
func (f *chunkFetch) waitForBytes(ctx context.Context, p chunkRange, whole bool) (*entry, int64, error) {
	f.batch.mu.Lock()
	f.waiters++
	defer f.endWait()
	for !f.done {
		//mutate:replace TestEndOfCorruptChunkIsNeverSent max(p.start, p.end-p.holdBack) => p.end
		if e, to := f.entry, max(p.start, p.end-p.holdBack); e != nil && !f.refetching && !whole {
			if to = min(to, f.received); to > p.pos {
				f.batch.level.store.memory.pinEntry(e)
				return e, to, nil
			}
		}
		if err := f.waitForChangeLocked(ctx); err != nil {
			return nil, 0, err
		}
	}
	return f.resultLocked(p)
}

// waitForEnd waits until the fetch is done.
func (f *chunkFetch) waitForEnd(ctx context.Context) error {
	e, _, err := f.waitForBytes(ctx, chunkRange{end: f.length}, true)
	if e != nil {
		f.batch.level.store.memory.unpin(e)
	}
	return err
}

func (f *chunkFetch) resultLocked(p chunkRange) (*entry, int64, error) {
	switch {
	case f.err != nil:
		return nil, 0, f.err
	//mutate:false TestWrongChunkIsFetchedAgain
	case p.start < f.diffEnd && p.pos > f.diffStart && p.pos > p.start:
		return nil, 0, chunk.ErrCorrected // the client already has some of the wrong bytes
	case f.entry == nil:
		return nil, 0, nil
	}
	f.batch.level.store.memory.pinEntry(f.entry)
	return f.entry, p.end, nil
}

// endWait ends waitForBytes. The last waiter unpins the entry of a finished fetch, so
// that the chunk can't be evicted before its readers have pinned it.
func (f *chunkFetch) endWait() {
	f.waiters--
	e := f.takeEntryLocked()
	f.batch.mu.Unlock()
	if e != nil {
		f.batch.level.store.memory.unpin(e)
	}
}

// takeEntryLocked returns the entry of a finished fetch without waiters, for the caller
// to unpin.
func (f *chunkFetch) takeEntryLocked() (e *entry) {
	if f.done && f.waiters == 0 {
		e, f.entry = f.entry, nil
	}
	return e
}

// waitForFirstByte waits until the first byte has arrived or the fetch has ended.
func (f *chunkFetch) waitForFirstByte(ctx context.Context) error {
	f.batch.mu.Lock()
	defer f.batch.mu.Unlock()
	for !f.done && (f.received == 0 || f.refetching) {
		if err := f.waitForChangeLocked(ctx); err != nil {
			return err
		}
	}
	return f.err
}

// waitForChangeLocked releases the lock while it waits for notifyLocked.
func (f *chunkFetch) waitForChangeLocked(ctx context.Context) error {
	if f.changed == nil {
		f.changed = make(chan struct{})
	}
	changed := f.changed
	f.batch.mu.Unlock()
	defer f.batch.mu.Lock()
	return pause.Until(ctx, changed)
}

func (f *chunkFetch) notifyLocked() {
	if f.changed != nil {
		close(f.changed)
		f.changed = nil
	}
}

// addReceived lets readers send n more bytes.
func (f *chunkFetch) addReceived(n int64) {
	f.batch.mu.Lock()
	f.received += n
	f.notifyLocked()
	f.batch.mu.Unlock()
}

func (f *chunkFetch) isDone() bool {
	f.batch.mu.Lock()
	defer f.batch.mu.Unlock()
	return f.done
}

// join registers a reader. It returns false if the fetch is done or cancelled.
func (f *chunkFetch) join(reserves bool) bool {
	f.batch.mu.Lock()
	defer f.batch.mu.Unlock()
	if f.done || f.batch.canceled {
		return false
	}
	f.readers++
	if reserves {
		f.batch.level.store.memory.reservations.reserve(f.reservation)
	}
	return true
}

// removeReader ends join. A batch without readers is cancelled, unless half of its
// current chunk has arrived: that chunk is completed.
func (f *chunkFetch) removeReader() {
	b := f.batch
	b.mu.Lock()
	defer b.mu.Unlock()
	f.readers--
	if f.readers == 0 {
		b.level.store.memory.reservations.release(f.reservation)
	}
	var current *chunkFetch
	for _, other := range b.fetches {
		switch {
		case other.done:
		case other.readers > 0:
			return
		case current == nil:
			current = other
		}
	}
	if current == nil || 2*current.received >= current.length {
		return
	}
	b.canceled = true
	//mutate:delete TestFetchStopsWithoutReaders
	b.cancel()
}

// cancelUnlessWanted reports whether any chunk of the batch that is not done has a
// reader. If none has, no reader can join the batch any more.
func (b *fetchBatch) cancelUnlessWanted() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, f := range b.fetches {
		if !f.done && f.readers > 0 {
			return true
		}
	}
	b.canceled = true
	return false
}
