package hashing

import (
	"context"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
)

// maxCachedImages are hashed at the same time. Each needs the state of a few hashes, and 32 bytes for each chunk.
const maxCachedImages = 64

// abandonedAfter is the time without a new chunk after which probably no client reads an image any more.
const abandonedAfter = time.Minute

// cachedImages hashes images without a manifest from their chunks in the cache. It hashes the chunks in
// order, so a chunk may be evicted before its turn. The image then waits until the chunk is fetched again.
type cachedImages struct {
	s      *Service
	ctx    context.Context
	cancel context.CancelFunc
	queue  chan *job
	done   chan struct{}

	mu struct {
		sync.Mutex
		jobs map[chunk.Key]*job
	}
}

func newCachedImages(s *Service) *cachedImages {
	c := &cachedImages{s: s, queue: make(chan *job, maxCachedImages), done: make(chan struct{})}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.mu.jobs = map[chunk.Key]*job{}
	go c.run()
	return c
}

func (c *cachedImages) close(ctx context.Context) error {
	c.cancel()
	select {
	case <-c.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// ChunkFetched is called when a chunk has come into the cache. It does not block.
func (s *Service) ChunkFetched(o chunk.Object, index int) {
	if _, inWork := s.inWork.Load(o.Key); !inWork && o.Size > 0 && s.cfg.Origin.LacksManifest(o.Key) {
		s.cached.addChunk(o, index)
	}
}

// addChunk queues the job of an object if it waits for this chunk. It never blocks: the queue has room for every job.
func (c *cachedImages) addChunk(o chunk.Object, index int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	j := c.mu.jobs[o.Key]
	if j == nil {
		if len(c.mu.jobs) >= maxCachedImages {
			c.dropOneLocked()
		}
		j = newJob(o, c.s.cfg.Geometry)
		c.mu.jobs[o.Key] = j
	}
	j.fetched = time.Now()
	if index < j.waitFor || j.queued {
		return
	}
	select {
	case c.queue <- j:
		j.queued = true
	default: // dropped jobs are still in the queue; the next chunk of this object tries again
	}
}

// dropOneLocked makes room for a new job. It drops an abandoned job, or else the waiting one with the fewest hashed chunks.
func (c *cachedImages) dropOneLocked() {
	var least *job
	for _, j := range c.mu.jobs {
		if j.queued {
			continue
		}
		//mutate:false TestNewImagesReplaceAbandonedOnes
		if time.Since(j.fetched) > abandonedAfter {
			least = j
			break
		}
		if least == nil || j.waitFor < least.waitFor {
			least = j
		}
	}
	if least != nil {
		delete(c.mu.jobs, least.object.Key)
	}
}

func (c *cachedImages) run() {
	defer close(c.done)
	for {
		select {
		case <-c.ctx.Done():
			return
		case j := <-c.queue:
			c.continueJob(j)
		}
	}
}

// continueJob hashes the chunks that are in the cache. After the last chunk it saves the result.
func (c *cachedImages) continueJob(j *job) {
	c.mu.Lock()
	j.queued = false
	over := j.over
	c.mu.Unlock()
	if over {
		return
	}
	next, err := j.hashCachedChunks(c.ctx, c.s)
	c.mu.Lock()
	j.waitFor = next
	if over = err != nil || next == j.chunks; over {
		j.over = true
		delete(c.mu.jobs, j.object.Key)
	}
	c.mu.Unlock()
	switch {
	case err != nil && c.ctx.Err() == nil:
		c.s.cfg.Log.Warn("the chunks of an image could not be hashed", "ref", j.object.Ref, "error", err)
	case err == nil && over:
		if err := j.finish(c.ctx, c.s, false); err != nil && c.ctx.Err() == nil {
			c.s.cfg.Log.Warn("the hash of an image could not be saved", "ref", j.object.Ref, "error", err)
		}
	}
}
