package pause

import (
	"context"
	"slices"
	"sync"
)

// Slots limit how many tasks run at the same time. Others wait. The next one belongs to the project with the fewest
// running ones, and no project has more than its share: so none can block the others. Tasks without a project may
// use all slots.
type Slots struct {
	mu      sync.Mutex
	free    int
	share   int            // most slots of a project
	used    map[string]int // slots by project
	waiting []*waiter      // oldest first
}

type waiter struct {
	project  string
	admitted chan struct{} // closed when it has its slot
}

// NewSlots returns n slots, of which a project gets at most share.
func NewSlots(n, share int) *Slots { return &Slots{free: n, share: share, used: map[string]int{}} }

// Take takes a slot if the project may have one now.
func (s *Slots) Take(project string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	ok := s.canTakeLocked(project)
	if ok {
		s.free--
		s.used[project]++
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
	return s.free > 0 && (project == "" || s.used[project] < s.share)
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
			if s.canTakeLocked(w.project) && (next < 0 || s.used[w.project] < s.used[s.waiting[next].project]) {
				next = i
			}
		}
		if next < 0 {
			return
		}
		w := s.waiting[next]
		s.waiting = slices.Delete(s.waiting, next, next+1)
		s.free--
		s.used[w.project]++
		close(w.admitted)
	}
}
