package hashing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/holdback"
	"glimpse/proxy/images/origin"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// maxCachedImages are remembered with their progress. Each needs a few hashes, and 32 bytes for each chunk.
const maxCachedImages = 64

// abandonedAfter is the time without a new chunk after which probably no client reads an image any more. A result
// counts for the same time, because requests may have resolved the old key just before its end.
const abandonedAfter = time.Minute

// cachedImages hashes images without a manifest from their chunks in the cache, in order. A job fetches a missing
// chunk only if a reader needs the hash beyond that chunk. So a job never runs far ahead of a slow client, whose chunks
// the store would have to send again.
type cachedImages struct {
	s       *Service
	ctx     context.Context
	cancel  context.CancelFunc
	workers sync.WaitGroup

	mu struct {
		sync.Mutex
		jobs map[chunk.Key]*sharedJob
	}
}

// sharedJob is the job that all readers of an object share. It has a goroutine only while it can make progress.
type sharedJob struct {
	object chunk.Object

	// Protected by the lock of cachedImages.
	job      *job              // nil until the record is known
	open     holdback.OpenFunc // nil until a reader follows the job
	hashed   int64             // bytes
	needed   int64             // bytes that the job fetches if the cache lacks them
	hurried  time.Time         // since when a caller of Check.Finish needs all bytes
	touched  time.Time         // by a chunk, a reader or the result
	running  bool
	woken    bool   // there may be new work
	failures int    // of reads; the job keeps its progress
	failure  error  // the last one
	isJudged bool   // all data is hashed
	passed   bool   // the hash agrees
	over     bool   // the result is saved too
	isKept   bool   // only this job has the result: guests read a deleted image, which the registry does not change
	refusal  error  // why the data must not be sent
	stop     func() // ends the reads of the goroutine
	changed  chan struct{}
}

func newCachedImages(s *Service) *cachedImages {
	c := &cachedImages{s: s}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.mu.jobs = map[chunk.Key]*sharedJob{}
	return c
}

func (c *cachedImages) close(ctx context.Context) error {
	c.mu.Lock()
	c.cancel()
	c.mu.Unlock()
	done := make(chan struct{})
	go func() { c.workers.Wait(); close(done) }()
	return pause.Until(ctx, done)
}

// ChunkFetched is called when a chunk has come into the cache. It does not block.
func (s *Service) ChunkFetched(o chunk.Object, index int) {
	if o.Size <= 0 || !s.cfg.Resolver.LacksManifest(o.Key) {
		return
	}
	c := s.cached
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, inWork := s.inWork.Load(o.Key); inWork && c.mu.jobs[o.Key] == nil {
		return
	}
	if j := c.findLocked(o); s.cfg.Geometry.ChunkOffset(index+1) > j.hashed {
		c.wakeLocked(j)
	}
}

// findLocked returns the job of an object, which may be new.
func (c *cachedImages) findLocked(o chunk.Object) *sharedJob {
	j := c.mu.jobs[o.Key]
	if j == nil || j.over && !j.isKept && time.Since(j.touched) > abandonedAfter {
		if j == nil && len(c.mu.jobs) >= maxCachedImages {
			c.dropOneLocked()
		}
		j = &sharedJob{object: o, changed: make(chan struct{})}
		c.mu.jobs[o.Key] = j
	}
	if !j.over {
		j.touched = time.Now()
	}
	return j
}

// dropOneLocked makes room for a new job. It drops an abandoned job, or else the waiting one with the least work.
// The readers of a dropped job keep it.
func (c *cachedImages) dropOneLocked() {
	var least *sharedJob
	for _, j := range c.mu.jobs {
		if j.running {
			continue
		}
		//mutate:false TestNewImagesReplaceAbandonedOnes
		if j.over || time.Since(j.touched) > abandonedAfter {
			least = j
			break
		}
		if least == nil || j.hashed < least.hashed {
			least = j
		}
	}
	if least != nil {
		c.removeLocked(least)
	}
}

func (c *cachedImages) removeLocked(j *sharedJob) {
	if c.mu.jobs[j.object.Key] == j {
		delete(c.mu.jobs, j.object.Key)
	}
}

// wakeLocked makes a job look for work.
func (c *cachedImages) wakeLocked(j *sharedJob) {
	if j.woken = true; j.running || j.passed || j.refusal != nil || c.ctx.Err() != nil {
		return
	}
	ctx, cancel := context.WithCancel(c.ctx)
	j.running, j.stop = true, cancel
	c.workers.Go(func() {
		defer cancel()
		for c.continueJob(ctx, j) {
		}
	})
}

// update changes a job, and tells its readers.
func (c *cachedImages) update(j *sharedJob, change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	close(j.changed)
	j.changed = make(chan struct{})
}

