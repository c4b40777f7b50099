package pause

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"
)

const (
	// maxRemembered limits the projects whose last turn Slots know.
	maxRemembered = 10_000
	// queuedFor ends the effect of SetQueued, so that a queue that has stopped keeps no slot free.
	queuedFor = 15 * time.Second
)

// Slots limit how many tasks run at the same time. Others wait. The next slot belongs to the project with the fewest
// running tasks, and such projects take turns. No project has more than its share: so none can block the others. Tasks
// without a project may use all slots.
type Slots struct {
	mu       sync.Mutex
	free     int
	share    int            // most slots of a project
	used     map[string]int // slots by project
	waiting  []*waiter      // oldest first
	turn     int64          // counts the slots that were taken
	lastTurn map[string]int64
	queued   []string // see SetQueued
	expiry   *time.Timer
}

type waiter struct {
	project  string
	admitted chan struct{} // closed when it has its slot
}

// NewSlots returns n slots, of which a project gets at most share.
func NewSlots(n, share int) *Slots {
	return &Slots{free: n, share: share, used: map[string]int{}, lastTurn: map[string]int64{}}
}

// SetQueued names the projects whose tasks wait elsewhere, such as in a database. A slot stays free for such a project
// when its turn has come. The caller takes these slots, and calls SetQueued again after each change.
func (s *Slots) SetQueued(projects []string) {
	projects = slices.Compact(slices.Sorted(slices.Values(projects)))
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.expiry != nil {
		s.expiry.Stop()
	}
	if s.queued = projects; len(projects) > 0 {
		s.expiry = time.AfterFunc(queuedFor, func() { s.SetQueued(nil) })
	}
	s.admitLocked()
}

// Waiting returns the number of callers in Wait.
func (s *Slots) Waiting() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.waiting)
}

// Take takes a slot if the project may have one now.
func (s *Slots) Take(project string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	ok := s.canTakeLocked(project)
	if ok {
		s.takeLocked(project)
	}
	return ok
}

// CanTake reports whether Take would succeed.
func (s *Slots) CanTake(project string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.canTakeLocked(project)
}

func (s *Slots) canTakeLocked(project string) bool {
	if s.free == 0 || !s.isBelowShareLocked(project) {
		return false
	}
	ahead := 0
	for _, other := range s.queued {
		if s.isBelowShareLocked(other) && s.precedesLocked(other, project) {
			ahead++
		}
	}
	return ahead < s.free
}

func (s *Slots) isBelowShareLocked(project string) bool {
	return project == "" || s.used[project] < s.share
}

func (s *Slots) precedesLocked(a, b string) bool {
	return cmp.Or(cmp.Compare(s.used[a], s.used[b]), cmp.Compare(s.lastTurn[a], s.lastTurn[b])) < 0
}

func (s *Slots) takeLocked(project string) {
	if len(s.lastTurn) >= maxRemembered {
		clear(s.lastTurn)
	}
	s.free--
	s.used[project]++
	s.turn++
	s.lastTurn[project] = s.turn
}

// Wait takes a slot as soon as the project may have one. It returns false if ctx ends first, or if too many callers wait. The
// parameter most limits their number, and one project may have half of them; 0: no limit.
func (s *Slots) Wait(ctx context.Context, project string, most int) bool {
	w := &waiter{project, make(chan struct{})}
	s.mu.Lock()
	own := 0
	for _, o := range s.waiting {
		if o.project == project {
			own++
		}
	}
	if most > 0 && (len(s.waiting) >= most || own >= most/2) {
		s.mu.Unlock()
		return false
	}
	s.waiting = append(s.waiting, w)
	s.admitLocked()
	s.mu.Unlock()
	select {
	case <-w.admitted:
		return true
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.waiting, w)
	if i >= 0 {
		s.waiting = slices.Delete(s.waiting, i, i+1)
	}
	return i < 0 // it was admitted in the meantime
}

// Release returns a slot of the project.
func (s *Slots) Release(project string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free++
	if s.used[project]--; s.used[project] == 0 {
		delete(s.used, project)
	}
	s.admitLocked()
}

// admitLocked gives the free slots to waiting tasks.
func (s *Slots) admitLocked() {
	for {
		next := -1
		for i, w := range s.waiting {
			if s.canTakeLocked(w.project) && (next < 0 || s.precedesLocked(w.project, s.waiting[next].project)) {
				next = i
			}
		}
		if next < 0 {
			return
		}
		w := s.waiting[next]
		s.waiting = slices.Delete(s.waiting, next, next+1)
		s.takeLocked(w.project)
		close(w.admitted)
	}
}
