package importing

import (
	"context"
	"slices"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
)

// succeed sets the result of a successful task.
func (s *Service) succeed(j *job) {
	j.Status, j.Message, j.ExpiresAt = registry.TaskSuccess, progressMessage(j.copied.Load()), s.taskExpiry()
	j.Result = map[string]any{"image_id": j.ImageID}
}

// taskExpiry returns the time until which the API shows a task that ends now.
func (s *Service) taskExpiry() *time.Time {
	return new(time.Now().UTC().Add(s.cfg.TaskTTL).Truncate(time.Second))
}

// end stores the result and releases the image in one transaction. Without an answer, another node claims the task.
func (s *Service) end(parent context.Context, j *job, cause error) {
	e := ending{Service: s, j: j, p: j.parameters(), failed: cause != nil}
	e.findNeededCopies(parent)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(parent), endTime)
	defer cancel()
	s.succeed(j)
	if cause != nil {
		j.Status, j.Result, j.Message = registry.TaskFailure, nil, userMessage(cause)
	}
	var m image.Image
	err := registry.OutlastOutage(ctx, func() (err error) { m, err = s.cfg.Registry.EndTask(ctx, j.TaskRun, e.change); return err })
	log := s.cfg.Log.With("image", j.ImageID, "task", j.ID, "method", string(e.p.method), "duration", time.Since(j.began).Seconds())
	if k := image.KindOf(err); cause == nil && (k == image.Invalid || k == image.Conflict) { // the image can't become active
		s.end(parent, j, err)
		return
	}
	if err != nil {
		log.Warn("the end of an import could not be stored: another node continues it", "error", err)
		return
	}
	s.cfg.Observe(e.p.method, cause == nil, time.Since(j.began))
	if cause != nil {
		log.Warn("an import has failed", "error", cause)
	} else {
		log.Info("imported an image", "stores", e.p.stores)
		if e.p.method == GlanceDirect { // staged data became a location without its access rights
			s.cfg.Locations.Share(ctx, m)
		}
	}
	s.cfg.Deleter.DeleteRemoved(ctx, m, e.removed)
}

// ending is the last transaction of a task.
type ending struct {
	*Service
	j      *job
	p      parameters
	failed bool

	wanted   map[string]bool // by store: a rule wants the copy, or the rules can't be asked
	unneeded map[string]bool // by store: no rule wants the copy, and it has no clones
	removed  []image.Location
}

// findNeededCopies asks the rules and the stores about the copies that the end of the task could remove. In doubt, a copy stays.
func (e *ending) findNeededCopies(parent context.Context) {
	e.wanted, e.unneeded = map[string]bool{}, map[string]bool{}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(parent), endTime)
	defer cancel()
	var m image.Image
	if registry.OutlastOutage(ctx, func() (err error) { m, err = e.cfg.Registry.Get(ctx, e.j.ImageID); return err }) != nil {
		return
	}
	m.Status = image.Active
	isWanted := func(store string) bool {
		wanted, err := e.rulesWant(ctx, m, store)
		//mutate:replace TestEndOfTaskRemovesOnlyUnneededCopies err != nil => false && err != nil
		return wanted || err != nil
	}
	for _, store := range e.p.stores {
		e.wanted[store] = isWanted(store)
		//mutate:replace TestFailureRemovesNoCopyThatOthersWant && !e.wanted[store] =>
		//mutate:replace TestFailureRemovesNoCopyThatOthersWant e.cfg.Deleter.CheckUnused(ctx, m, store) == nil => true
		e.unneeded[store] = e.failed && e.p.method == CopyImage && !e.wanted[store] && e.cfg.Deleter.CheckUnused(ctx, m, store) == nil
	}
	for _, l := range m.Locations { // one of them may be the staged data
		if st := e.cfg.Stores.Of(l); st != nil && e.p.method == GlanceDirect && !slices.Contains(e.p.stores, st.ID) {
			e.unneeded[st.ID] = !isWanted(st.ID)
		}
	}
}

