package importing

import (
	"context"
	"fmt"
	"slices"
	"time"

	"glimpse/proxy/images/operations"
	"glimpse/registry"
	"glimpse/registry/delegate"
	"glimpse/registry/image"
)

// All sites copy a new image at the same time, and each step locks this image. So a far node only moves the data. Its delegate runs
// the transactions, and the nodes near the database run the tasks that wait for copies.

// delegatedSteps call the methods with the same names, on the delegate or on this node.
type delegatedSteps struct {
	inspectLock func(context.Context, lockQuery) (lockState, error)
	startCopy   func(context.Context, copyStart) (registry.Task, error)
	claimJob    func(context.Context, jobClaim) (*claimedJob, error)
	renewJob    func(context.Context, copyReport) (registry.CopyState, error)
	recordCopy  func(context.Context, committedCopy) (image.Image, error)
	endJob      func(context.Context, copyReport) (bool, error)
}

func (s *Service) defineSteps() delegatedSteps {
	d := s.cfg.Delegate
	return delegatedSteps{
		inspectLock: d.Define(delegate.Operation[lockQuery, lockState]{Name: "inspect lock", Run: s.inspectLock, Repeatable: true}),
		startCopy: d.Define(delegate.Operation[copyStart, registry.Task]{
			Name: "start copy", Run: s.startCopy, Errors: []error{errLockChanged},
			Recover: func(ctx context.Context, _ string, c copyStart) (registry.Task, error) {
				_, _ = s.announceRecord(ctx, c.Task.ImageID) // after an error, cached records expire
				return s.cfg.Registry.Task(ctx, c.Task.ID)
			},
		}),
		claimJob: d.DefineIdempotent("claim job", s.claimJob),
		renewJob: d.Define(delegate.Operation[copyReport, registry.CopyState]{Name: "renew job", Run: s.renewJob, Repeatable: true}),
		recordCopy: d.Define(delegate.Operation[committedCopy, image.Image]{
			Name: "record copy", Run: s.recordCopy, Errors: append(operations.CopyRefusals(), errOtherWish),
			Recover: func(ctx context.Context, _ string, c committedCopy) (image.Image, error) {
				return s.announceRecord(ctx, c.Report.Job.ImageID)
			},
		}),
		endJob: d.Define(delegate.Operation[copyReport, bool]{
			Name: "end job", Run: s.endJob,
			Recover: func(_ context.Context, _ string, r copyReport) (bool, error) {
				return r.Outcome == copyFailed, nil
			},
		}),
	}
}

// announceRecord reads a record, and invalidates it on all nodes. A delegate may have failed before this step.
func (s *Service) announceRecord(ctx context.Context, id string) (image.Image, error) {
	return s.cfg.Registry.Update(ctx, id, func(*image.Image) error { return nil })
}

// requireStores makes a delegate give a call back if it could not recognize the locations in the caller's stores.
func (s *Service) requireStores(ctx context.Context, stores ...string) error {
	if _, isCall := registry.CallOf(ctx); !isCall {
		return nil
	}
	for _, id := range stores {
		//mutate:replace TestDelegateNeedsTheStore st == nil || st.ID != id => st == nil && false
		if st := s.cfg.Stores.Find(ctx, image.LocationIn(id, "")); st == nil || st.ID != id {
			return fmt.Errorf("this node does not know the store %.64q", id)
		}
	}
	return nil
}

// runsAnywhere reports whether a far node can leave a task to the nodes near the database.
func (s *Service) runsAnywhere(t registry.TaskRun) bool {
	lacksZone := func(store string) bool { return !s.hasZone(store) }
	//mutate:false TestFarNodesLockNoImage
	return isLight(t) && t.Node == sinceCopyJobs && !t.NeedsToken && !slices.ContainsFunc(parametersOf(t.Task).stores, lacksZone)
}

type copyStart struct {
	Task registry.TaskRun
	Lock lockRequest
}

func (s *Service) startOnDelegate(ctx context.Context, c copyStart) (registry.Task, error) {
	task, err := s.delegated.startCopy(ctx, c)
	if err != nil {
		return c.Task.Task, s.unlessStored(ctx, c.Task.ID, err)
	}
	s.continueInBackground(task.ImageID)
	return task, nil
}

func (s *Service) startCopy(ctx context.Context, c copyStart) (registry.Task, error) {
	if err := s.requireStores(ctx, c.Lock.Stores...); err != nil {
		return registry.Task{}, err
	}
	return s.startWithLock(ctx, &job{TaskRun: c.Task, began: time.Now()}, c.Lock)
}

func (s *Service) continueInBackground(imageID string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if ctx := s.mu.running; ctx != nil {
		s.spawnLocked(func() { s.continueImport(ctx, imageID) })
	}
}
