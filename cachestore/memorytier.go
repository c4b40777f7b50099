package cachestore

import (
	"hash/maphash"
	"sync"
	"sync/atomic"

	"glimpse/cachestore/chunk"
	"glimpse/cachestore/evict"
)

// chunkID names a chunk of an object.
type chunkID struct {
	key   chunk.Key
	index int
}

// entry is a buffer with the bytes of one chunk. The buffer returns to the pool when the
// entry is neither indexed nor pinned nor dirty.
type entry struct {
	buffer      *buffer
	length      int          // of the chunk
	reservation *reservation // nil if the chunk was not fetched
	isUnread    atomic.Bool  // the chunk was read ahead, and waits for its first reader
	write       evict.Use    // the reason for the write to disk; belongs to the goroutine that has the dirty entry

	mu          sync.Mutex
	id          chunkID      // changes when the object is renamed
	info        chunk.Object // the object at the time of the fetch; its Key may be outdated
	digest      chunk.Digest
	pins        int
	directSends int  // pins of clients that are sent to directly from the buffer
	dirty       bool // waits for the disk, and counts against the dirty limit
	indexed     bool // readers can find it
	dropped     bool // must not be written to disk
	freed       bool // the buffer has returned to the pool
}

func (e *entry) data() []byte { return e.buffer.data[:e.length] }

func (e *entry) isEvictableLocked() bool { return e.indexed && e.pins == 0 && !e.dirty }

// currentID returns the current id of the chunk, and whether the chunk is still needed.
func (e *entry) currentID() (id chunkID, needed bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.id, !e.dropped
}

// verifiedDigest returns the digest of the chunk, or the zero digest while it is being fetched.
func (e *entry) verifiedDigest() chunk.Digest {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.digest
}

// object returns the object that the chunk belongs to.
func (e *entry) object() chunk.Object {
	e.mu.Lock()
	defer e.mu.Unlock()
	return withKey(e.info, e.id.key)
}

const shardCount = 64

type shard struct {
	mu      sync.RWMutex
	entries map[chunkID]*entry
}

// memoryTier is the index of the chunks in memory, with the policy that chooses the chunk
// to evict.
type memoryTier struct {
	seed            maphash.Seed
	shards          [shardCount]shard
	evictableChunks atomic.Int64
	residentBytes   atomic.Int64
	evictedBytes    atomic.Int64
	changes         atomic.Int64 // of the index
	pool            *bufferPool
	directSends     atomic.Int32 // entries that are sent directly from their buffer
	maxDirectSends  atomic.Int32
	reservations    reservations

	policyMu sync.Mutex
	policy   *evict.S3FIFO[chunkID]
	holds    []hold // the oldest first
}

// NewChunkShare is the share of the memory for chunks that were read once, if there is a disk tier.
// A full disk may refuse a chunk until its second read.
// The other half keeps popular chunks, which saves reads from disk.
const NewChunkShare = 0.5

// minNewChunks is the number of chunks that were read once for which even a small memory without a disk tier has space, up
// to NewChunkShare. Clients that download a new image at the same time are often some chunks apart. The slower ones would
// otherwise read these chunks from the image store again.
const minNewChunks = 16

// newMemoryTier returns an empty memory tier, and the pool of its buffers. smallShare is the share of
// the memory for chunks that were read once.
func newMemoryTier(buffers []*buffer, smallShare float64) (*memoryTier, *bufferPool) {
	m := &memoryTier{seed: maphash.MakeSeed(), policy: evict.NewS3FIFO[chunkID](smallShare)}
	for i := range m.shards {
		m.shards[i].entries = map[chunkID]*entry{}
	}
	m.pool = newBufferPool(buffers, m)
	m.setLimits(len(buffers))
	return m, m.pool
}

// directSendLimit returns the number of entries that are sent directly from their buffer at once.
func directSendLimit(buffers int) int { return max(1, buffers/4) }

// setLimits adapts the limits for readers to the number of buffers.
func (m *memoryTier) setLimits(buffers int) {
	m.maxDirectSends.Store(int32(directSendLimit(buffers)))
	m.reservations.setLimit(max(1, buffers/4))
}

