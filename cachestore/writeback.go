package cachestore

import (
	"context"
	"errors"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
	"glimpse/cachestore/evict"
)

// writeBackWorkers returns the number of concurrent writes to disk. A silent disk keeps the buffer of each one.
func writeBackWorkers(buffers int) int { return min(4, max(1, buffers/8)) }

// writeBackQueue writes cached chunks to the disk tier in the background. All queued chunks
// count against the dirty limit of the buffer pool, which bounds the queue.
type writeBackQueue struct {
	store  *Store
	tier   diskTier
	queue  chan *entry
	quit   chan struct{} // ends the workers
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	health diskHealth

	changes diskChanges
}

func newWriteBackQueue(s *Store, tier diskTier, checkInterval time.Duration) *writeBackQueue {
	q := &writeBackQueue{store: s, tier: tier, queue: make(chan *entry, maxDirtyChunks), quit: make(chan struct{}), changes: diskChanges{running: map[chan struct{}]chunk.Key{}}}
	tier.OnFaultChange(q.followFault)
	q.followFault()
	q.wg.Go(func() { q.watchDisk(s.ctx, checkInterval) })
	q.ctx, q.cancel = context.WithCancel(context.Background())
	for range writeBackWorkers(s.pool.size()) {
		q.wg.Go(q.runWorker)
	}
	return q
}

// enqueue queues a cached chunk unless it is queued already. It never waits: if the dirty limit
// is reached or the disk fails, the chunk stays only in memory.
func (q *writeBackQueue) enqueue(e *entry, u evict.Use) {
	e.mu.Lock()
	queued := e.dirty
	e.mu.Unlock()
	if queued {
		return
	}
	if q.health.down.Load() || !q.store.pool.tryAddDirty() {
		q.countNotOnDisk(e)
		return
	}
	// Several readers may get here at once, and the chunk may have been evicted. The buffer of
	// a chunk that is queued twice could be reused before the second write.
	claimed := false
	q.store.memory.updateEntry(e, func() {
		//mutate:true TestConcurrentReadersQueueChunkOnce
		claimed = !e.dirty && !e.freed
		e.dirty = e.dirty || claimed
	})
	if !claimed {
		q.store.pool.removeDirty()
		return
	}
	q.enqueueDirty(e, u)
}

// enqueueDirty queues a chunk that counts against the dirty limit since its fetch.
func (q *writeBackQueue) enqueueDirty(e *entry, u evict.Use) {
	if u.Purpose.HasClient() {
		u.Purpose = chunk.ForLater // the reader counts the use, and may have ended before the write
	}
	e.write = u
	select {
	case q.queue <- e:
	default: // can't happen: the queue has room for all dirty chunks
		q.countNotOnDisk(e)
		q.store.memory.markClean(e)
	}
}

// enqueueIfMissing offers a chunk again that the disk has refused or evicted. The caller has pinned the entry.
func (q *writeBackQueue) enqueueIfMissing(e *entry, u evict.Use) {
	id, needed := e.currentID()
	if _, _, _, ok := q.tier.Lookup(id.key, id.index); needed && !ok {
		q.enqueue(e, u)
	}
}

func (q *writeBackQueue) countNotOnDisk(e *entry) { q.store.stats.bytesNotOnDisk.Add(int64(e.length)) }

func (q *writeBackQueue) runWorker() {
	for {
		select {
		case e := <-q.queue:
			q.writeEntry(e)
		case <-q.quit:
			return
		}
	}
}

// discardQueue removes all queued chunks while the disk fails.
func (q *writeBackQueue) discardQueue() {
	for {
		select {
		case e := <-q.queue:
			q.countNotOnDisk(e)
			q.store.memory.markClean(e)
		default:
			return
		}
	}
}

// writeEntry writes a chunk to disk. If its object is renamed meanwhile, it writes the chunk
// again under the new key.
func (q *writeBackQueue) writeEntry(e *entry) {
	var err error
	defer func() {
		if errors.Is(err, disk.ErrAbandoned) {
			q.keepAbandoned(e)
		} else {
			q.store.memory.markClean(e)
		}
	}()
	for {
		id, _ := e.currentID()
		//mutate:replace TestDroppedChunksStayDropped/written q.changes.begin(id.key) => func() {}
		endChange := q.changes.begin(id.key)
		if _, needed := e.currentID(); !needed { // Drop waits only for changes that have begun before
			endChange()
			return
		}
		err = q.tryWrite(id, e)
		endChange()
		if err != nil {
			q.countNotOnDisk(e)
			return
		}
		if now, needed := e.currentID(); needed && now == id {
			return
		}
		q.tier.RemoveChunk(id.key, id.index)
	}
}

var errNotAdmitted = errors.New("cachestore: the disk does not take the chunk")

func (q *writeBackQueue) tryWrite(id chunkID, e *entry) error {
	if q.health.down.Load() || !q.tier.Admit(id.key, id.index, e.length, e.write) {
		return errNotAdmitted
	}
	err := q.tier.WriteChunk(q.ctx, id.key, id.index, e.data(), e.digest)
	if err == nil && q.ctx.Err() == nil {
		//mutate:delete TestObjectsAreListedAfterRestart
		q.tier.RecordObject(e.object())
		q.store.memory.reservations.release(e.reservation)
		q.store.memory.endHold(id)
	}
	return err
}

// markZero records a chunk of zeros on disk. The caller has begun a change of the object.
func (q *writeBackQueue) markZero(o chunk.Object, id chunkID) {
	if q.tier.MarkZero(id.key, id.index) == nil { // the tier reports its faults
		q.tier.RecordObject(withKey(o, id.key))
	}
}

// renameObject renames the chunks of an object on disk, or removes them if that fails.
func (q *writeBackQueue) renameObject(from chunk.Key, to chunk.Object) {
	if err := q.tier.RenameObject(from, to.Key); err != nil {
		q.store.log.Warn("could not rename an object on the cache disk; its chunks are removed", "from", from, "to", to.Key, "error", err)
		q.tier.RemoveObject(from)
	}
	q.tier.RecordObject(to)
}

// close writes the queued chunks until ctx ends, and then closes the disk tier.
func (q *writeBackQueue) close(ctx context.Context) error {
	stop := context.AfterFunc(ctx, func() { q.cancel(); q.discardQueue() })
	defer stop()
	for { // the workers empty the queue, too
		select {
		case e := <-q.queue:
			q.writeEntry(e)
			continue
		default:
		}
		break
	}
	close(q.quit)
	q.wg.Wait()
	q.cancel()
	return q.tier.Close(ctx)
}
