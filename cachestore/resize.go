package cachestore

import (
	"context"
	"fmt"
	"time"

	"glimpse/cachestore/disk"
	"glimpse/registry/base/pause"
)

const (
	// shrinkBatch is the number of buffers that the store returns to the operating system at once.
	shrinkBatch = 16
	// Between two attempts to remove buffers, shrinkMemory waits from minShrinkWait to
	// maxShrinkWait, the longer the more attempts have failed.
	minShrinkWait = time.Millisecond
	maxShrinkWait = 100 * time.Millisecond
)

// ResizeMemory changes the number of chunk buffers. New buffers are available at once. Surplus
// buffers return to the operating system in the background: free ones first, then those with the
// least valuable chunks, and the others when their readers and uploads release them. Only one
// goroutine at a time may call ResizeMemory.
func (s *Store) ResizeMemory(bytes int64) error {
	count := int(bytes / s.geometry.ChunkSize)
	if count < MinBuffers {
		return fmt.Errorf("cachestore: %d bytes of cache memory are too few for %d chunks", bytes, MinBuffers)
	}
	if !s.addUser() {
		return errClosed
	}
	defer s.removeUser()
	if missing := s.pool.setTarget(count); missing > 0 {
		buffers, err := s.arena.allocate(missing)
		if err != nil {
			s.pool.setTarget(s.pool.size()) // the limits for readers follow the target
			return fmt.Errorf("cachestore: %w", err)
		}
		s.pool.addBuffers(buffers)
		return nil
	}
	s.startTask(s.shrinkMemory)
	return nil
}

// shrinkMemory returns surplus buffers to the operating system.
func (s *Store) shrinkMemory(ctx context.Context) {
	backoff := pause.Backoff{First: minShrinkWait, Max: maxShrinkWait}
	for {
		removed, done := s.pool.removeSurplus(shrinkBatch)
		for _, b := range removed {
			b.releasePages()
		}
		s.pool.addSpare(removed)
		if done {
			return
		}
		if len(removed) > 0 {
			backoff.Reset()
			continue
		}
		if backoff.Wait(ctx) != nil {
			return
		}
	}
}

// SetDiskLimits changes the size of the disk tier. A smaller tier requests a call of Prune. It has no
// effect without a disk tier.
func (s *Store) SetDiskLimits(l disk.Limits) {
	if s.disk != nil {
		s.disk.tier.SetLimits(l)
	}
}

// PruneRequests returns a channel that has an element when Prune is due. It is nil without a disk
// tier.
func (s *Store) PruneRequests() <-chan struct{} {
	if s.disk == nil {
		return nil
	}
	return s.disk.tier.PruneRequests()
}

// Prune evicts chunks from the disk tier if it is above its high mark; see disk.Tier.Prune.
func (s *Store) Prune(ctx context.Context) (evicted int, err error) {
	if s.disk == nil {
		return 0, nil
	}
	return s.disk.tier.Prune(ctx)
}
