package caching

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/parallel"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

const (
	// A node takes further images from the queue until it has maxReads images or readBytes bytes. So it never reads
	// two large images at once: the requests for one such image are parallel already.
	maxReads, readBytes = 16, 64 << 20
	// maxTries is the number of attempts to read an image.
	maxTries = 5
	// jobLease is the time after which another node reads the image if this node fails.
	jobLease = 2 * time.Minute
	// listingRounds limits the wait until the caches have the data, in multiples of the interval.
	listingRounds = 5
	// maxQueuedObjects limits the objects that this node remembers. A new one replaces the oldest.
	maxQueuedObjects = 1000
	// cleanupTimeout limits the last changes of the queue after a read has ended.
	cleanupTimeout = 10 * time.Second
)

var (
	errUnqueued = errors.New("the image was removed from the queue")
	// errNotKept is also the result if a node carries out an earlier removal late.
	errNotKept = errors.New("the caches have not kept all data of the image; they may be too small")
)

// runningRead is the read of a queued image.
type runningRead struct {
	imageID string
	cancel  context.CancelFunc
}

// readQueued reads the queued images that are due, several small ones at once.
func (s *Service) readQueued(ctx context.Context) (r registry.Report, _ error) {
	for {
		jobs, err := s.claimJobs(ctx)
		if len(jobs) == 0 {
			return r, err
		}
		isDone := make([]bool, len(jobs))
		_ = parallel.RunJobs(ctx, make([]parallel.Job, len(jobs)), func(ctx context.Context, i int) (err error) {
			isDone[i], err = s.processJob(ctx, jobs[i])
			return err
		}, func(i int, failure error) error {
			r.Count(isDone[i] && failure == nil)
			err = cmp.Or(err, failure)
			return nil
		}) // fails only at the end of ctx
		if ctx.Err() != nil {
			return r, s.returnJobs(ctx, jobs, isDone)
		}
		if err != nil {
			return r, err
		}
	}
}

// returnJobs leaves the unfinished jobs to another node, or to the next start.
func (s *Service) returnJobs(ctx context.Context, jobs []registry.Job, isDone []bool) (err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	for i, j := range jobs {
		if !isDone[i] && err == nil {
			_, err = s.cfg.Registry.PostponeJob(ctx, j, 0)
		}
	}
	return err
}

// claimJobs reserves as many jobs as this node reads at once, and leaves the others to other nodes. A job that has
// failed before ends the list, because the other reads may have been too many for its store or for the caches.
func (s *Service) claimJobs(ctx context.Context) (jobs []registry.Job, _ error) {
	for bytes := int64(0); len(jobs) < maxReads && bytes < readBytes && pause.ForRequest(ctx) == nil; {
		j, ok, err := s.cfg.Registry.ClaimCacheJob(ctx, s.cfg.Zone, jobLease)
		if err != nil || !ok {
			return jobs, err
		}
		jobs = append(jobs, j)
		m, err := s.cfg.Images.Get(ctx, j.ImageID) // readImage handles the error
		if err != nil || m.Size == nil || j.Tries > 0 {
			break
		}
		bytes += *m.Size
	}
	return jobs, nil
}

// processJob reads an image and updates the queue. It returns only errors of the registry.
func (s *Service) processJob(ctx context.Context, j registry.Job) (done bool, err error) {
	before, err := s.cfg.Registry.CacheRemovals(ctx, s.removals.Load())
	if err != nil {
		return false, err
	}
	// If the image was removed before this point, it is not in the queue any more. Later removals
	// are found after the read.
	//mutate:replace proxy/api.TestRemovalStopsReadOfQueuedImage !queued => false
	if queued, err := s.cfg.Registry.PostponeJob(ctx, j, jobLease); err != nil || !queued {
		return !queued, err
	}
	failure := s.readImage(ctx, j)
	if failure == nil {
		failure = s.waitUntilListed(ctx, j)
	}
	if ctx.Err() != nil { // see returnJobs
		return false, nil
	}
	after, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	now, err := s.cfg.Registry.CacheRemovals(after, before.Last)
	if err != nil {
		return false, err
	}
	removed := now.All || slices.Contains(now.Images, j.ImageID)
	if removed {
		// The read may have filled caches again that had removed the image already. If the
		// image was queued again after the removal, it is read again.
		queued, err := s.cfg.Registry.PostponeJob(after, j, s.cfg.Interval)
		if err == nil && !queued {
			err = s.cfg.Registry.RemoveCachedImages(after, j.ImageID)
		}
		return !queued, err
	}
	if failure != nil && !errors.Is(failure, errUnqueued) && image.KindOf(failure) != image.NotFound {
		j.Tries++
		s.cfg.Log.Warn("a queued image could not be read into the cache", "image", j.ImageID, "tries", j.Tries, "error", failure)
		if j.Tries < maxTries && (j.Tries < 2 || !errors.Is(failure, errNotKept)) {
			_, err := s.cfg.Registry.PostponeJob(after, j, s.cfg.Interval<<j.Tries)
			return false, err
		}
	}
	_, err = s.cfg.Registry.FinishJob(after, j)
	return true, err
}

