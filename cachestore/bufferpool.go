package cachestore

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/pause"
)

// class is the purpose of a buffer request. A fetch of the client level may wait for one
// of the zone level, and that for one of the home level. Each class leaves buffers to the
// classes that it waits for, so that these waits can't block each other.
type class uint8

const (
	classNone class = iota // free, or holding a cached chunk
	classHome
	classZone
	classClient
	classUpload
	classReadAhead // optional work: never waits, and never takes a buffer that others wait for
	classCount
)

// lane identifies the fetches of one level from one store, or the uploads to it. They all wait for the same thing, and never for
// each other.
type lane struct {
	level class
	store string // see chunk.Object.OriginStore
}

type bufferRequest struct {
	class  class
	count  int
	lane   lane
	object chunk.Key // "" unless the request is for a fetch
	dirty  bool      // the chunk will be written to disk
}

type waiter struct {
	bufferRequest
	buffers []*buffer
	ready   chan struct{} // closed when buffers is set, or when the pool closes
}

// bufferPool holds all chunk buffers of the node. Only setTarget changes their number. A buffer is free,
// holds a cached chunk, or belongs to a fetch or an upload. If no buffer is free, the pool
// evicts a cached chunk. Requests wait in order; see admitLocked.
type bufferPool struct {
	cache       *memoryTier
	count       atomic.Int32 // see size; changed under the lock
	waiterCount atomic.Int32 // length of queue, readable without the lock

	mu           sync.Mutex
	free         []*buffer
	queue        []*waiter
	usedBy       [classCount]int // buffers of fetches and uploads
	usedByLane   map[lane]int
	usedByObject map[lane]map[chunk.Key]int // has only the objects with buffers
	contended    bool                       // a request waits for more than the end of a fetch in its own lane
	dirtyCount   int                        // complete chunks that wait for the disk
	diskDown     bool                       // the disk takes no chunks, so the dirty limit doesn't apply
	closed       bool

	target        int       // wanted number of buffers
	removed       []*buffer // their memory must return to the operating system
	spare         []*buffer // their memory has returned to the operating system
	shrinkBlocked bool      // the next released buffer is surplus
}

func newBufferPool(buffers []*buffer, cache *memoryTier) *bufferPool {
	p := &bufferPool{cache: cache, target: len(buffers), free: buffers, usedByLane: map[lane]int{}}
	p.usedByObject = map[lane]map[chunk.Key]int{}
	p.count.Store(int32(len(buffers)))
	return p
}

// reservedForOthers returns the number of buffers that a class must leave to the others.
func (p *bufferPool) reservedForOthers(c class) int { return reserveOf(c, p.size()) }

func (p *bufferPool) uploadQuota() int { return uploadQuota(p.size()) }

func uploadQuota(buffers int) int { return buffers / 2 }

// UploadQuota returns the number of bytes that uploads may buffer in a store with the
// given memory.
func UploadQuota(memory int64, g chunk.Geometry) int64 {
	return int64(uploadQuota(int(memory/g.ChunkSize))) * g.ChunkSize
}

// acquire waits until the pool can grant all buffers of the request at once.
func (p *bufferPool) acquire(ctx context.Context, q bufferRequest) ([]*buffer, error) {
	w := &waiter{bufferRequest: q, ready: make(chan struct{})}
	p.mu.Lock()
	if quota := p.uploadQuota(); q.class == classUpload && q.count > quota {
		p.mu.Unlock()
		return nil, fmt.Errorf("cachestore: an upload requests %d buffers at once; all uploads together may use %d", q.count, quota)
	}
	if p.closed {
		p.mu.Unlock()
		return nil, errClosed
	}
	p.queue = append(p.queue, w)
	p.waiterCount.Add(1)
	p.admitLocked()
	p.mu.Unlock()
	if err := pause.Until(ctx, w.ready); err != nil {
		p.cancelWait(w)
		return nil, err
	}
	if w.buffers == nil {
		return nil, errClosed
	}
	return w.buffers, nil
}

// cancelWait removes a waiter after the end of its context. If it was admitted at the same
// moment, its buffers return to the pool.
func (p *bufferPool) cancelWait(w *waiter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.Index(p.queue, w); i >= 0 {
		p.queue = slices.Delete(p.queue, i, i+1)
		p.waiterCount.Add(-1)
	}
	p.releaseLocked(w.buffers)
	p.admitLocked()
}

