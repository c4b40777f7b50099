package pull

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"glimpse/registry/base/pause"
)

// scheduler distributes the missing chunks to the workers. Chunks that are done are never requested again.
type scheduler struct {
	mu           sync.Mutex
	pending      []chunkRange
	active       map[*task]struct{}
	done         []bool
	corruptFrom  map[int][]*node // nodes that sent a corrupt copy of the chunk, once for each copy
	remaining    int             // chunks that are not done
	lastProgress time.Time       // time of the last finished chunk
	timer        chunkTimer
	changed      chan struct{} // closed and replaced at each change
}

// chunkTimer estimates the time that a connection needs for a whole chunk.
type chunkTimer struct {
	chunks float64       // the last whole chunk and the parts since then
	took   time.Duration // their time
}

// minChunks limits the estimate after a few bytes, whose time is mostly latency.
const minChunks = 1.0 / 256

// add notes a transfer. share is below 1 for the last chunk of an image, and for a chunk that another transfer has begun.
func (c *chunkTimer) add(share float64, took time.Duration) {
	if share >= 1 {
		*c = chunkTimer{}
	}
	c.chunks, c.took = c.chunks+share, c.took+took
}

func (c *chunkTimer) perChunk() time.Duration {
	return time.Duration(float64(c.took) / max(c.chunks, minChunks))
}

// chunkRange is a range of adjacent chunks; to is exclusive.
type chunkRange struct{ from, to int }

// task is a chunkRange that a worker fetches. Another worker can get its end. scheduler.mu protects what follows.
type task struct {
	from   int
	node   *node
	cancel context.CancelCauseFunc // cancels the transfer

	next, to     int // current chunk and end of the range
	chunkStarted time.Time
	duplicated   bool // another task fetches the last chunk, too
}

// newScheduler creates a scheduler whose tasks do not cross a multiple of extent chunks.
func newScheduler(want []bool, extent int) *scheduler {
	s := &scheduler{active: map[*task]struct{}{}, corruptFrom: map[int][]*node{}, done: make([]bool, len(want)), lastProgress: time.Now(), changed: make(chan struct{})}
	for i, w := range want {
		s.done[i] = !w
		if !w {
			continue
		}
		s.remaining++
		if k := len(s.pending) - 1; k >= 0 && s.pending[k].to == i && i%extent != 0 {
			s.pending[k].to++
		} else {
			s.pending = append(s.pending, chunkRange{i, i + 1})
		}
	}
	return s
}

func (s *scheduler) notifyLocked() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// An idle worker gets half of a task with many chunks, or of a slow one. The data already sent for this half is lost.
const (
	minSplitChunks = 4 // chunks
	splitDelay     = 500 * time.Millisecond
)

// duplicateDelay is the age at which an idle worker also requests a chunk: on slow links, twice the time of a whole chunk.
const duplicateDelay = 2 * time.Second

// nextTask returns the next task and the nodes to avoid for it: a pending one, half of an active one, or a duplicate of
// the oldest current chunk. It waits for a task, and returns nil when all chunks are done.
func (s *scheduler) nextTask(ctx context.Context) (*task, avoidList, error) {
	tick := time.Tick(duplicateDelay / 4)
	for {
		s.mu.Lock()
		if s.remaining == 0 {
			s.mu.Unlock()
			return nil, avoidList{}, nil
		}
		t, avoid := s.pickTaskLocked(time.Now())
		changed := s.changed
		s.mu.Unlock()
		if t != nil {
			return t, avoid, nil
		}
		select {
		case <-changed:
		case <-tick:
		case <-ctx.Done():
			return nil, avoidList{}, context.Cause(ctx)
		}
	}
}

// avoidList contains the nodes that sent a corrupt copy of a chunk, and the node that is slow to send it.
type avoidList struct {
	corrupt []*node
	slow    *node
}

