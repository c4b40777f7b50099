package importing

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
)

// unclaimedLimit is the time after which any node takes a task for a store that it can't write to. The
// task then fails with a message. Otherwise it could wait for a store that no node has.
const unclaimedLimit = 24 * time.Hour

// canRun reports whether this node is the right one for a task. Every node reaches a store with a zone through the nodes of this
// zone. But unless the task is urgent, its download is left to a node that needs no WAN for one of its stores.
func (s *Service) canRun(t registry.TaskRun, urgent bool) bool {
	stores := parametersOf(t.Task).stores
	writes := func(store string) bool { return s.cfg.Uploader.CanWrite([]string{store}) }
	return (urgent || isLight(t) || slices.ContainsFunc(stores, writes)) &&
		!slices.ContainsFunc(stores, func(store string) bool { return !writes(store) && !s.hasZone(store) })
}

// accepts reports whether this node can run a task that no node runs, once the task has a slot.
func (s *Service) accepts(t registry.TaskRun) bool {
	waited := time.Since(t.UpdatedAt)
	return s.canRun(t, waited > s.cfg.StandInDelay) || waited > unclaimedLimit
}

// leavesToOthers reports whether work needs a sick store. This node would fail such work for good, and soon empty the queue. It
// still takes what no other node has taken for a long time, so that the work ends with the reason.
func (s *Service) leavesToOthers(sick []string, due time.Time, stores ...string) bool {
	return time.Since(due) < s.cfg.Patience && slices.ContainsFunc(stores, func(id string) bool { return slices.Contains(sick, id) })
}

// runQueue is one run of the import-queue. Its report counts the work that waits for a slot as left.
func (s *Service) runQueue(ctx, running context.Context) (registry.Report, error) {
	r, err := s.claim(ctx, running, "")
	if err == nil {
		s.queued.Store(int64(r.Kept))
	}
	r.Kept = s.Waiting()
	r.Seen = r.Done + r.Kept
	return r, err
}

// Waiting returns the number of imports and requested copies that wait for a slot. Each node that could run a task of
// the registry counts it.
func (s *Service) Waiting() int {
	if s.slots == nil { // a node in front of another Image service has the zero value
		return 0
	}
	return int(s.queued.Load()) + s.slots.Waiting() + s.copySlots.Waiting()
}

// claim starts the tasks and jobs that no node runs, as long as there are free slots. imageID limits them to one image.
// ctx is that of the claims, and running that of the work.
func (s *Service) claim(ctx, running context.Context, imageID string) (registry.Report, error) {
	nodes := []string{s.cfg.NodeID, sinceCopyJobs}
	if due, err := s.cfg.Registry.HasDueImports(ctx, s.jobStores(), nodes); !due {
		s.slots.SetQueued(nil)
		s.copySlots.SetQueued(nil)
		return registry.Report{}, err
	}
	var sick []string
	if s.cfg.SickStores != nil {
		sick = s.cfg.SickStores(ctx)
	}
	r, copyErr := s.claimCopies(ctx, running, imageID, sick)
	hasDelegate := s.cfg.Delegate.HasDelegate(ctx)
	accepts := func(t registry.TaskRun) bool {
		// After an outage, the lease of a running task has expired. That run continues, and it has the user's token.
		_, runsHere := s.leases.Load(registry.TaskLease{Task: t.ID, Lease: t.Lease})
		if runsHere || hasDelegate && s.runsAnywhere(t) {
			return false
		}
		//mutate:false TestSickNodeLeavesWorkToOthers
		if !isLight(t) && t.Node != s.cfg.NodeID && s.leavesToOthers(sick, t.UpdatedAt, parametersOf(t.Task).stores...) {
			return false
		}
		return (imageID == "" || t.ImageID == imageID && t.Resumed) && s.accepts(t)
	}
	for image.KindOf(copyErr) != image.Unavailable {
		// The first search takes a task that needs no slot. Otherwise it has seen all projects that wait.
		owners := map[string]string{} // by task, because ClaimTask can search several times
		t, ok, err := s.cfg.Registry.ClaimTask(ctx, nodes, func(t registry.TaskRun) bool {
			ok := accepts(t)
			if ok && !isLight(t) {
				owners[t.ID] = t.Owner
			}
			return ok && isLight(t)
		})
		if err == nil && !ok && imageID == "" {
			projects := slices.Collect(maps.Values(owners))
			if s.slots.SetQueued(projects); slices.ContainsFunc(projects, s.slots.CanTake) {
				hasTurn := func(t registry.TaskRun) bool { return accepts(t) && s.slots.CanTake(t.Owner) }
				t, ok, err = s.cfg.Registry.ClaimTask(ctx, nodes, hasTurn)
			}
		}
		if err != nil || !ok {
			r.Kept += len(owners)
			return r, cmp.Or(copyErr, err)
		}
		r.Count(true)
		j := &job{TaskRun: t, began: time.Now(), hasSlot: !isLight(t) && s.slots.Take(t.Owner)}
		if t.Resumed {
			j.began = t.CreatedAt
		}
		s.spawn(func() { s.runAndContinue(running, j) })
	}
	return r, copyErr
}
