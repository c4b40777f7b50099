package cachestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/meter"
)

const (
	maxPieceBytes    = 256 << 10 // size of a reader's private buffer
	diskBlockBytes   = 64 << 10  // unit of verification on disk
	maxHoldBackBytes = 64 << 10  // largest part of a chunk that is sent only after verification
)

// maxForeignRetries is how often a reader looks a chunk up again after fetches for other images have failed.
const maxForeignRetries = 3

var errReaderClosed = fmt.Errorf("cachestore: body: %w", io.ErrClosedPipe)

// reader sends a range of an object, chunk by chunk. It is the chunk.Body of a client. While
// it waits for a slow client it holds only its private buffer, or one of the few chunk
// buffers that may be sent directly.
type reader struct {
	store  *Store
	level  *Level
	object chunk.Object
	start  int64 // of the range
	pos    int64 // next byte to send
	end    int64
	began  time.Time
	ctx    context.Context
	cancel context.CancelCauseFunc

	current         currentChunk
	window          readAheadWindow
	pass            folderPass
	internal        bool // serves another level or node: not counted as sent to a client
	rule            sendRule
	reportedExtents int                  // Remote.OnRead was called for all extents below
	meter           *meter.Meter         // may be nil
	counted         *wholeReaders        // may be nil
	mayJoinFetch    func(index int) bool // set by OpenResident: the reader starts no fetch

	slow       bool   // the last write was slow: send the next one from the private buffer
	fast       bool   // the last write was fast: the next one may send a whole chunk
	borrows    bool   // the client may still receive lent pages
	direct     *entry // pinned, because the caller of nextData uses its bytes
	privateBuf *[maxPieceBytes]byte
	unread     []byte // verified bytes in privateBuf that follow pos

	mu       sync.Mutex
	busy     bool // inside Read, WriteTo or Next
	closed   bool
	released bool
}

// currentChunk is the state of the chunk at pos.
type currentChunk struct {
	index         int
	fetch         *chunkFetch // joined
	finishedFetch *chunkFetch // joined until the reader leaves the chunk, which keeps its reservation
	disk          diskChunk
	badDisk       diskChunk // corrupt, but partly sent: the replacement must have the same bytes
	sent          int64     // bytes, except those of a chunk of zeros
	fetched       bool      // the reader had to wait for a fetch
	hasEarlyBytes bool      // the reader has sent bytes before their verification
	retried       bool      // see shouldRetry
	foreignFails  int       // failed fetches for other images; see shouldRetry
}

func (l *Level) newReader(ctx context.Context, o chunk.Object, off, n int64) (*reader, error) {
	if n < 0 {
		n = o.Size - off
	}
	if off < 0 || n < 0 || off > o.Size || n > o.Size-off {
		return nil, fmt.Errorf("cachestore: %d bytes at offset %d of %d: %w", n, off, o.Size, chunk.ErrRange)
	}
	if !l.store.addUser() {
		return nil, errClosed
	}
	r := &reader{store: l.store, level: l, object: o, start: off, pos: off, end: off + n, current: currentChunk{index: -1}}
	r.ctx, r.cancel = context.WithCancelCause(ctx)
	if o.InOwnFolder {
		l.store.folderReaders.Add(1)
	}
	r.window.reader, r.meter, r.began = r, meter.Of(ctx), time.Now()
	return r, nil
}

// waitForFirstByte waits until the first byte is available.
func (r *reader) waitForFirstByte() error {
	if r.pos == r.end {
		return nil
	}
	if err := r.enterChunk(); err != nil {
		return err
	}
	for {
		at, err := r.locateChunk()
		if err != nil {
			return err
		}
		if r.planForGuests(at.fetch != nil); at.fetch == nil {
			r.unpinMemory(at)
			return nil
		}
		r.store.waitingOpens.Add(1)
		wait := r.beginWait()
		err = at.fetch.waitForFirstByte(r.ctx)
		wait.End()
		r.store.waitingOpens.Add(-1)
		if !r.shouldRetry(err) {
			return err
		}
		r.leaveFetch()
	}
}

// findFirstChunk returns an error if the first chunk is not available. It doesn't wait.
func (r *reader) findFirstChunk() error {
	if r.pos == r.end {
		return nil
	}
	if err := r.enterChunk(); err != nil {
		return err
	}
	at, err := r.locateChunk()
	if err == nil {
		r.unpinMemory(at)
	}
	return err
}

