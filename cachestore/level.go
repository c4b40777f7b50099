package cachestore

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"glimpse/cachestore/chunk"
)

// Level is a cache level inside a node: client, zone or home. All levels of a store share
// its cached chunks; each level has its own fetches. A Level is a chunk.Source, so it also
// serves requests of other nodes.
type Level struct {
	store      *Store
	name       string
	class      class
	next       chunk.Source
	inner      *Level                                // the next level, if it belongs to the same store
	owns       func(o chunk.Object, extent int) bool // extents that inner fetches; nil: all
	keepOnDisk func(o chunk.Object, extent int) bool // extents from next that the disk keeps; nil: all
	onRead     func(o chunk.Object, extent int)      // see Remote; may be nil
	whole      *wholeReaders                         // nil: see Remote.Storms

	mu      sync.Mutex
	fetches map[chunkID]*chunkFetch
}

var _ chunk.Source = (*Level)(nil)

var (
	// errNotStarted ends fetches that never started. The reader looks the chunk up again.
	errNotStarted = errors.New("cachestore: the fetch was not started")
	// errClosed ends all waits and fetches when the store closes.
	errClosed = fmt.Errorf("cachestore: closed: %w", chunk.ErrUnavailable)
)

// fetchingLevel returns the level that fetches a chunk from outside this store. Requests
// of all levels in front of it join its fetches.
func (l *Level) fetchingLevel(o chunk.Object, index int) *Level {
	extent := l.store.geometry.ExtentOf(index)
	for l.inner != nil && (l.owns == nil || l.owns(o, extent)) {
		l = l.inner
	}
	return l
}

// byteSource returns the source of the level's bytes for the statistics.
func (l *Level) byteSource() byteSource {
	if l.class == classHome {
		return sourceOrigin
	}
	return sourcePeer
}

// keepsOnDisk reports whether a chunk that this level fetches is also written to disk.
func (l *Level) keepsOnDisk(o chunk.Object, index int) bool {
	return l.store.usesDisk(o) && (l.keepOnDisk == nil || l.whole.areSeveral(o.Key) || l.keepOnDisk(o, l.store.geometry.ExtentOf(index)))
}

// Open returns a range of an object for a client. n is -1 for all bytes from off. Open
// waits for the first byte, so that errors of the source become errors of the request.
// ctx bounds the whole life of the body. The caller closes the body.
//
// The body returns a chunk only after its check, if there is one. With chunk.WithEarlyBytes, and for a purpose other
// than chunk.ForClient, it returns the data while it arrives.
func (l *Level) Open(ctx context.Context, o chunk.Object, off, n int64) (chunk.Body, error) {
	if o.Size < 0 {
		stream, err := l.OpenRange(ctx, o, off, n)
		if err != nil {
			return nil, err
		}
		return &streamBody{stream: stream, sent: l.store.stats.sentFrom(l.fetchingLevel(o, 0).byteSource())}, nil
	}
	if n < 0 || n >= min(o.Size, l.store.geometry.ChunkSize) {
		ctx = chunk.WithBulk(ctx, true)
	}
	r, err := l.newReader(ctx, o, off, n)
	if err != nil {
		return nil, err
	}
	r.pass.isAllowed = o.InOwnFolder && o.Purpose == chunk.ForClient && l.store.ownFolder != nil
	if o.Purpose != chunk.ForClient || chunk.TakesEarlyBytes(ctx) {
		r.rule = whileArriving
	}
	if r.end-r.start == o.Size {
		r.counted = l.whole
		r.counted.add(o.Key, 1)
	}
	if err := r.waitForFirstByte(); err != nil {
		_ = r.Close()
		return nil, err
	}
	return r, nil
}

// OpenRange implements chunk.Source for other levels and nodes. An object of unknown size
// is not cached: its bytes pass through.
func (l *Level) OpenRange(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
	if o.Size < 0 {
		return l.fetchingLevel(o, 0).next.OpenRange(ctx, o, off, n)
	}
	r, err := l.newReader(ctx, o, off, n)
	if err != nil {
		return nil, err
	}
	r.internal, r.rule = true, whileArriving
	return &pieceStream{reader: r}, nil
}

// OpenResident is OpenRange for chunks that are cached or being fetched. It starts no
// fetch: the stream ends with chunk.ErrNotResident at the first other chunk. If that is
// the first chunk of the range, OpenResident itself returns the error. mayJoinFetch is
// called for each chunk that is not cached, and decides whether a running fetch counts.
func (l *Level) OpenResident(ctx context.Context, o chunk.Object, off, n int64, mayJoinFetch func(index int) bool) (chunk.Stream, error) {
	if o.Size < 0 {
		return nil, chunk.ErrNotResident
	}
	r, err := l.newReader(ctx, o, off, n)
	if err != nil {
		return nil, err
	}
	r.internal, r.rule, r.mayJoinFetch = true, whileArriving, mayJoinFetch
	if err := r.findFirstChunk(); err != nil {
		_ = r.Close()
		return nil, err
	}
	return &pieceStream{reader: r}, nil
}

