package parallel

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/backends"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"

	"golang.org/x/sync/semaphore"
)

const (
	// jobBytes limits the images of the running jobs, and so their buffers. A larger image runs alone, because its
	// own requests are parallel.
	jobBytes = 128 << 20
	// maxJobs limits the running jobs for small images.
	maxJobs = 16
	// maxUnreported limits how far the work gets ahead of its report, which a killed command would lose.
	maxUnreported = 16 * maxJobs
	// narrowTime is the time for which all jobs run alone, after a store has failed beside other jobs.
	narrowTime = time.Minute
	// maxRetryDelay limits the wait for a store that names the time of the next attempt.
	maxRetryDelay = 10 * time.Second
)

// Job describes the work on one image. The zero value moves no data.
type Job struct {
	Size  int64 // of the data
	Alone bool  // the job may need all memory of the command

	Names []string // such as of the image and of its objects; jobs with a common name never overlap
}

// NewJob returns a job for the data of an image.
func NewJob(m image.Image) Job {
	j := Job{Alone: m.Size == nil, Names: []string{m.ID}}
	if m.Size != nil {
		j.Size = *m.Size
	}
	for _, l := range m.Locations { // all URLs that may lead to one object have the same key
		j.Names = append(j.Names, image.ParseObject(l.URL).Key)
	}
	return j
}

// Deletions returns n jobs that move no data, and of which only half as many as usual run at once. A deletion needs
// several transactions, and more of them would keep the requests of other clients waiting for the database.
func Deletions(n int) []Job { return slices.Repeat([]Job{{Size: 2 * jobBytes / maxJobs}}, n) }

// RunJobs calls work for several jobs at once, and report for one job after the other, in the order of the list. Jobs
// with the same image or a common object never overlap, and keep their order. work must be safe to repeat.
//
// An error of report ends all work. After the end of ctx, only the jobs that have succeeded are reported, and RunJobs
// returns the error of ctx if there are others.
func RunJobs(
	parent context.Context, jobs []Job, work func(context.Context, int) error, report func(int, error) error,
) error {
	r := &jobRun{work: work, room: semaphore.NewWeighted(jobBytes), began: time.Now()}
	defer r.running.Wait()
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	started := make(chan *startedJob, maxUnreported)
	r.running.Go(func() { r.startAll(ctx, jobs, started) })
	reported := 0
	for j := range started {
		if <-j.done; j.err != nil && ctx.Err() != nil {
			continue
		}
		if err := report(j.index, j.err); err != nil {
			cancel()
			for range started { // lets startAll end
			}
			return err
		}
		reported++
	}
	if reported < len(jobs) {
		return ctx.Err()
	}
	return nil
}

// jobRun is a running RunJobs.
type jobRun struct {
	work        func(context.Context, int) error
	room        *semaphore.Weighted
	running     sync.WaitGroup
	began       time.Time
	narrowUntil atomic.Int64 // a time.Duration since began
}

type startedJob struct {
	index int
	done  chan struct{}
	err   error
}

func (r *jobRun) startAll(ctx context.Context, jobs []Job, started chan<- *startedJob) {
	defer close(started)
	last := map[string]*startedJob{}
	for i, job := range jobs {
		for _, name := range job.Names {
			//mutate:replace TestJobsWithCommonObjectNeverOverlap before != nil => before != nil && false
			if before := last[name]; before != nil {
				<-before.done
			}
		}
		weight := min(max(job.Size, jobBytes/maxJobs), jobBytes)
		if job.Alone || time.Since(r.began) < time.Duration(r.narrowUntil.Load()) {
			weight = jobBytes
		}
		if r.room.Acquire(ctx, weight) != nil {
			return
		}
		j := &startedJob{index: i, done: make(chan struct{})}
		for _, name := range job.Names {
			last[name] = j
		}
		r.running.Go(func() {
			defer close(j.done)
			j.err = r.runOne(ctx, i, weight, len(jobs) > 1 && weight < jobBytes)
		})
		started <- j
	}
}

// runOne repeats a job alone if its store may have refused it because of the other jobs.
func (r *jobRun) runOne(ctx context.Context, i int, weight int64, hasOthers bool) error {
	err := r.work(ctx, i)
	if !hasOthers || !errors.Is(err, backends.ErrUnavailable) {
		r.room.Release(weight)
		return err
	}
	r.narrowUntil.Store(int64(time.Since(r.began) + narrowTime))
	r.room.Release(weight)
	if pause.For(ctx, min(backends.RetryDelay(err), maxRetryDelay)) != nil || r.room.Acquire(ctx, jobBytes) != nil {
		return err
	}
	defer r.room.Release(jobBytes)
	return r.work(ctx, i)
}
