package cachestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"glimpse/cachestore/blake3"
	"glimpse/cachestore/chunk"
)

// maxRefetches is how often a chunk with a wrong digest is fetched again.
const maxRefetches = 2

// run fetches the chunks of the batch in order.
func (b *fetchBatch) run() {
	defer b.cancel()
	err := b.acquireFirstBuffer()
	in := &sourceReader{batch: b, pos: b.fetches[0].offset, end: b.endOffset(), began: time.Now()}
	defer in.close()
	var failure error
	if track := b.level.store.trackFetch; track != nil && b.byteSource() == sourceOrigin {
		var end func(error)
		in.meter, end = track(b.object)
		defer func() { end(failure) }()
	}
	for i, f := range b.fetches {
		if err == nil && i > 0 && !b.cancelUnlessWanted() {
			err = errNotStarted
		}
		if err != nil {
			b.finishWithError(f, err)
			continue
		}
		var res fetchResult
		if res, err = b.fetchChunk(in, f, i == len(b.fetches)-1); err != nil {
			failure = err
			b.finishWithError(f, b.errorForReaders(err))
			err = errNotStarted // the following chunks have had no attempt of their own
			continue
		}
		f.took = in.timeOfRequest()
		b.finish(in, f, res)
	}
}

// errorForReaders returns the error that readers of a failed fetch get. The error of a
// FetchFrom source stays with its caller: readers start a fetch from the level's source.
func (b *fetchBatch) errorForReaders(err error) error {
	//mutate:true TestFailedFetchFromDoesNotFailReaders
	if b.source == nil || b.level.store.ctx.Err() != nil {
		return err
	}
	b.mu.Lock()
	b.sourceErr = err
	b.mu.Unlock()
	return errNotStarted
}

// byteSource returns the source of the batch's bytes for the statistics.
func (b *fetchBatch) byteSource() byteSource {
	if b.source != nil {
		return sourcePeer
	}
	return b.level.byteSource()
}

func (b *fetchBatch) chunkSource() chunk.Source {
	if b.source != nil {
		return b.source
	}
	return b.level.next
}

func (b *fetchBatch) endOffset() int64 {
	last := b.fetches[len(b.fetches)-1]
	return last.offset + last.length
}

// bufferRequest returns the request for one chunk of the batch.
func (b *fetchBatch) bufferRequest(c class) bufferRequest {
	l := lane{b.level.class, b.object.OriginStore}
	return bufferRequest{class: c, count: 1, lane: l, object: b.object.Key, dirty: b.toDisk}
}

// acquireFirstBuffer waits for the buffer of the first chunk if it has none.
func (b *fetchBatch) acquireFirstBuffer() error {
	f := b.fetches[0]
	if f.entry != nil {
		return nil
	}
	buffers, err := b.level.store.pool.acquire(b.ctx, b.bufferRequest(b.level.class))
	if err != nil {
		return err
	}
	b.mu.Lock()
	f.entry = newEntry(f, buffers[0])
	b.mu.Unlock()
	return nil
}

func newEntry(f *chunkFetch, buf *buffer) *entry {
	return &entry{buffer: buf, length: int(f.length), id: f.id, info: f.batch.object, pins: 1, reservation: f.reservation}
}

// fetchResult describes a verified chunk.
type fetchResult struct {
	digest             chunk.Digest // zero for a chunk of zeros
	diffStart, diffEnd int64        // span in which the first attempt had wrong bytes; empty if none
}

// fetchChunk fetches and verifies one chunk. If last is set, the stream must end with it.
func (b *fetchBatch) fetchChunk(in *sourceReader, f *chunkFetch, last bool) (fetchResult, error) {
	s := b.level.store
	var err error
	if f.expected, err = s.expectedDigest(b.ctx, b.object, f.id.index); err != nil {
		return fetchResult{}, err
	}
	s.touch(b.object, f.id.index, b.level.useOf(b.object, f.id.index)) // the write may come before the reader
	_, isKnown := s.knownDigest(s.currentID(b.object, f.id.index))
	// Another node names its digest at the latest with the last piece.
	hasDigest := isKnown || f.expected.IsKnown() || b.byteSource() == sourcePeer
	received := func(n int64) { f.addReceived(n, hasDigest || len(in.senders) > 0) }
	switch err := in.readChunk(f, received); {
	//mutate:false TestReaderContinuesWhenSourceCorrectsChunk
	case errors.Is(err, chunk.ErrCorrected):
		in.skipChunk(f)
		return b.refetchChunk(f, in.claimedDigest, nil)
	case err != nil:
		return fetchResult{}, err
	}
	if last {
		if err := in.expectEOF(); err != nil {
			return fetchResult{}, err
		}
	}
	d := in.digestOfChunk(f.entry.data())
	//mutate:true TestEndOfCorruptChunkIsNeverSent
	if s.isExpectedDigest(f, d, in.claimedDigest) {
		return fetchResult{digest: d}, nil
	}
	b.reportWrongDigest(f, in)
	return b.refetchChunk(f, in.claimedDigest, in.senderIDs())
}