// change releases the image and the jobs. x no longer has the task.
func (e *ending) change(x *registry.Imports) (err error) {
	e.removed = nil
	defer e.releaseJobs(x)
	m := x.Image
	if m == nil {
		return nil
	}
	switch holder := m.Properties[lockProperty]; {
	case holder == e.j.ID && len(x.Tasks) > 0:
		//mutate:delete TestRequestsJoinARunningCopy
		m.Properties[lockProperty] = x.Tasks[0].ID
	case holder == e.j.ID:
		delete(m.Properties, lockProperty)
	//mutate:false TestEndOfTaskRemovesOnlyUnneededCopies
	case x.Task(holder) == nil: // a Glance has taken the lock
		return nil
	}
	before := slices.Clone(m.Locations)
	if e.failed {
		err = e.revertImage(x)
	} else {
		err = e.finishImage(x)
	}
	for _, store := range listed(*m, importingProperty) {
		if !isWanted(x, store) {
			removeImporting(m, store)
		}
	}
	e.removed = slices.DeleteFunc(before, func(l image.Location) bool {
		return slices.ContainsFunc(m.Locations, func(o image.Location) bool { return o.ID == l.ID })
	})
	return err
}

// releaseJobs removes the jobs that no request needs any more. The node that runs such a job notices that, and stops.
func (e *ending) releaseJobs(x *registry.Imports) {
	for _, c := range slices.Clone(x.Jobs) {
		switch {
		case c.State == registry.CopyByRule, isWanted(x, c.Store):
		case c.State == registry.CopyDone && len(x.Tasks) > 0: // the job shows the other tasks that a request has made this copy
		case c.State != registry.CopyDone && e.wanted[c.Store] && x.Image != nil && x.Image.Status == image.Active:
			c.State, c.Task, c.Node = registry.CopyByRule, "", ""
		default:
			x.RemoveJob(c.Store)
		}
	}
	wakeTasks(x) // one of them may wait for the lock
}

// finishImage makes the image active. Staged data may be in a store that was not requested.
func (e *ending) finishImage(x *registry.Imports) error {
	m := x.Image
	if e.p.method == CopyImage {
		return nil
	}
	m.Locations = e.locationsWithout(m, func(store string) bool { return x.Job(store) == nil })
	//mutate:false TestEndOfTaskRemovesOnlyUnneededCopies
	if len(m.Locations) == 0 {
		return image.Errorf(image.Conflict, "The image has no data.")
	}
	if m.Status == image.Importing {
		return m.SetStatus(image.Active)
	}
	return nil
}

// revertImage removes the locations that only this import has added. Clients wait until each store is listed as done or as
// failed. So if the task itself has failed, all stores that miss the image afterwards count as failed.
func (e *ending) revertImage(x *registry.Imports) error {
	m, p := x.Image, e.p
	if !p.mustSucceed || !slices.ContainsFunc(p.stores, func(store string) bool { return isListed(*m, failedProperty, store) }) {
		for _, store := range p.stores {
			missesImage := m.Status == image.Importing || isListed(*m, importingProperty, store)
			if missesImage && !isWanted(x, store) {
				addListed(m, failedProperty, store)
			}
		}
	}
	switch {
	case p.method == CopyImage:
		others := e.locationsWithout(m, func(store string) bool {
			c := x.Job(store)
			//mutate:replace TestEndOfTaskRemovesOnlyUnneededCopies !isWanted(x, store) => true
			return c != nil && c.Task == e.j.ID && !isWanted(x, store)
		})
		//mutate:replace TestEndOfTaskRemovesOnlyUnneededCopies p.mustSucceed => true
		//mutate:replace TestEndOfTaskRemovesOnlyUnneededCopies len(others) > 0 => true
		if p.mustSucceed && len(others) > 0 {
			m.Locations = others
		}
	case m.Status == image.Importing:
		m.Locations = nil
		return m.SetStatus(image.Queued)
	}
	return nil
}

// locationsWithout returns the locations except the unneeded ones in the selected stores.
func (e *ending) locationsWithout(m *image.Image, selects func(store string) bool) []image.Location {
	return slices.DeleteFunc(slices.Clone(m.Locations), func(l image.Location) bool {
		st := e.cfg.Stores.Of(l)
		return st != nil && e.unneeded[st.ID] && selects(st.ID)
	})
}
