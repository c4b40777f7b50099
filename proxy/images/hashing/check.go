package hashing

import (
	"context"
	"errors"
	"time"

	"glimpse/proxy/images/holdback"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"
)

const (
	// maxHurried limits the images that a node reads at full speed without a download.
	maxHurried = 4
	// bestRate is about the speed of sha512, in bytes per second. Nobody waits for a hash that can't end in time.
	bestRate = 1 << 30
)

// ErrUnchecked says that the first hash of an image has not ended yet.
var ErrUnchecked = image.Errorf(image.Conflict,
	"The node first compares the image with its hash. Try again later, or download the image.")

// IsUnchecked reports whether the record has a hash, and nothing proves yet that the current location has this data.
func IsUnchecked(c origin.Copies) bool {
	m, _ := c.Record()
	return !c.Hashed && c.Object.Size > 0 && hasHash(m)
}

// IsReading reports whether clients read an unhashed image through this node now.
func (s *Service) IsReading(imageID string) bool {
	s.cached.mu.Lock()
	defer s.cached.mu.Unlock()
	for _, j := range s.cached.mu.jobs {
		if j.object.ImageID() == imageID && (j.running || time.Since(j.touched) < abandonedAfter) {
			return true
		}
	}
	return false
}

// Check is the view of one reader on the job that compares a location with its record.
type Check struct {
	cached *cachedImages
	job    *sharedJob
}

// Follow joins the job for data that IsUnchecked. The job calls open for chunks that the cache lacks.
func (s *Service) Follow(data origin.Copies, open holdback.OpenFunc) Check {
	m, l := data.Record()
	c := s.cached
	c.mu.Lock()
	defer c.mu.Unlock()
	j := c.findLocked(data.Object)
	//mutate:false TestCheckUsesPresentRecord
	if j.job != nil && !newComparedRecord(j.job.image).equals(newComparedRecord(m)) {
		c.removeLocked(j)
		j = c.findLocked(data.Object)
	}
	c.setRecordLocked(j, m, l)
	j.open = open
	return Check{c, j}
}

// Allow implements holdback.Check.Allow. A reader may send the chunk that the job hashes next. The cache keeps the
// chunks ahead of a reader, but may evict those behind it at once.
func (c Check) Allow(ctx context.Context, pos int64) (allowed int64, err error) {
	g, j := c.cached.s.cfg.Geometry, c.job
	err = c.await(ctx, g.ChunkOffset(g.ChunkIndex(pos)), func() bool {
		allowed = g.ChunkOffset(g.ChunkIndex(j.hashed) + 1)
		return allowed > pos
	})
	return allowed, err
}

// Wait implements holdback.Check.Wait.
func (c Check) Wait(ctx context.Context) error {
	return c.await(ctx, c.job.object.Size, func() bool { return c.job.passed })
}

// Finish hashes all data at full speed, also after it has returned. It returns nil when the hash agrees, and other
// nodes can know that. All callers together wait at most for patience, and then get ErrUnchecked.
func (c Check) Finish(ctx context.Context, patience time.Duration) error {
	j := c.job
	began, left, ok := c.hurry()
	if !ok {
		return ErrUnchecked
	}
	if left > int64(patience.Seconds()*bestRate) {
		patience = 0
	}
	wait, cancel := context.WithDeadline(ctx, began.Add(patience))
	defer cancel()
	err := c.await(wait, j.object.Size, func() bool { return j.over })
	if errors.Is(err, context.DeadlineExceeded) && wait.Err() != nil && ctx.Err() == nil {
		return ErrUnchecked
	}
	return err
}

// hurry returns since when the job runs at full speed, and the bytes that it lacks. ok is false if too many jobs do.
func (c Check) hurry() (began time.Time, left int64, ok bool) {
	c.cached.mu.Lock()
	defer c.cached.mu.Unlock()
	j, others := c.job, 0
	for _, o := range c.cached.mu.jobs {
		if o.running && !o.hurried.IsZero() {
			others++
		}
	}
	if j.hurried.IsZero() && (others < maxHurried || j.isJudged) {
		j.hurried = time.Now()
	}
	return j.hurried, j.object.Size - j.hashed, !j.hurried.IsZero()
}

// await makes the job hash the first needed bytes, and waits until isDone, which runs under the lock, returns true.
// Only a failure during this wait ends it, because the store may be back since an earlier one.
func (c Check) await(ctx context.Context, needed int64, isDone func() bool) error {
	c.cached.mu.Lock()
	failures := c.job.failures
	c.cached.mu.Unlock()
	for {
		changed, err := c.look(needed, failures, isDone)
		if changed == nil {
			return origin.UserError(err)
		}
		select {
		case <-changed:
		case <-c.cached.ctx.Done():
			return origin.Unavailable(c.cached.ctx.Err())
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// look returns a channel if the reader must wait.
func (c Check) look(needed int64, failures int, isDone func() bool) (changed <-chan struct{}, err error) {
	c.cached.mu.Lock()
	defer c.cached.mu.Unlock()
	j := c.job
	switch {
	//mutate:replace TestReadersShareVerdictOfOneJob j.refusal != nil => false
	case j.refusal != nil:
		return nil, j.refusal
	case isDone():
		return nil, nil
	case j.failures > failures:
		return nil, j.failure
	}
	if needed > j.needed || !j.running {
		j.needed, j.touched = max(j.needed, needed), time.Now()
		c.cached.wakeLocked(j)
	}
	return j.changed, nil
}
