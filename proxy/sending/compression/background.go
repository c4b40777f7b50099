package compression

import (
	"runtime"
	"slices"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/pause"
)

const (
	// maxBacklog limits the objects that wait for free processors.
	maxBacklog = 64
	// restTime lets the client of the ended download process the data in its buffers.
	restTime = 300 * time.Millisecond
	// idleCheckInterval is the time between two looks for free processors.
	idleCheckInterval = 50 * time.Millisecond
)

type backlogEntry struct {
	object chunk.Object
	codec  *codec
}

// compressLater makes the missing forms of an object for later downloads, with processors and space that nobody else needs.
func (s *Service) compressLater(o chunk.Object, c *codec) {
	s.mu.Lock()
	defer s.mu.Unlock()
	isSame := func(e backlogEntry) bool { return e.object.Key == o.Key && e.codec == c }
	// The first entry does not count: its work may have passed chunks that have arrived since.
	if s.ctx.Err() != nil || len(s.backlog) == maxBacklog || len(s.backlog) > 0 && slices.ContainsFunc(s.backlog[1:], isSame) {
		return
	}
	if s.backlog = append(s.backlog, backlogEntry{o, c}); len(s.backlog) == 1 {
		s.tasks.Go(func() { s.workOffBacklog(backlogEntry{o, c}) })
	}
}

func (s *Service) workOffBacklog(e backlogEntry) {
	_ = pause.For(s.ctx, restTime) // compressObject checks the context
	for more := true; more; {
		s.compressObject(e.object, e.codec)
		s.mu.Lock()
		s.backlog = s.backlog[1:]
		if more = len(s.backlog) > 0; more {
			e = s.backlog[0]
		}
		s.mu.Unlock()
	}
}

func (s *Service) compressObject(o chunk.Object, c *codec) {
	for index := range s.geometry.ChunkCount(o.Size) {
		if !s.cache.IsResident(o, index) || !s.needsJob(o, index, c) {
			continue
		}
		if s.awaitFreeProcessor() != nil || !s.cache.HasSpaceForForm() {
			return
		}
		s.awaitJob(s.ctx, o, index, c)
	}
}

// awaitFreeProcessor leaves two processors to each download: one for the node, and one for the kernel or a local client.
func (s *Service) awaitFreeProcessor() error {
	for s.ctx.Err() == nil && 2*s.downloads() >= runtime.GOMAXPROCS(0) {
		_ = pause.For(s.ctx, idleCheckInterval) // the loop checks the context
	}
	return s.ctx.Err()
}