// readImage reads all data of an image through the cache.
func (s *Service) readImage(ctx context.Context, j registry.Job) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	read := &runningRead{j.ImageID, cancel}
	s.mu.Lock()
	s.reading[read] = true
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		delete(s.reading, read)
		s.mu.Unlock()
	}()
	m, err := s.cfg.Images.Get(ctx, j.ImageID)
	if err != nil {
		return err
	}
	d, err := s.cfg.Downloader.Data(ctx, m)
	if err != nil {
		return err
	}
	o := d.Object()
	if d.Size == 0 {
		o = chunk.Object{Key: chunk.Key("empty:" + m.ID), Ref: m.ID + "/0"}
	}
	b, err := d.Open(ctx, 0, d.Size)
	if err != nil {
		return err
	}
	n, err := b.WriteTo(&leaseWriter{s: s, ctx: ctx, job: j, renewed: time.Now()})
	if err = errors.Join(err, b.Close()); err != nil {
		return err
	}
	if n != d.Size {
		return fmt.Errorf("read %d of %d bytes", n, d.Size)
	}
	s.rememberQueued(o)
	return nil
}

// rememberQueued makes this node list an image that the cache does not name: an empty one, or one that shares its data.
func (s *Service) rememberQueued(o chunk.Object) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queued.Add(o.Ref, o)
	s.listDue.Store(true)
}

// forgetQueued forgets objects that are no longer cached.
func (s *Service) forgetQueued(gone []chunk.Object) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range gone {
		s.queued.Remove(o.Ref)
	}
}

// waitUntilListed waits until the API lists the image as cached. Otherwise the image would be
// neither in the queue nor in the cache for a moment. An image that doesn't fit in the caches
// is never listed, so the wait is limited.
func (s *Service) waitUntilListed(ctx context.Context, j registry.Job) error {
	strangers, err := s.findStrangers(ctx)
	if err != nil {
		return err
	}
	caches := s.Caches
	//mutate:false TestImageLeavesQueueWhenNodesWithoutClusterListIt
	if len(strangers) > 0 { // they see only the saved lists
		caches = FromRegistry(s.cfg.Registry)
	}
	wait := s.cfg.Interval / 256 // the cache often needs only a moment
	for end := time.Now().Add(listingRounds * s.cfg.Interval); time.Now().Before(end); {
		if all, err := caches.CachedImages(ctx, j.ImageID); err != nil || len(all) > 0 {
			return err
		}
		if err := s.renewLease(ctx, j); err != nil {
			return err
		}
		if err := pause.For(ctx, wait); err != nil {
			return err
		}
		wait = min(4*wait, s.cfg.Interval/4)
	}
	return errNotKept
}

// leaseWriter discards the data of an image, and keeps the job reserved for this node.
type leaseWriter struct {
	s       *Service
	ctx     context.Context
	job     registry.Job
	renewed time.Time
}

func (w *leaseWriter) Write(b []byte) (int, error) {
	if err := pause.ForBytes(w.ctx, int64(len(b))); err != nil {
		return 0, err
	}
	if time.Since(w.renewed) > jobLease/8 {
		w.renewed = time.Now()
		if err := w.s.renewLease(w.ctx, w.job); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

// renewLease returns errUnqueued if the job was removed from the queue.
func (s *Service) renewLease(ctx context.Context, j registry.Job) error {
	queued, err := s.cfg.Registry.PostponeJob(ctx, j, jobLease)
	if err == nil && !queued {
		err = errUnqueued
	}
	return err
}