// chunkDigest returns the BLAKE3 digest of a chunk, or the zero digest for a chunk of zeros.
func chunkDigest(data []byte) chunk.Digest {
	if chunk.IsZero(data) {
		return chunk.Digest{}
	}
	return blake3.Sum256(data)
}

// digestStep is the unit in which fetchDigest hashes. It fits into the second level cache of a
// processor, and is a multiple of the blocks that blake3 hashes without a copy.
const digestStep = 64 << 10

// fetchDigest computes the digest of a chunk while its bytes arrive. The zero value is ready
// to use.
type fetchDigest struct {
	hasher blake3.Hasher
	zeros  int // bytes at the beginning that are zero, until the first other byte
	hashed int
}

func (d *fetchDigest) reset() {
	d.hasher.Reset()
	d.zeros, d.hashed = 0, 0
}

// add takes all bytes that have arrived so far.
func (d *fetchDigest) add(data []byte) {
	d.hash(data[:len(data)-len(data)%digestStep])
}

func (d *fetchDigest) hash(data []byte) {
	if len(data) <= max(d.hashed, d.zeros) {
		return
	}
	if d.hashed == 0 && chunk.IsZero(data[d.zeros:]) {
		d.zeros = len(data)
		return
	}
	_, _ = d.hasher.Write(data[d.hashed:]) // never fails
	d.hashed = len(data)
}

// sum returns the digest of the whole chunk, or the zero digest for a chunk of zeros.
func (d *fetchDigest) sum(data []byte) chunk.Digest {
	d.hash(data)
	if d.hashed == 0 {
		return chunk.Digest{}
	}
	return d.hasher.Sum256()
}

// refetchChunk fetches a chunk again after a wrong attempt, from other nodes than badNodes first. Readers wait until
// the new bytes are verified. claimed is the digest that came with the first attempt.
//
// If a reader has got bytes of the first attempt, the second one needs another buffer, and fails if none is free. The
// difference between both attempts then decides which responses can continue.
func (b *fetchBatch) refetchChunk(f *chunkFetch, claimed chunk.Digest, badNodes []string) (fetchResult, error) {
	s := b.level.store
	b.mu.Lock()
	wrong, received, wasSent := f.entry, f.received, f.wasSentEarly
	f.refetching = true
	b.mu.Unlock()
	fresh := wrong
	//mutate:true TestWrongChunkNeedsNoSecondBuffer
	if wasSent {
		buf := s.pool.tryAcquire(bufferRequest{class: b.level.class, count: 1})
		if buf == nil {
			return fetchResult{}, fmt.Errorf("chunk %d: %w", f.id.index, chunk.ErrCorrupt)
		}
		fresh = newEntry(f, buf)
		defer s.memory.unpin(wrong)
	}
	b.mu.Lock()
	f.entry, f.received = fresh, 0
	b.mu.Unlock()
	source := retrySource(b.chunkSource(), badNodes)
	for range maxRefetches {
		in := &sourceReader{batch: b, pos: f.offset, end: f.offset + f.length, source: source}
		err := in.readChunk(f, func(int64) {})
		if err == nil {
			err = in.expectEOF()
		}
		in.close()
		if errors.Is(err, chunk.ErrCorrected) {
			continue
		}
		if err != nil {
			return fetchResult{}, err
		}
		d := in.digestOfChunk(fresh.data())
		if s.isExpectedDigest(f, d, cmp.Or(in.claimedDigest, claimed)) {
			start, end := diffSpan(wrong.data()[:received], fresh.data()[:received])
			return fetchResult{digest: d, diffStart: start, diffEnd: end}, nil
		}
		b.reportWrongDigest(f, in)
		//mutate:replace TestLogNamesSenderOfWrongChunk in.senderIDs() => nil
		source = retrySource(source, in.senderIDs())
	}
	s.removeDisputed(f.id)
	return fetchResult{}, fmt.Errorf("chunk %d, fetched %d times: %w", f.id.index, maxRefetches+1, chunk.ErrCorrupt)
}