// tryAcquire is acquire for one buffer without waiting. It returns nil if none is available.
// Read-ahead gets no buffer while other requests wait.
func (p *bufferPool) tryAcquire(q bufferRequest) *buffer {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || q.class == classReadAhead && p.contended || p.denyReason(q) != admitted {
		return nil
	}
	buffers := p.takeBuffersLocked(q)
	if buffers == nil {
		return nil
	}
	return buffers[0]
}

// hasRoom reports whether the limits allow a request now.
func (p *bufferPool) hasRoom(q bufferRequest) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.denyReason(q) == admitted
}

// addFetchedDirty counts a fetched chunk as dirty, unless the disk takes no chunks. The limit was checked before the fetch.
func (p *bufferPool) addFetchedDirty() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.diskDown {
		p.dirtyCount++
	}
	return !p.diskDown
}

// tryAddDirty counts a buffer against the dirty limit, unless the limit is reached.
func (p *bufferPool) tryAddDirty() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.dirtyCount >= dirtyLimit(p.size()) {
		return false
	}
	p.dirtyCount++
	return true
}

func (p *bufferPool) removeDirty() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dirtyCount--
	p.admitLocked()
}

func (p *bufferPool) release(buf *buffer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.releaseLocked([]*buffer{buf})
	p.admitLocked()
}

// markCached records that a buffer now holds a cached chunk, and no longer counts for its
// class.
func (p *bufferPool) markCached(buf *buffer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.endUseLocked(buf)
	p.admitLocked()
}

func (p *bufferPool) endUseLocked(buf *buffer) {
	if buf.class != classNone {
		p.usedBy[buf.class]--
		p.usedByLane[buf.lane]--
		p.countObjectLocked(buf.lane, buf.object, -1)
	}
	buf.class = classNone
}

func (p *bufferPool) countObjectLocked(l lane, object chunk.Key, buffers int) {
	if p.usedByObject[l] == nil {
		p.usedByObject[l] = map[chunk.Key]int{}
	}
	used := p.usedByObject[l]
	if used[object] += buffers; used[object] == 0 {
		delete(used, object)
	}
}

// wakeWaiters admits waiting requests after a cached chunk has become evictable.
func (p *bufferPool) wakeWaiters() {
	if p.waiterCount.Load() == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.admitLocked()
}

// setDiskDown suspends the dirty limit while the disk takes no chunks.
func (p *bufferPool) setDiskDown(down bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.diskDown = down
	p.admitLocked()
}

// close ends all waits.
func (p *bufferPool) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for _, w := range p.queue {
		close(w.ready)
	}
	p.queue = nil
	p.waiterCount.Store(0)
}

// availableCount returns the number of buffers that are free or evictable.
func (p *bufferPool) availableCount() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.availableLocked()
}

// usedCount returns the number of buffers that are not free.
func (p *bufferPool) usedCount() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.size() - len(p.free)
}

func (p *bufferPool) availableLocked() int {
	return len(p.free) + int(p.cache.evictableChunks.Load())
}

func (p *bufferPool) releaseLocked(buffers []*buffer) {
	for _, buf := range buffers {
		p.endUseLocked(buf)
		p.free = append(p.free, buf)
	}
}

// takeBuffersLocked takes all buffers of a request, or none. Only requests of the zone and
// home levels may evict chunks that readers have reserved.
func (p *bufferPool) takeBuffersLocked(q bufferRequest) []*buffer {
	evictReserved := p.reservedForOthers(q.class) < p.reservedForOthers(classClient)
	buffers := make([]*buffer, 0, q.count)
	for len(buffers) < q.count {
		var buf *buffer
		if n := len(p.free); n > 0 {
			buf, p.free = p.free[n-1], p.free[:n-1]
		} else if buf = p.cache.evict(evictReserved); buf == nil {
			buf = p.cache.evictHeld(q.class != classReadAhead)
		}
		if buf == nil {
			p.free = append(p.free, buffers...)
			return nil
		}
		buffers = append(buffers, buf)
	}
	for _, buf := range buffers {
		buf.class, buf.lane, buf.object = q.class, q.lane, q.object
		buf.detach()
	}
	p.usedBy[q.class] += q.count
	p.usedByLane[q.lane] += q.count
	p.countObjectLocked(q.lane, q.object, q.count)
	return buffers
}
