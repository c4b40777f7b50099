package importing

import (
	"context"
	"errors"
	"slices"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
)

// sinceCopyJobs is the Node of tasks that every node may run.
// Databases contain this value, and the last release reads it.
const sinceCopyJobs = "+jobs"

// errParked ends the run of a task that waits. The end of a job, or the time, makes a node claim the task again.
var errParked = errors.New("the task waits")

const (
	noNodeInZone = "No node runs in the zone of the store, and no other node reaches the store."
	noNodeAtAll  = "No node can write to the store."
)

// step is the work that a task must do itself before it can plan again. The zero value means that the task is complete.
type step struct {
	convert []string // stores that get the raw disk of the image, in one transaction
	write   []string // stores that need the token of the user
	parked  bool
	failure error // ends the task
}

// reserveOrder adds the jobs of a task that has no data yet, so that any of its stores can be written first.
func (s *Service) reserveOrder(ctx context.Context, j *job, stores []string) error {
	_, _, err := s.cfg.Registry.UpdateImports(ctx, j.ImageID, func(x *registry.Imports) error {
		if x.Image == nil {
			return errDeleted
		}
		if err := j.checkLease(x); err != nil {
			return err
		}
		for _, store := range stores {
			if x.Job(store) == nil {
				x.Jobs = append(x.Jobs, &registry.CopyJob{Store: store, State: registry.CopyPlanned, Task: j.ID})
			}
		}
		return nil
	})
	return err
}

// plan compares the record with the request, adds the jobs for the missing stores, and parks the task if it must wait for them.
// One transaction does all this, so the task misses the end of no job.
func (s *Service) plan(ctx context.Context, j *job, p parameters) (next step, err error) {
	absent := map[string]bool{}
	for _, store := range p.stores {
		if absent[store], err = s.isAbsent(ctx, store); err != nil {
			return next, err
		}
	}
	var copied int64
	_, _, err = s.cfg.Registry.UpdateImports(ctx, j.ImageID, func(x *registry.Imports) error {
		pl := planner{Service: s, x: x, j: j, p: p, absent: absent}
		if err := pl.shareLock(); err != nil {
			return err
		}
		var err error
		next, err = pl.decide()
		copied = copiedBytes(x, p.stores)
		return err
	})
	if err == nil && copied > 0 {
		j.copied.Store(copied)
	}
	return next, err
}

// planner is one transaction of plan.
type planner struct {
	*Service
	x      *registry.Imports
	j      *job
	p      parameters
	absent map[string]bool // by store
}

// shareLock returns Gone unless this node runs the task, and a task of Glimpse has the lock of the image.
func (pl planner) shareLock() error {
	x := pl.x
	if x.Image == nil {
		return errDeleted
	}
	if err := pl.j.checkLease(x); err != nil {
		return err
	}
	//mutate:false TestGlanceKeepsTheLockThatItHasTaken
	if x.Task(x.Image.Properties[lockProperty]) == nil {
		return errTakenOver
	}
	for _, t := range x.Tasks {
		if t.Node == "" && len(x.Tasks) > 1 {
			t.Node = sinceCopyJobs
		}
	}
	return nil
}

func (pl planner) decide() (next step, err error) {
	m, p := pl.x.Image, pl.p
	var missing []string
	failed := 0
	for _, store := range p.stores {
		switch has, reason := pl.inspect(store); {
		case reason != "":
			next.failure = image.Errorf(image.Unavailable, "%s", reason)
			failed++
		case !has:
			missing = append(missing, store)
		}
	}
	if failed == len(p.stores) || failed > 0 && p.mustSucceed {
		return next, nil
	}
	if pl.needsConversion(missing) {
		return pl.awaitConversion(missing), nil
	}
	next = step{}
	for _, store := range missing {
		if pl.request(store) == registry.CopyPlanned {
			next.write = append(next.write, store)
		}
	}
	if len(missing) == 0 || len(next.write) > 0 {
		return next, nil
	}
	// A site can be away for an hour, and the image needs only one store.
	onlySites := !slices.ContainsFunc(missing, func(store string) bool { return !pl.hasZone(store) })
	//mutate:replace TestPlanFollowsRecordAndJobs !p.mustSucceed => true
	//mutate:replace TestPlanFollowsRecordAndJobs failed+len(missing) < len(p.stores) => true
	if m.Status == image.Importing && !p.mustSucceed && failed+len(missing) < len(p.stores) && onlySites {
		err = m.SetStatus(image.Active)
	}
	return pl.park(pl.cfg.Patience / checksInPatience), err
}

// checksInPatience is how often a parked task looks at its jobs within Config.Patience. Each look keeps the lock valid.
const checksInPatience = 12

// inspect reports whether a store has got the image, or else why it has failed; "": it may still get the image.
func (pl planner) inspect(store string) (has bool, failure string) {
	x := pl.x
	c, waits := x.Job(store), isListed(*x.Image, importingProperty, store)
	switch {
	case len(pl.cfg.Stores.In(*x.Image, store)) > 0:
		if c != nil && c.State == registry.CopyPlanned {
			c.State, c.Copied = registry.CopyDone, pl.j.written(store)
		}
		//mutate:false TestFailureRemovesNoCopyThatALaterRequestHasFound
		if c != nil && c.Task != pl.j.ID {
			c.Task = registry.SeveralTasks
		}
		removeImporting(x.Image, store)
		return true, ""
	case c == nil:
	//mutate:false TestPlanFollowsRecordAndJobs
	case c.State == registry.CopyDone && !waits: // somebody has removed the copy since
		return true, ""
	case c.State == registry.CopyFailed && !waits: // a new request for the store would have added it to the list
		return false, c.Failure
	case c.State == registry.CopyRequested && !c.Due.After(x.Now):
		return false, pl.checkUnclaimed(c)
	}
	return false, ""
}