// reportWrongDigest counts and logs a chunk with a wrong digest.
func (b *fetchBatch) reportWrongDigest(f *chunkFetch, in *sourceReader) {
	s := b.level.store
	s.stats.addVerifyFailure(b.byteSource())
	if s.onWrongChunk != nil && b.byteSource() == sourceOrigin && len(in.senders) == 0 {
		s.onWrongChunk(b.object)
	}
	if s.logLimit.Allow() {
		var from any = in.senders
		if len(in.senders) == 0 {
			from = b.byteSource().String()
		}
		s.log.Warn("a fetched chunk has a wrong digest", "image", b.object.ImageID(), "key", f.id.key, "index", f.id.index, "level", b.level.name, "from", from)
	}
}

// diffSpan returns the smallest span that holds all differences between a and b.
func diffSpan(a, b []byte) (start, end int64) {
	n := int64(len(a))
	for start < n && a[start] == b[start] {
		start++
	}
	for end = n; end > start && a[end-1] == b[end-1]; {
		end--
	}
	return start, end
}

// finishWithError ends a fetch with an error. All current readers get the error; the next
// reader starts a new fetch.
func (b *fetchBatch) finishWithError(f *chunkFetch, err error) {
	if b.ctx.Err() != nil && errors.Is(err, context.Canceled) {
		err = context.Cause(b.ctx)
	}
	b.level.removeFetch(f)
	b.level.store.memory.reservations.release(f.reservation)
	b.level.store.memory.endHold(f.id)
	b.mu.Lock()
	e := f.entry
	f.entry, f.err = nil, err
	f.endLocked()
	b.mu.Unlock()
	if e != nil {
		b.level.store.memory.unpin(e)
	}
}

// finish adds a verified chunk to the cache, and then ends its fetch. In this order a
// reader finds either the fetch or the cached chunk.
func (b *fetchBatch) finish(in *sourceReader, f *chunkFetch, res fetchResult) {
	s := b.level.store
	e := f.entry
	s.namesMu.RLock()
	id := s.resolveID(f.id)
	b.mu.Lock()
	keep := !f.dropped
	b.mu.Unlock()
	zero := res.digest == chunk.Digest{}
	if keep {
		s.observed.add(id, res.digest, s.geometry.ChunkCount(b.object.Size))
	}
	dirty := b.toDisk && !zero && s.pool.addFetchedDirty()
	s.memory.updateEntry(e, func() { e.id, e.digest, e.dirty = id, res.digest, dirty })
	inserted := keep && !zero && s.memory.insert(e)
	if inserted {
		in.countRefetch(id, f.length)
	} else {
		s.memory.endHold(f.id)
	}
	var endChange func()
	if keep && zero && b.toDisk {
		//mutate:replace TestDroppedChunksStayDropped/zeros_written s.disk.changes.begin(id.key) => func() {}
		endChange = s.disk.changes.begin(id.key)
	}
	s.namesMu.RUnlock()
	b.level.removeFetch(f)
	b.mu.Lock()
	f.received, f.diffStart, f.diffEnd = f.length, res.diffStart, res.diffEnd
	if zero {
		f.entry = nil
	}
	f.endLocked()
	unused := f.takeEntryLocked()
	b.mu.Unlock()

	switch {
	case zero:
		s.memory.reservations.release(f.reservation)
		s.memory.unpin(e)
		if endChange != nil {
			s.disk.markZero(b.object, id)
			endChange()
		}
	case inserted && dirty:
		s.disk.enqueueDirty(e, b.level.useOf(b.object, id.index))
	// The extent may have become popular during the fetch.
	//mutate:replace cluster/routing.TestStormLeavesCopiesOnDisk b.level.keepsOnDisk(b.object, f.id.index) => false
	case inserted && (b.toDisk || b.level.keepsOnDisk(b.object, f.id.index)):
		s.disk.enqueue(e, b.level.useOf(b.object, id.index))
	case dirty:
		s.memory.markClean(e)
	}
	if unused != nil {
		s.memory.unpin(unused)
	}
	if s.onFetched != nil && (inserted || zero && keep) {
		s.onFetched(b.object, f.id.index)
	}
}