func (m *memoryTier) shardFor(id chunkID) *shard { return &m.shards[m.shardIndex(id)] }

func (m *memoryTier) shardIndex(id chunkID) int {
	return int(maphash.Comparable(m.seed, id) % shardCount)
}

// pin finds a chunk and pins it. It returns nil if the chunk is not in memory. A pinned
// chunk is not evicted.
func (m *memoryTier) pin(id chunkID) *entry {
	s := m.shardFor(id)
	s.mu.RLock()
	defer s.mu.RUnlock()
	e := s.entries[id]
	if e != nil {
		m.pinEntry(e)
	}
	return e
}

// pinEntry pins an entry. The caller guarantees that the entry isn't freed meanwhile.
func (m *memoryTier) pinEntry(e *entry) {
	m.updateEntry(e, func() { e.pins++ })
}

func (m *memoryTier) unpin(e *entry) {
	m.updateAndRelease(e, func() { e.pins-- })
}

func (m *memoryTier) contains(id chunkID) bool {
	s := m.shardFor(id)
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.entries[id] != nil
}

// markClean records that an entry no longer waits for the disk.
func (m *memoryTier) markClean(e *entry) {
	m.updateAndRelease(e, func() { e.dirty = false })
	m.pool.removeDirty()
}

// recordUse tells the eviction policy that a chunk was read.
func (m *memoryTier) recordUse(id chunkID) {
	m.policyMu.Lock()
	defer m.policyMu.Unlock()
	m.policy.Touch(id)
}

// updateEntry changes an entry with fn, and keeps count of the evictable chunks. It returns
// true if the buffer is no longer in use; the caller then releases it.
func (m *memoryTier) updateEntry(e *entry, fn func()) (unused bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	before := e.isEvictableLocked()
	fn()
	switch after := e.isEvictableLocked(); {
	case after && !before:
		m.evictableChunks.Add(1)
	case before && !after:
		m.evictableChunks.Add(-1)
	}
	if !e.indexed && e.pins == 0 && !e.dirty && !e.freed {
		e.freed = true
		return true
	}
	return false
}

// updateAndRelease is updateEntry for changes that may free the buffer or make the chunk
// evictable. Either may admit a waiting request.
func (m *memoryTier) updateAndRelease(e *entry, fn func()) {
	if m.updateEntry(e, fn) {
		m.pool.release(e.buffer)
		return
	}
	m.pool.wakeWaiters()
}

// insert adds an entry to the index. It returns false if the chunk is already there.
func (m *memoryTier) insert(e *entry) bool {
	id := e.id
	s := m.shardFor(id)
	s.mu.Lock()
	if s.entries[id] != nil {
		s.mu.Unlock()
		return false
	}
	s.entries[id] = e
	m.changes.Add(1)
	m.residentBytes.Add(int64(e.length))
	m.updateEntry(e, func() { e.indexed = true })
	s.mu.Unlock()
	m.policyMu.Lock()
	if m.findHoldLocked(id) >= 0 {
		m.policy.Hold(id, 1)
	} else {
		m.policy.Insert(id, 1)
	}
	m.policyMu.Unlock()
	m.pool.markCached(e.buffer)
	return true
}

// remove removes a chunk from the index. Readers that have pinned it continue. If it waits
// for the disk, it is not written any more.
func (m *memoryTier) remove(id chunkID) {
	s := m.shardFor(id)
	s.mu.Lock()
	e := s.entries[id]
	if e != nil {
		delete(s.entries, e.id)
		m.changes.Add(1)
		m.residentBytes.Add(-int64(e.length))
		// The pin keeps the buffer until the policy has forgotten the chunk.
		m.updateEntry(e, func() { e.indexed, e.dropped, e.pins = false, true, e.pins+1 })
	}
	s.mu.Unlock()
	if e == nil {
		return
	}
	m.policyMu.Lock()
	m.policy.Remove(id)
	m.policyMu.Unlock()
	m.unpin(e)
}

