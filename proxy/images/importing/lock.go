package importing

import (
	"context"
	"slices"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
)

// staleLock is the time after which a Glance ignores another import's lock; twice that if its task has not begun.
const staleLock = time.Hour

// maxJoined limits the tasks of an image. A further request that adds no store gets no task of its own.
const maxJoined = 100

// lockState describes the lock of an image before a request.
type lockState struct {
	Holder string // id of its task; "": none
	Shared bool   // the request may join this task; otherwise the lock is outdated
	Tasks  int    // that share it

	Copies []openCopy // the requests that an equal one can rely on
}

// checkLock returns a Conflict if the image has a valid lock that the request can't share. A copy shares the lock with the
// tasks of Glimpse that expect this. The caller relies on the copies that these tasks have finished, so those stay from now on.
func (s *Service) checkLock(ctx context.Context, r Request) (l lockState, err error) {
	if l.Holder = r.Image.Properties[lockProperty]; l.Holder == "" {
		return l, nil
	}
	if r.Method == CopyImage {
		l, err = s.delegated.inspectLock(ctx, lockQuery{r.Image.ID, l.Holder, r.Stores, r.AllStores})
		if err != nil || l.Shared || l.Holder == "" {
			return l, err
		}
	}
	return l, s.checkOutdated(ctx, l.Holder)
}

type lockQuery struct {
	ImageID, Holder string
	Stores          []string
	AllStores       bool
}

// inspectLock is the transaction of checkLock.
func (s *Service) inspectLock(ctx context.Context, r lockQuery) (l lockState, err error) {
	if err := s.requireStores(ctx, r.Stores...); err != nil {
		return l, err
	}
	l.Holder = r.Holder
	_, _, err = s.cfg.Registry.UpdateImports(ctx, r.ImageID, func(x *registry.Imports) error {
		if x.Image == nil {
			return nil
		}
		for _, c := range x.Jobs {
			hasCopy := len(s.cfg.Stores.In(*x.Image, c.Store)) > 0
			//mutate:false TestFailureRemovesNoCopyThatALaterRequestHasFound
			if hasCopy && (r.AllStores || slices.Contains(r.Stores, c.Store)) {
				c.Task = registry.SeveralTasks
			}
		}
		l = lockState{Holder: x.Image.Properties[lockProperty], Tasks: len(x.Tasks), Copies: openCopies(x)}
		t := x.Task(l.Holder)
		//mutate:replace TestLockOfGlanceIsRespected l.Shared = t != nil && ( => l.Shared = t == nil || (
		l.Shared = t != nil && (parametersOf(t.Task).method == CopyImage || t.Resumed || t.Node == sinceCopyJobs)
		return nil
	})
	return l, err
}

// checkOutdated returns a Conflict unless a Glance would ignore the lock of a task.
func (s *Service) checkOutdated(ctx context.Context, lock string) error {
	t, err := s.cfg.Registry.Task(ctx, lock)
	if image.KindOf(err) == image.NotFound {
		return nil
	}
	if err != nil {
		return err
	}
	limit := staleLock
	if t.Status == registry.TaskPending {
		limit *= 2
	}
	if time.Since(t.UpdatedAt) < limit {
		return image.Errorf(image.Conflict, "Image has active task")
	}
	return nil
}

// lockRequest takes the lock of an image for a new task, or joins it.
type lockRequest struct {
	Task            string
	Method          Method
	Found           lockState
	Stores, Refused []string
}

func (r lockRequest) apply(m *image.Image) error {
	//mutate:false TestRequestKeepsLockAndLimitsOfRunningCopy
	if err := CheckImage(*m, r.Method); err != nil {
		return err
	}
	switch holder := m.Properties[lockProperty]; {
	case holder != "" && holder != r.Found.Holder:
		return image.Wrap(image.Conflict, errLockChanged,
			"New operation on image '"+m.ID+"' is not permitted as prior operation is still in progress")
	case holder != "" && r.Found.Shared:
		addListed(m, importingProperty, r.Stores...)
		removeListed(m, failedProperty, r.Stores...)
		addListed(m, failedProperty, r.Refused...)
	default:
		m.Properties[lockProperty] = r.Task
		setListed(m, importingProperty, r.Stores)
		setListed(m, failedProperty, r.Refused)
	}
	delete(m.Properties, registry.StageHostProperty)
	return nil
}
