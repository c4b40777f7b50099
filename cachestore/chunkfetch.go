package cachestore

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/pause"
)

// chunkFetch is the fetch of one chunk. The chunk is verified when the fetch is done. A sendRule says whether a reader
// may send the bytes that have arrived before.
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
	hasDigest          bool   // a digest will show whether these bytes are right
	wasSentEarly       bool   // a reader has got bytes before the verification
	refetching         bool   // the first attempt was wrong: readers wait until the second is verified
	done               bool
	err                error
	diffStart, diffEnd int64 // span in which the first attempt had wrong bytes; empty if none
	readers            int   // without readers the fetch may stop
	waiters            int   // readers inside waitForBytes
	dropped            bool  // Store.Drop was called: the chunk must not enter the cache
	changed, ended     signal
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
	start, end    int64
	pos           int64 // next byte to send
	holdBack      int64 // bytes before end that are sent only after verification
	hasEarlyBytes bool  // some bytes before pos were sent before their verification
}

// sendRule says when a reader may send the bytes of a running fetch.
type sendRule uint8

const (
	// afterCheckIfPossible is for clients. A client keeps the bytes of a cut response, and asks only for the rest.
	// Without a digest, waiting would prove nothing.
	afterCheckIfPossible sendRule = iota
	// whileArriving is for receivers that check the data themselves, or discard it after an error.
	whileArriving
	// afterCheck also waits for a chunk without a digest.
	afterCheck
)

func (f *chunkFetch) mustEndFirstLocked(rule sendRule) bool {
	//mutate:replace TestClientGetsChunkOnlyAfterItsCheck && f.hasDigest => && false
	return f.refetching || rule == afterCheck || rule == afterCheckIfPossible && f.hasDigest
}

// sendable is the result of waitForBytes.
type sendable struct {
	entry   *entry // pinned; nil: the fetch has succeeded, and the reader must look the chunk up again
	end     int64  // of the bytes that can be sent now
	isEarly bool   // the bytes are not verified yet
}

// waitForBytes waits until the byte at p.pos can be sent.
func (f *chunkFetch) waitForBytes(ctx context.Context, p chunkRange, rule sendRule) (sendable, error) {
	f.batch.mu.Lock()
	f.waiters++
	defer f.endWait()
	for !f.done {
		next := &f.changed
		//mutate:replace TestEndOfCorruptChunkIsNeverSent max(p.start, p.end-p.holdBack) => p.end
		to := min(f.received, max(p.start, p.end-p.holdBack))
		if f.mustEndFirstLocked(rule) {
			next = &f.ended // so the clients of a storm don't wake up for each piece
		} else if to > p.pos {
			f.wasSentEarly = true
			f.batch.level.store.memory.pinEntry(f.entry)
			return sendable{f.entry, to, true}, nil
		}
		if err := f.waitLocked(ctx, next); err != nil {
			return sendable{}, err
		}
	}
	return f.resultLocked(p)
}

// waitForEnd waits until the fetch is done.
func (f *chunkFetch) waitForEnd(ctx context.Context) error {
	got, err := f.waitForBytes(ctx, chunkRange{end: f.length}, afterCheck)
	if got.entry != nil {
		f.batch.level.store.memory.unpin(got.entry)
	}
	return err
}

func (f *chunkFetch) resultLocked(p chunkRange) (sendable, error) {
	switch {
	case f.err != nil:
		return sendable{}, f.err
	//mutate:false TestWrongChunkIsFetchedAgain
	case p.hasEarlyBytes && p.start < f.diffEnd && p.pos > f.diffStart:
		return sendable{}, chunk.ErrCorrected // the client already has some of the wrong bytes
	case f.entry == nil:
		return sendable{}, nil
	}
	f.batch.level.store.memory.pinEntry(f.entry)
	return sendable{entry: f.entry, end: p.end}, nil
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
		if err := f.waitLocked(ctx, &f.changed); err != nil {
			return err
		}
	}
	return f.err
}

// signal wakes the readers that wait for it. It is nil while none does.
type signal chan struct{}

func (s *signal) notify() {
	if *s != nil {
		close(*s)
		*s = nil
	}
}

// waitLocked releases the lock while it waits for a signal.
func (f *chunkFetch) waitLocked(ctx context.Context, s *signal) error {
	if *s == nil {
		*s = make(signal)
	}
	notified := *s
	f.batch.mu.Unlock()
	defer f.batch.mu.Lock()
	return pause.Until(ctx, notified)
}

// endLocked marks the fetch as done, and wakes all its readers.
func (f *chunkFetch) endLocked() {
	f.done = true
	f.changed.notify()
	f.ended.notify()
}

// addReceived lets readers send n more bytes.
func (f *chunkFetch) addReceived(n int64, hasDigest bool) {
	f.batch.mu.Lock()
	f.received += n
	f.hasDigest = f.hasDigest || hasDigest
	f.changed.notify()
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
