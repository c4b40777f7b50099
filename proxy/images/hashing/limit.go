package hashing

import (
	"context"
	"io"
	"sync/atomic"
	"time"

	"glimpse/registry/base/pause"

	"golang.org/x/sync/semaphore"
)

// Limit bounds how many goroutines hash at the same time. Each upload has three of them, and they never
// wait. Without a limit, 100 uploads would put 300 goroutines in front of every request that waits for a
// processor.
//
// One upload may use all processors. Several uploads leave one processor to requests.
type Limit struct {
	processors int64
	slots      *semaphore.Weighted
	jobs       atomic.Int64
}

// NewLimit returns a Limit for a number of processors.
func NewLimit(processors int) *Limit {
	l := &Limit{processors: int64(max(processors, 1))}
	l.slots = semaphore.NewWeighted(l.processors * l.slotsPerGoroutine(1))
	return l
}

// slotsPerGoroutine returns the slots that one goroutine needs while there are n jobs.
func (l *Limit) slotsPerGoroutine(n int64) int64 {
	if l.processors == 1 {
		return 1
	}
	if n > 1 {
		return l.processors
	}
	return l.processors - 1
}

// Run calls hash when a processor is free for it. Calls run in order. hash must take only milliseconds.
func (l *Limit) Run(hash func()) {
	n := l.slotsPerGoroutine(l.jobs.Load())
	_ = l.slots.Acquire(context.Background(), n) // fails only when its context ends
	defer l.slots.Release(n)
	hash()
}

// StartJob counts an upload or a background job while it has data to hash.
func (l *Limit) StartJob() { l.jobs.Add(1) }

// EndJob ends the job of StartJob.
func (l *Limit) EndJob() { l.jobs.Add(-1) }

// Jobs returns the number of jobs that have data to hash.
func (l *Limit) Jobs() int { return int(l.jobs.Load()) }

const (
	// yieldBytes is the amount of data that the queue hashes before it lets uploads go first again.
	yieldBytes = 4 << 20
	// yieldTime is the longest wait for uploads. So the queue always reaches 40 MiB/s, however many there are.
	yieldTime = 100 * time.Millisecond
	yieldStep = 5 * time.Millisecond
)

// lowPriorityWriter delays the hashing of the queue while uploads have data to hash.
type lowPriorityWriter struct {
	ctx   context.Context
	limit *Limit
	w     io.Writer
	n     int // bytes since the last wait
}

func (p *lowPriorityWriter) Write(b []byte) (int, error) {
	if p.n += len(b); p.n >= yieldBytes {
		p.n = 0
		for range yieldTime / yieldStep {
			if p.limit.Jobs() == 0 {
				break
			}
			if err := pause.For(p.ctx, yieldStep); err != nil {
				return 0, err
			}
		}
	}
	return p.w.Write(b)
}