// unpinMemory unpins a chunk in memory until the client reads it. The reader looks it up
// again then.
func (r *reader) unpinMemory(at foundChunk) {
	if at.entry != nil {
		r.store.memory.unpin(at.entry)
	}
}

// Close ends a running call and releases everything. It may be called from any goroutine,
// and more than once.
func (r *reader) Close() error {
	r.cancel(errReaderClosed)
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.releaseIfUnused()
	return nil
}

// beginCall gives a call exclusive use of the reader until endCall.
func (r *reader) beginCall() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed || r.busy {
		return errReaderClosed
	}
	r.busy = true
	return nil
}

func (r *reader) endCall() {
	r.mu.Lock()
	r.busy = false
	r.mu.Unlock()
	r.releaseIfUnused()
}

// releaseIfUnused releases everything once the reader is closed and no call runs.
func (r *reader) releaseIfUnused() {
	r.mu.Lock()
	release := r.closed && !r.busy && !r.released
	r.released = r.released || release
	r.mu.Unlock()
	if !release {
		return
	}
	r.releaseDirect()
	r.returnPages()
	r.leaveChunk()
	r.window.release()
	if r.object.InOwnFolder {
		r.store.folderReaders.Add(-1)
	}
	r.closePass()
	r.counted.add(r.object.Key, -1)
	r.unread = nil
	if r.privateBuf != nil {
		r.store.copyBuffers.Put(r.privateBuf)
		r.privateBuf = nil
	}
	r.store.removeUser()
}

func (r *reader) leaveFetch() {
	if r.current.fetch != nil {
		r.current.fetch.removeReader()
		r.current.fetch = nil
	}
}

// finishFetch continues without a fetch that is done. The reader looks the chunk up again.
func (r *reader) finishFetch() {
	if r.current.finishedFetch != nil {
		r.current.finishedFetch.removeReader()
	}
	r.current.finishedFetch, r.current.fetch = r.current.fetch, nil
}

func (r *reader) leaveChunk() {
	r.endUse()
	r.leaveFetch()
	r.finishFetch()
	for _, c := range []diskChunk{r.current.disk, r.current.badDisk} {
		if c != nil {
			_ = c.Close() // opened for reading only
		}
	}
	r.current = currentChunk{index: -1}
}

// enterChunk makes the chunk at pos the current one.
func (r *reader) enterChunk() error {
	if r.store.ctx.Err() != nil {
		return errClosed
	}
	if r.ctx.Err() != nil {
		return context.Cause(r.ctx)
	}
	index := r.store.geometry.ChunkIndex(r.pos)
	if r.current.index == index {
		return nil
	}
	r.leaveChunk()
	r.current.index = index
	r.reportRead(index)
	r.beginUse()
	r.noteFollower(index)
	r.current.fetch = r.window.takeFetch(index)
	switch {
	case r.current.fetch == nil:
	case r.current.fetch.isDone():
		r.finishFetch()
	default:
		r.window.extend(index)
	}
	return nil
}

// reportRead calls Remote.OnRead at the first chunk of each extent that a client reads.
func (r *reader) reportRead(index int) {
	if extent := r.store.geometry.ExtentOf(index); !r.internal && extent >= r.reportedExtents {
		r.reportedExtents = extent + 1
		if r.level.onRead != nil {
			r.level.onRead(r.object, extent)
		}
	}
}

// wantedRange returns the part of the current chunk that this response needs.
func (r *reader) wantedRange() chunkRange {
	g := r.store.geometry
	base := g.ChunkOffset(r.current.index)
	return chunkRange{
		start:         max(r.start, base) - base,
		pos:           r.pos - base,
		end:           min(r.end, base+g.ChunkSize) - base,
		holdBack:      min(maxHoldBackBytes, g.ChunkSize/8),
		hasEarlyBytes: r.current.hasEarlyBytes,
	}
}

// view is the data that can be sent now. Exactly one of zero, entry and disk is set.
type view struct {
	zero   bool
	entry  *entry // pinned
	disk   diskChunk
	wanted chunkRange // the bytes from pos to end can be sent
}