// foundChunk says where a reader finds a chunk. Exactly one field is set.
type foundChunk struct {
	zero  bool        // the chunk has only zeros
	entry *entry      // in memory, pinned
	disk  diskChunk   // on disk, open
	fetch *chunkFetch // being fetched, joined
}

// maxLookups bounds the lookups of a chunk that is evicted between lookup and use.
const maxLookups = 16

// errEvicted is the error after maxLookups.
func errEvicted(index int) error {
	return fmt.Errorf("chunk %d was evicted %d times before it could be read: %w", index, maxLookups, chunk.ErrUnavailable)
}

// findOrFetch finds a chunk, or starts to fetch it. A new fetch includes up to maxChunks-1
// following chunks if buffers are free for them. Those fetches are joined and returned,
// too. findResident explains rechecked.
func (l *Level) findOrFetch(ctx context.Context, o chunk.Object, index, maxChunks int, rechecked bool) (foundChunk, []*chunkFetch, error) {
	l = l.fetchingLevel(o, index)
	manifestLoaded := false
	for try := range maxLookups {
		if at, ok, err := l.store.findResident(ctx, o, index, rechecked); ok || err != nil {
			return at, nil, err
		}
		if !manifestLoaded {
			manifestLoaded = true
			if _, err := l.store.expectedDigest(ctx, o, index); err != nil {
				return foundChunk{}, nil, err
			}
			continue // the manifest may mark the chunk as zeros
		}
		fetches, err := l.joinOrStartFetch(ctx, o, index, maxChunks, try > maxLookups/2)
		if err != nil {
			return foundChunk{}, nil, err
		}
		if len(fetches) > 0 {
			return foundChunk{fetch: fetches[0]}, fetches[1:], nil
		}
	}
	return foundChunk{}, nil, errEvicted(index)
}

// findOrJoin is findOrFetch for another node, without starting a fetch.
func (l *Level) findOrJoin(ctx context.Context, o chunk.Object, index int, mayJoinFetch func(int) bool) (foundChunk, error) {
	l = l.fetchingLevel(o, index)
	for range maxLookups {
		if at, ok, err := l.store.findResident(ctx, o, index, true); ok || err != nil {
			return at, err
		}
		if mayJoinFetch(index) {
			if f := l.joinFetch(o, index); f != nil {
				return foundChunk{fetch: f}, nil
			}
		}
		if !l.store.IsResident(o, index) {
			break
		}
	}
	return foundChunk{}, fmt.Errorf("chunk %d: %w", index, chunk.ErrNotResident)
}

// lock locks the object names for reading, and then the table of fetches.
func (l *Level) lock() (unlock func()) {
	l.store.namesMu.RLock()
	l.mu.Lock()
	return func() { l.mu.Unlock(); l.store.namesMu.RUnlock() }
}

// joinFetch joins the running fetch of a chunk. It returns nil if there is none.
func (l *Level) joinFetch(o chunk.Object, index int) *chunkFetch {
	defer l.lock()()
	return l.joinFetchLocked(l.store.resolveID(chunkID{o.Key, index}))
}

func (l *Level) joinFetchLocked(id chunkID) *chunkFetch {
	if f := l.fetches[id]; f != nil && f.join(true) {
		return f
	}
	return nil
}

// joinOrStartFetch joins the fetch of a chunk, or starts one. It returns no fetch if the
// chunk has become resident. retryDisk ignores the index: the disk lists the chunk, but
// reading it has failed several times.
func (l *Level) joinOrStartFetch(ctx context.Context, o chunk.Object, index, maxChunks int, retryDisk bool) ([]*chunkFetch, error) {
	s := l.store
	defer l.lock()()
	id := s.resolveID(chunkID{o.Key, index})
	//mutate:delete TestConcurrentReadersShareOneFetch
	if f := l.joinFetchLocked(id); f != nil {
		return []*chunkFetch{f}, nil
	}
	if !retryDisk && s.isResidentLocked(id) {
		return nil, nil
	}
	b := l.newBatch(ctx, o, index)
	buf := s.pool.tryAcquire(b.bufferRequest(classReadAhead))
	r := new(reservation)
	s.memory.reservations.reserve(r)
	b.addChunk(id, buf, r)
	if buf != nil { // else the batch waits for its first buffer, and must hold no other
		l.extendBatchLocked(b, index+1, maxChunks-1)
	}
	return l.startBatchLocked(b)
}