// forEach calls fn for each chunk in memory. fn must not access the index.
func (m *memoryTier) forEach(fn func(chunkID, *entry)) {
	for i := range m.shards {
		s := &m.shards[i]
		s.mu.RLock()
		for id, e := range s.entries {
			fn(id, e)
		}
		s.mu.RUnlock()
	}
}

// chunksOf lists the chunks of an object.
func (m *memoryTier) chunksOf(key chunk.Key) (ids []chunkID) {
	m.forEach(func(id chunkID, _ *entry) {
		if id.key == key {
			ids = append(ids, id)
		}
	})
	return ids
}

// renameChunk gives a chunk a new id. If a chunk with that id exists, the renamed one is
// removed.
func (m *memoryTier) renameChunk(from, to chunkID, info chunk.Object) {
	a, b := m.shardIndex(from), m.shardIndex(to)
	unlock := m.lockShards(a, b)
	e, exists := m.shards[a].entries[from], m.shards[b].entries[to] != nil
	if e == nil || exists {
		unlock()
		m.remove(from)
		return
	}
	delete(m.shards[a].entries, from)
	m.shards[b].entries[to] = e
	m.changes.Add(1)
	e.mu.Lock()
	e.id, e.info = to, info
	e.mu.Unlock()
	unlock()
	m.policyMu.Lock()
	m.policy.Remove(from)
	m.policy.Insert(to, 1)
	m.policyMu.Unlock()
}

// lockShards locks two shards in a fixed order. a and b may be equal.
func (m *memoryTier) lockShards(a, b int) (unlock func()) {
	a, b = min(a, b), max(a, b)
	m.shards[a].mu.Lock()
	if a == b {
		return m.shards[a].mu.Unlock
	}
	m.shards[b].mu.Lock()
	return func() { m.shards[b].mu.Unlock(); m.shards[a].mu.Unlock() }
}

// evict removes a chunk and returns its buffer, or nil if no chunk can be evicted. With
// evictReserved, a chunk that readers have reserved is evicted if there is no other.
func (m *memoryTier) evict(evictReserved bool) *buffer {
	m.policyMu.Lock()
	defer m.policyMu.Unlock()
	m.expireHoldsLocked()
	buf := m.evictLocked(false)
	if buf == nil && evictReserved {
		buf = m.evictLocked(true)
	}
	return buf
}

func (m *memoryTier) evictLocked(evictReserved bool) (buf *buffer) {
	canEvict := func(id chunkID) (removed bool) {
		buf, removed = m.tryEvict(id, evictReserved)
		return removed
	}
	for buf == nil {
		if _, ok := m.policy.Evict(canEvict); !ok {
			return nil
		}
	}
	return buf
}

// tryEvict removes a chunk that is not in use, and returns its buffer. removed is also true
// if the chunk has already left the index, so that the policy forgets it.
func (m *memoryTier) tryEvict(id chunkID, evictReserved bool) (buf *buffer, removed bool) {
	s := m.shardFor(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.entries[id]
	if e == nil {
		return nil, true
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	//mutate:replace TestReservedChunksAreEvictedLast !evictReserved => false
	if !e.isEvictableLocked() || !evictReserved && m.reservations.isActive(e.reservation) {
		return nil, false
	}
	e.indexed, e.freed = false, true
	m.evictableChunks.Add(-1)
	delete(s.entries, id)
	m.changes.Add(1)
	m.residentBytes.Add(-int64(e.length))
	m.evictedBytes.Add(int64(e.length))
	return e.buffer, true
}

// beginDirectSend asks to write a pinned chunk to a client directly from its buffer. A slow
// client can keep that buffer in use for a long time. So at most a quarter of the buffers
// are sent directly at once; if the limit is reached, the caller sends a copy.
func (m *memoryTier) beginDirectSend(e *entry) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.directSends == 0 {
		if m.directSends.Add(1) > m.maxDirectSends.Load() {
			m.directSends.Add(-1)
			return false
		}
	}
	e.directSends++
	return true
}

func (m *memoryTier) endDirectSend(e *entry) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.directSends--; e.directSends == 0 {
		m.directSends.Add(-1)
	}
}