// nextView waits until data can be sent.
func (r *reader) nextView() (view, error) {
	if err := r.enterChunk(); err != nil {
		return view{}, err
	}
	for {
		at, err := r.locateChunk()
		if err != nil {
			return view{}, err
		}
		v := view{zero: at.zero, entry: at.entry, disk: at.disk, wanted: r.wantedRange()}
		if at.fetch != nil {
			r.current.fetched = true
			wait := r.beginWait()
			got, err := at.fetch.waitForBytes(r.ctx, v.wanted, r.ruleForFetch())
			wait.End()
			v.entry, v.wanted.end = got.entry, got.end
			r.current.hasEarlyBytes = r.current.hasEarlyBytes || got.isEarly
			switch {
			case r.shouldRetry(err):
				r.leaveFetch()
				continue
			case err == nil && v.entry == nil:
				r.finishFetch()
				continue
			case err != nil:
				return view{}, err
			case r.rule != whileArriving && !r.current.hasEarlyBytes:
				//mutate:delete TestSourceWorksWhileClientReadsCheckedChunk
				r.window.extend(r.current.index) // the source works while the client reads this chunk
			}
		}
		if err := r.checkReplacement(v); err != nil {
			if v.entry != nil {
				r.store.memory.unpin(v.entry)
			}
			return view{}, err
		}
		return v, nil
	}
}

// isForeignFetch reports whether the current fetch reads the stored object of another image with equal data.
func (r *reader) isForeignFetch() bool {
	return r.current.fetch.batch.object.ImageID() != r.object.ImageID()
}

// ruleForFetch returns the rule for the current fetch. After a failure of a foreign fetch or of FetchFrom, the reader
// continues with another fetch. Nothing would then check the bytes that the client already has.
func (r *reader) ruleForFetch() sendRule {
	//mutate:false TestWrongBytesOfFailedFetchFromReachNoReader
	if r.current.fetch.batch.source != nil {
		return afterCheck
	}
	//mutate:replace TestImageIsReadDespiteFaultOfImageWithEqualData || r.isForeignFetch() =>
	if r.current.badDisk != nil || r.isForeignFetch() {
		return afterCheck
	}
	return r.rule
}

// shouldRetry reports whether the reader should look the chunk up again after the current fetch has returned err.
func (r *reader) shouldRetry(err error) bool {
	if err == nil {
		return false
	}
	if errors.Is(err, errNotStarted) {
		return true
	}
	// The stored object of the other image may be damaged or deleted, while this image's object is sound.
	if r.isForeignFetch() && r.ctx.Err() == nil && r.current.foreignFails < maxForeignRetries {
		r.current.foreignFails++
		return true
	}
	//mutate:false TestReaderWithUnverifiedBytesDoesNotChangeOwner
	if r.current.hasEarlyBytes { // the failed fetch has never verified them
		return false
	}
	// This node can't find the origin. Another node may have become the owner.
	//mutate:false cluster/routing.TestNextCandidateReadsUnresolvedOrigin
	if errors.Is(err, chunk.ErrUnresolved) && r.level.owns != nil && !r.current.retried {
		r.current.retried = true
		return true
	}
	return false
}

// locateChunk finds or fetches the current chunk, and extends the read-ahead.
func (r *reader) locateChunk() (foundChunk, error) {
	switch {
	case r.current.fetch != nil:
		return foundChunk{fetch: r.current.fetch}, nil
	case r.current.disk != nil:
		return foundChunk{disk: r.current.disk}, nil
	}
	if r.mayJoinFetch != nil {
		at, err := r.level.findOrJoin(r.ctx, r.object, r.current.index, r.mayJoinFetch)
		r.current.fetch, r.current.disk = at.fetch, at.disk
		return at, err
	}
	index := r.current.index
	at, following, err := r.level.findOrFetch(r.ctx, r.object, index, r.window.batchSize(index), r.internal)
	if err != nil {
		return foundChunk{}, err
	}
	r.current.fetch, r.current.disk = at.fetch, at.disk
	r.window.addFetches(following)
	r.window.extend(r.current.index)
	return at, nil
}

// beginWait begins a wait for the fetch of the current chunk.
func (r *reader) beginWait() meter.Wait {
	if r.meter != nil && r.current.fetch.batch.byteSource() == sourceOrigin {
		return r.meter.Begin(meter.Store)
	}
	return r.meter.Begin(meter.Peer)
}

// originalSourceOf is sourceOf, but data that was fetched ahead of this reader has the source of its fetch.
func (r *reader) originalSourceOf(v view) byteSource {
	if f := r.current.finishedFetch; f != nil {
		return f.batch.byteSource()
	}
	return r.sourceOf(v)
}

// sourceOf returns the source of the bytes of a view.
func (r *reader) sourceOf(v view) byteSource {
	switch {
	case r.current.fetched:
		return r.level.fetchingLevel(r.object, r.current.index).byteSource()
	case v.disk != nil:
		return sourceDisk
	}
	return sourceMemory
}