// prefetch joins the fetch of a chunk, or starts to fetch up to maxChunks chunks from index
// on. It fetches only missing chunks for which buffers are free.
func (l *Level) prefetch(ctx context.Context, o chunk.Object, index, maxChunks int) []*chunkFetch {
	l = l.fetchingLevel(o, index)
	defer l.lock()()
	if f := l.joinFetchLocked(l.store.resolveID(chunkID{o.Key, index})); f != nil {
		return []*chunkFetch{f}
	}
	b := l.newBatch(ctx, o, index)
	l.extendBatchLocked(b, index, maxChunks)
	if len(b.fetches) == 0 {
		b.cancel()
		return nil
	}
	fetches, err := l.startBatchLocked(b)
	if err != nil {
		return nil
	}
	return fetches
}

// newBatch returns a batch without chunks. ctx is the context of its first reader.
func (l *Level) newBatch(ctx context.Context, o chunk.Object, index int) *fetchBatch {
	b := &fetchBatch{level: l, object: o, toDisk: l.keepsOnDisk(o, index)}
	b.ctx, b.cancel = l.store.newFetchContext(ctx)
	return b
}

// newFetchContext returns a context that has values of a reader's context, but outlives it.
func (s *Store) newFetchContext(reader context.Context) (context.Context, context.CancelFunc) {
	fetch := chunk.WithBulk(s.ctx, chunk.IsBulk(reader))
	if s.fetchContext != nil {
		fetch = s.fetchContext(fetch, reader)
	}
	return context.WithCancel(fetch)
}

// addChunk adds a chunk to the end of a batch. The caller is its first reader. buf may be
// nil for the first chunk.
func (b *fetchBatch) addChunk(id chunkID, buf *buffer, r *reservation) {
	g := b.level.store.geometry
	f := &chunkFetch{batch: b, id: id, offset: g.ChunkOffset(id.index), length: g.ChunkLen(id.index, b.object.Size), reservation: r, readers: 1}
	if buf != nil {
		f.entry = newEntry(f, buf)
	}
	b.fetches = append(b.fetches, f)
}

// extendBatchLocked adds up to n missing chunks while buffers and reservations are free.
// It stops at the end of the extent, because the next extent may have another owner.
func (l *Level) extendBatchLocked(b *fetchBatch, index, n int) {
	s := l.store
	first := index
	if len(b.fetches) > 0 {
		first = b.fetches[0].id.index
	}
	for i := index; i < min(index+n, s.extentEnd(b.object, first)); i++ {
		id := s.resolveID(chunkID{b.object.Key, i})
		if l.fetches[id] != nil || s.isResidentLocked(id) {
			return
		}
		r := new(reservation)
		if !s.memory.reservations.tryReserve(r) {
			return
		}
		buf := s.pool.tryAcquire(b.bufferRequest(classReadAhead))
		if buf == nil {
			s.memory.reservations.release(r)
			return
		}
		b.addChunk(id, buf, r)
	}
}

// startBatchLocked makes the fetches of a batch visible, and starts them.
func (l *Level) startBatchLocked(b *fetchBatch) ([]*chunkFetch, error) {
	if !l.store.startTask(func(context.Context) { b.run() }) {
		b.cancel()
		for _, f := range b.fetches {
			if f.entry != nil {
				l.store.memory.unpin(f.entry)
			}
		}
		return nil, errClosed
	}
	for _, f := range b.fetches {
		l.fetches[f.id] = f
	}
	//mutate:false TestOwnerReportsRequestsOfAllReaders
	if l.class == classHome {
		l.noteParallelLocked(b.object.OriginStore)
	}
	return append([]*chunkFetch(nil), b.fetches...), nil
}

// removeFetch removes a fetch that has ended. Its object may have been renamed meanwhile.
func (l *Level) removeFetch(f *chunkFetch) {
	defer l.lock()()
	for _, id := range []chunkID{f.id, l.store.resolveID(f.id)} {
		if l.fetches[id] == f {
			delete(l.fetches, id)
		}
	}
}

// renameFetches lets readers that use the new key of an object join its running fetches.
func (l *Level) renameFetches(from, to chunk.Key) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, f := range l.fetches {
		if renamed := (chunkID{to, id.index}); id.key == from && l.fetches[renamed] == nil {
			delete(l.fetches, id)
			l.fetches[renamed] = f
		}
	}
}

// dropFetches keeps the chunks of an object's running fetches out of the cache. New readers start
// fetches of their own. The caller holds namesMu.
func (l *Level) dropFetches(key chunk.Key) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, f := range l.fetches {
		if l.store.resolveID(f.id).key == key {
			//mutate:delete TestDroppedChunksStayDropped/fetched
			delete(l.fetches, id)
			f.batch.mu.Lock()
			f.dropped = true
			f.batch.mu.Unlock()
		}
	}
}