func (s *scheduler) pickTaskLocked(now time.Time) (*task, avoidList) {
	if len(s.pending) > 0 {
		span := s.pending[0]
		s.pending = s.pending[1:]
		return s.startTaskLocked(span, now), avoidList{corrupt: s.corruptFrom[span.from]}
	}
	var longest, oldest *task
	for t := range s.active {
		switch rest := t.to - t.next; {
		case rest > 1 && (rest >= minSplitChunks || now.Sub(t.chunkStarted) >= splitDelay):
			if longest == nil || rest > longest.to-longest.next {
				longest = t
			}
		case rest == 1 && !t.duplicated && now.Sub(t.chunkStarted) >= max(duplicateDelay, 2*s.timer.perChunk()) && (oldest == nil || t.chunkStarted.Before(oldest.chunkStarted)):
			oldest = t
		}
	}
	switch {
	case longest != nil:
		end := longest.to
		longest.to -= (longest.to - longest.next) / 2
		return s.startTaskLocked(chunkRange{longest.to, end}, now), avoidList{slow: longest.node}
	//mutate:false TestSlowNodeDoesNotDelayDownload
	case oldest != nil:
		oldest.duplicated = true
		t := s.startTaskLocked(chunkRange{oldest.next, oldest.to}, now)
		t.duplicated = true
		return t, avoidList{s.corruptFrom[t.from], oldest.node}
	}
	return nil, avoidList{}
}

func (s *scheduler) startTaskLocked(span chunkRange, now time.Time) *task {
	t := &task{from: span.from, next: span.from, to: span.to, chunkStarted: now}
	s.active[t] = struct{}{}
	return t
}

// assignNode sets the node of a task and returns the end of its range. cancel is called if others finish its chunks.
func (s *scheduler) assignNode(t *task, n *node, cancel context.CancelCauseFunc) (to int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t.node, t.cancel = n, cancel
	s.cancelIfDoneLocked(t)
	return t.to
}

// errOvertaken cancels a transfer after other workers have finished its chunks.
var errOvertaken = errors.New("other nodes have sent all chunks")

func (s *scheduler) cancelIfDoneLocked(t *task) {
	if t.cancel != nil && !slices.Contains(s.done[t.next:t.to], false) {
		t.cancel(errOvertaken)
	}
}

// isWanted reports whether the task must still fetch chunk i.
func (s *scheduler) isWanted(t *task, i int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return i < t.to && !s.done[i]
}

// finishChunk records that a task has written a chunk. share is the part of a whole chunk that the task has received for
// it. The result is false if another task was faster.
func (s *scheduler) finishChunk(t *task, i int, share float64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := !s.done[i]
	if first {
		s.done[i] = true
		s.remaining--
	}
	now := time.Now()
	s.timer.add(share, now.Sub(t.chunkStarted))
	t.next, t.chunkStarted, s.lastProgress = i+1, now, now
	for other := range s.active {
		if other != t && other.next <= i && i < other.to {
			s.cancelIfDoneLocked(other)
		}
	}
	s.notifyLocked()
	return first
}

// rejectChunk schedules a chunk again after a corrupt copy. It returns the number of corrupt copies so far.
func (s *scheduler) rejectChunk(t *task, i int, n *node) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.corruptFrom[i] = append(s.corruptFrom[i], n)
	t.next, t.chunkStarted = i+1, time.Now()
	if !s.done[i] && !s.isAssignedLocked(i) {
		s.pending = slices.Insert(s.pending, 0, chunkRange{i, i + 1})
	}
	s.notifyLocked()
	return len(s.corruptFrom[i])
}

// releaseTask ends a task. Its remaining chunks are pending again.
func (s *scheduler) releaseTask(t *task) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.active, t)
	var back []chunkRange
	for i := t.next; i < t.to; i++ {
		switch {
		case s.done[i] || s.isAssignedLocked(i):
		case len(back) > 0 && back[len(back)-1].to == i:
			back[len(back)-1].to++
		default:
			back = append(back, chunkRange{i, i + 1})
		}
	}
	s.pending = slices.Insert(s.pending, 0, back...)
	s.notifyLocked()
}

// isAssignedLocked reports whether an active task will fetch chunk i. This task may then be duplicated again.
func (s *scheduler) isAssignedLocked(i int) bool {
	for t := range s.active {
		if t.next <= i && i < t.to {
			t.duplicated = false
			return true
		}
	}
	return false
}

// idleTime returns the time since the last finished chunk.
func (s *scheduler) idleTime() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.lastProgress)
}

// awaitChunk waits until chunk i is done.
func (s *scheduler) awaitChunk(ctx context.Context, i int) error {
	for {
		s.mu.Lock()
		done, changed := s.done[i], s.changed
		s.mu.Unlock()
		if done {
			return nil
		}
		if err := pause.Until(ctx, changed); err != nil {
			return err
		}
	}
}