// continueJob hashes as far as it can, and reports whether there is new work.
func (c *cachedImages) continueJob(ctx context.Context, j *sharedJob) (again bool) {
	work, err := c.loadRecord(ctx, j)
	if err == nil {
		err = c.hashAvailable(ctx, j, work)
	}
	if err == nil && work.digests.Size() == j.object.Size {
		err = c.judge(ctx, j, work)
	}
	//mutate:false TestChunkThatChangesDuringHashIsRejected
	if errors.Is(err, chunk.ErrCorrupt) && work != nil && !j.object.Key.IsContent() {
		c.s.Reject(c.ctx, j.object) // the store has sent two versions of a chunk, and clients may have either
	}
	if err != nil && ctx.Err() == nil {
		c.s.cfg.Log.Warn("the chunks of an image could not be hashed", "ref", j.object.Ref, "error", err)
	}
	c.update(j, func() {
		if err != nil {
			j.failures, j.failure, j.needed, j.hurried = j.failures+1, err, 0, time.Time{}
		}
		if errors.Is(err, chunk.ErrCorrupt) { // also readers that don't wait now may have wrong bytes
			j.refusal = cmp.Or(j.refusal, err)
			c.removeLocked(j)
		}
		j.running = err == nil && j.woken && !j.passed && j.refusal == nil
		again = j.running
	})
	return again
}

// loadRecord returns the job with the record of its image.
func (c *cachedImages) loadRecord(ctx context.Context, j *sharedJob) (*job, error) {
	c.mu.Lock()
	work := j.job
	j.woken = false
	c.mu.Unlock()
	if work != nil {
		return work, nil
	}
	m, l, err := c.s.cfg.Resolver.FindLocation(ctx, j.object)
	c.mu.Lock()
	defer c.mu.Unlock()
	if j.job == nil && err != nil {
		return nil, err
	}
	c.setRecordLocked(j, m, l)
	return j.job, nil
}

func (c *cachedImages) setRecordLocked(j *sharedJob, m image.Image, l image.Location) {
	if j.job == nil {
		j.job = &job{object: j.object, image: m, location: l, digests: c.s.newDigestsForReaders(m, j.object)}
	}
}

// hashAvailable hashes the chunks that the cache has, and the missing ones that readers need.
func (c *cachedImages) hashAvailable(ctx context.Context, j *sharedJob, work *job) error {
	g, w := c.s.cfg.Geometry, progressWriter{c, j, work.digests}
	for pos := work.digests.Size(); pos < j.object.Size; pos = work.digests.Size() {
		found, err := c.s.cfg.Cache.Peek(ctx, j.object, g.ChunkIndex(pos), func(b []byte) error {
			_, err := w.Write(b[pos%g.ChunkSize:]) // a failed read can have ended within the chunk
			return err
		})
		c.mu.Lock()
		needed, open := j.needed, j.open
		c.mu.Unlock()
		switch {
		case err != nil || ctx.Err() != nil:
			return errors.Join(err, ctx.Err())
		case found:
			continue
		case needed <= pos:
			return nil
		}
		body, err := open(ctx, pos, needed-pos)
		if err != nil {
			return err
		}
		_, err = body.WriteTo(w)
		_ = body.Close() // WriteTo reports what matters
		if err != nil {
			return err
		}
	}
	return nil
}

// progressWriter hashes data, and lets the readers follow.
type progressWriter struct {
	cached  *cachedImages
	job     *sharedJob
	digests *Digests
}

func (w progressWriter) Write(b []byte) (int, error) {
	n, err := w.digests.Write(b)
	w.cached.update(w.job, func() { w.job.hashed = w.digests.Size() })
	return n, err
}

// judge ends a job that has hashed all data. Downloads don't wait for the registry.
func (c *cachedImages) judge(ctx context.Context, j *sharedJob, work *job) error {
	work.digests.Finish()
	if err := c.compareWithCache(work); err != nil {
		return err
	}
	matches := c.s.newResult(work, false).Matches
	c.update(j, func() { j.passed, j.isJudged = matches, true })
	if err := work.finish(ctx, c.s, false); err != nil && ctx.Err() == nil {
		c.s.cfg.Log.Warn("the hash of an image could not be saved", "ref", j.object.Ref, "error", err)
	}
	c.update(j, func() {
		if j.over, j.touched = true, time.Now(); !matches {
			j.refusal = origin.ErrWrongHash
		}
		//mutate:replace TestResultForDeletedImageDoesNotExpire work.isGone => false
		j.isKept = work.isGone
		if !j.isKept && (!matches || j.object.Key.IsContent()) {
			c.removeLocked(j)
		}
	})
	return nil
}

// compareWithCache finds chunks that the cache has fetched again with other bytes, and may have sent to clients.
func (c *cachedImages) compareWithCache(work *job) error {
	o := work.object
	for i, fetched := range c.s.cfg.Cache.Digests(o.Key, c.s.cfg.Geometry.ChunkCount(o.Size)) {
		for k := range fetched.ChunkCount() {
			hashed, _, _ := work.digests.Manifest()[i].Digest(k)
			if d, _, known := fetched.Digest(k); known && d != hashed {
				return fmt.Errorf("chunk %d has changed since it was hashed: %w", i*chunk.SegmentChunks+k, chunk.ErrCorrupt)
			}
		}
	}
	return nil
}