// checkUnclaimed fails a job that has waited too long for a node, and returns the reason.
func (pl planner) checkUnclaimed(c *registry.CopyJob) (failure string) {
	x := pl.x
	switch {
	case pl.absent[c.Store] && c.Stalled.IsZero():
		c.Stalled, c.Failure = x.Now, noNodeInZone
	case !pl.absent[c.Store] && c.Failure == noNodeInZone: // the job only waits for its turn
		c.Stalled, c.Failure = time.Time{}, ""
	}
	switch {
	case !c.Stalled.IsZero() && x.Now.Sub(c.Stalled) > pl.cfg.Patience:
		failure = c.Failure
	case x.Now.Sub(c.Due) > unclaimedLimit:
		failure = noNodeAtAll
	default:
		return ""
	}
	failStore(x, c.Store, failure)
	return failure
}

// needsConversion reports whether the task must try to make the image a raw disk. A job shows that a task has tried it.
func (pl planner) needsConversion(missing []string) bool {
	untried := slices.DeleteFunc(slices.Clone(missing), func(store string) bool {
		c := pl.x.Job(store)
		return c != nil && (c.State == registry.CopyRequested || c.State == registry.CopyPlanned)
	})
	return pl.p.method == CopyImage && !pl.j.triedDisk && pl.cfg.Uploader.StoresDisk(*pl.x.Image, untried)
}

// awaitConversion lets one task at a time convert the image: the one with the lock. A parked task gives its lock away.
func (pl planner) awaitConversion(missing []string) step {
	properties := pl.x.Image.Properties
	//mutate:false TestRequestsConvertAnImageOnce
	if holder := pl.x.Task(properties[lockProperty]); holder.ID != pl.j.ID && holder.Lease != "" {
		return pl.park(pl.cfg.Poll)
	}
	properties[lockProperty] = pl.j.ID
	return step{convert: missing}
}

// request adds the job for a missing store, or joins it. It returns the state of the job.
func (pl planner) request(store string) registry.CopyState {
	x, j := pl.x, pl.j
	wasListed := isListed(*x.Image, importingProperty, store)
	addListed(x.Image, importingProperty, store)
	c := x.Job(store)
	if c == nil {
		c = &registry.CopyJob{Store: store}
		x.Jobs = append(x.Jobs, c)
	}
	switch c.State {
	case "", registry.CopyDone, registry.CopyFailed:
		*c = registry.CopyJob{ImageID: c.ImageID, Store: store, Task: j.ID}
	case registry.CopyByRule: // a running copy continues
		c.Attempts, c.Stalled, c.Failure = 0, time.Time{}, ""
	case registry.CopyRequested:
		if !wasListed && c.Lease == "" { // the job has waited for its place in the list
			c.Due = x.Now
		}
	}
	// The mark outlasts a failure of this task: its client may still use the copy as soon as the record lists it.
	//mutate:false TestFailureRemovesNoCopyThatOthersWant
	if c.Task != j.ID {
		c.Task = registry.SeveralTasks
	}
	switch {
	case pl.isTenantStore(store):
		c.State = registry.CopyPlanned
	case c.State != registry.CopyRequested:
		c.State, c.Project = registry.CopyRequested, j.Owner
		if c.Lease == "" {
			c.Due = x.Now
		}
		if pl.absent[store] {
			c.Stalled, c.Failure = x.Now, noNodeInZone
		}
		switch {
		case !pl.cfg.Uploader.CanWrite([]string{store}):
		case j.hasSlot && pl.p.method == CopyImage, pl.copySlots.CanTake(j.Owner):
			c.Node = pl.cfg.NodeID
		default: // until a node reports progress
			x.Task(j.ID).Message = waitingMessage
		}
	}
	return c.State
}

func (pl planner) park(wait time.Duration) step {
	parkTask(pl.x, pl.j, wait)
	pl.x.Task(pl.j.ID).NeedsToken = false
	return step{parked: true}
}

// parkTask ends the lease of a task. The wait does not count as an attempt.
func parkTask(x *registry.Imports, j *job, wait time.Duration) {
	//mutate:replace TestTaskPlansOnlyWithLeaseAndLock t.Lease == j.Lease => true
	if t := x.Task(j.ID); t != nil && t.Lease == j.Lease {
		t.Lease, t.Due, t.Attempts = "", x.Now.Add(wait), t.Attempts-1
	}
}

// wakeTasks makes the parked tasks due.
func wakeTasks(x *registry.Imports) {
	for _, t := range x.Tasks {
		if t.Lease == "" {
			t.Due = x.Now
		}
	}
}

// failStore ends the job for a store, for all requests that wait for it.
func failStore(x *registry.Imports, store, reason string) {
	c := x.Job(store)
	if c == nil {
		c = &registry.CopyJob{Store: store}
		x.Jobs = append(x.Jobs, c)
	}
	c.State, c.Lease, c.Failure = registry.CopyFailed, "", reason
	removeImporting(x.Image, store)
	addListed(x.Image, failedProperty, store)
	wakeTasks(x)
}

// isWanted reports whether a running task has a store in its request.
func isWanted(x *registry.Imports, store string) bool {
	return slices.ContainsFunc(x.Tasks, func(t *registry.ImportTask) bool { return slices.Contains(parametersOf(t.Task).stores, store) })
}

// copiedBytes returns the progress of the jobs for some stores.
func copiedBytes(x *registry.Imports, stores []string) (n int64) {
	for _, c := range x.Jobs {
		if slices.Contains(stores, c.Store) {
			n += c.Copied
		}
	}
	return n
}
