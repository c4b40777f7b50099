package cachestore

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/cachestore/disk"
	"glimpse/registry/base/pause"
)

// diskHealth is what a Store keeps about a sick disk. The disk tier decides whether the disk is sick.
type diskHealth struct {
	down atomic.Bool // the disk takes no chunks

	mu        sync.Mutex // also keeps the changes of down in order
	abandoned []*entry   // the kernel may still read their buffers; at most one for each worker
}

// followFault lets fetches pass a sick disk.
func (q *writeBackQueue) followFault() {
	q.health.mu.Lock()
	down := q.tier.Stats().Degraded
	q.health.down.Store(down)
	q.store.pool.setDiskDown(down)
	q.health.mu.Unlock()
	if down {
		q.store.sent.forgetAll()
		q.discardQueue()
	}
}

// watchDisk checks the disk until ctx ends.
func (q *writeBackQueue) watchDisk(ctx context.Context, interval time.Duration) {
	for pause.For(ctx, interval) == nil {
		q.tier.Check(ctx)
		q.releaseAbandoned()
	}
}

// keepAbandoned leaves an entry dirty, so that its buffer gets no other data.
func (q *writeBackQueue) keepAbandoned(e *entry) {
	q.health.mu.Lock()
	defer q.health.mu.Unlock()
	q.health.abandoned = append(q.health.abandoned, e)
}

// releaseAbandoned releases the buffers of abandoned writes after the end of these writes. It reports whether all are released.
func (q *writeBackQueue) releaseAbandoned() bool {
	q.health.mu.Lock()
	defer q.health.mu.Unlock()
	//mutate:false TestAbandonedWritesKeepFewBuffers
	if len(q.health.abandoned) > 0 && q.tier.Stats().Abandoned > 0 {
		return false
	}
	for _, e := range q.health.abandoned {
		q.store.memory.markClean(e)
	}
	q.health.abandoned = nil
	return true
}

// DiskSpace returns the free bytes and the size of the file system of the disk tier.
func (s *Store) DiskSpace() (free, total int64, err error) {
	if s.disk == nil {
		return 0, 0, disk.ErrClosed
	}
	return s.disk.tier.FreeSpace()
}
