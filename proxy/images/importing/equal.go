package importing

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"glimpse/proxy/images/origin"
	"glimpse/registry"
)

// All hypervisors of a site send the same request at the same time. Each step of a task locks the image, and the copy itself
// would wait behind these steps. So equal requests share one task, and on one node also one transaction.

// sharesTask reports whether another caller's task can do the work of a request. No task works with the token of another user.
func (s *Service) sharesTask(r Request) bool {
	//mutate:replace TestTokenServesOnlyItsOwnRequest s.isTenantStore(st.ID) => false
	needsToken := func(st origin.Store) bool { return s.isTenantStore(st.ID) }
	return r.Method == CopyImage && r.IgnoresTask && !slices.ContainsFunc(s.cfg.Stores.Known(), needsToken)
}

// openCopy is the request of a running task.
type openCopy struct {
	Stores      []string
	MustSucceed bool
}

// openCopies returns the requests of the tasks that still wait for all their stores. A stored task from the time
// before copy jobs doesn't count until a node has resumed it, because it has no jobs for other zones.
func openCopies(x *registry.Imports) (all []openCopy) {
	for _, t := range x.Tasks {
		p := parametersOf(t.Task)
		hasEnded := func(store string) bool { return !isListed(*x.Image, importingProperty, store) }
		if p.method == CopyImage && (t.Resumed || t.Node == sinceCopyJobs) && !slices.ContainsFunc(p.stores, hasEnded) {
			all = append(all, openCopy{p.stores, p.mustSucceed})
		}
	}
	return all
}

// equalRequests lets the equal requests on this node take turns.
type equalRequests struct {
	sync.Mutex
	lines map[string]*requestLine
}

// requestLine has the waiting requests of one kind.
type requestLine struct {
	turn chan struct{} // its holder runs a request, and may use answered and err

	members  int // needs the mutex
	begun    int // number of the runs; needs the mutex
	answered int // number of the run that has returned err
	err      error
}

// run returns the result of a call of fn that has begun after the arrival of this request. So the answer is never outdated.
func (e *equalRequests) run(ctx context.Context, r Request, fn func() error) error {
	//mutate:replace TestDifferentRequestsShareNoAnswer r.Image.ID => ""
	key := fmt.Sprintf("%s %#v %t %t", r.Image.ID, r.Stores, r.AllStores, r.MustSucceed)
	e.Lock()
	l := e.lines[key]
	if l == nil {
		l = &requestLine{turn: make(chan struct{}, 1)}
		e.lines[key] = l
	}
	l.members++
	earlier := l.begun
	e.Unlock()
	defer func() {
		e.Lock()
		defer e.Unlock()
		if l.members--; l.members == 0 {
			delete(e.lines, key)
		}
	}()
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if l.answered > earlier {
		return l.err
	}
	e.Lock()
	l.begun++
	number := l.begun
	e.Unlock()
	err := fn()
	if ctx.Err() == nil {
		l.answered, l.err = number, err
	}
	return err
}
