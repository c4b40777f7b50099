package importing

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"glimpse/backends"
	"glimpse/proxy/operations"
	"glimpse/proxy/origin"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/pause"
)

const (
	// maxOutagePause is the longest time between two tries during an outage.
	maxOutagePause = 30 * time.Second
	// ruleRetry is the time after which the failed copy of a rule is tried again.
	ruleRetry = 10 * time.Minute
	// lockedPart makes renewals rarer where they are slow. Each one locks the image, over a WAN for half a second.
	lockedPart = 20
)

var (
	// errOtherWish ends a copy because its job has changed: for example, a user's request for the copy has ended or begun.
	errOtherWish = image.Errorf(image.Conflict, "The requests for the copy have changed.")
	errUnwanted  = errors.New("no rule wants the copy")
)

// copyRun is a job that this node has claimed.
type copyRun struct {
	s         *Service
	job       registry.CopyJob // as it was claimed
	m         image.Image
	copied    atomic.Int64
	requested atomic.Bool // a request may take the job of a rule over, and give it back
	unlimit   func()      // ends the limit on the rate
}

// claimCopy returns nil if another node was faster, or if the job needs no work.
func (s *Service) claimCopy(ctx context.Context, due registry.CopyJob) (run *copyRun, err error) {
	lease := rand.Text()
	_, _, err = s.cfg.Registry.UpdateImports(ctx, due.ImageID, func(x *registry.Imports) error {
		run = nil
		c := x.Job(due.Store)
		//mutate:replace TestOneNodeRunsAJob || c.Due.After(x.Now) =>
		//mutate:replace TestNodeClaimsOnlyDueAndWantedJob c.State != due.State => false
		//mutate:replace TestNodeClaimsOnlyDueAndWantedJob dropOrphan(x, c) => false
		if c == nil || c.State != due.State || c.Due.After(x.Now) || dropOrphan(x, c) {
			return nil
		}
		if c.Lease != "" {
			c.Attempts++
		}
		switch {
		case c.Attempts >= maxAttempts:
			c.Attempts = 0
			failJob(x, c, errAttempts.Msg)
		//mutate:false TestNodeClaimsOnlyDueAndWantedJob
		case c.State == registry.CopyByRule && isListed(*x.Image, importingProperty, c.Store): // a Glance writes the store
			c.Lease, c.Due, c.Failure = "", x.LeaseEnd, "The image names the store in "+importingProperty+": another import writes it."
		default:
			c.Lease, c.Due, c.Node = lease, x.LeaseEnd, ""
			if c.Failure == noNodeInZone {
				c.Stalled, c.Failure = time.Time{}, ""
			}
			run = &copyRun{s: s, job: *c, m: x.Image.Clone()}
			run.requested.Store(c.State == registry.CopyRequested)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return run, nil
}

// dropOrphan removes a copy job if the image is deleted, or if another program has ended the tasks that requested the copy.
func dropOrphan(x *registry.Imports, c *registry.CopyJob) (dropped bool) {
	if x.Image != nil && (c.State == registry.CopyByRule || isWanted(x, c.Store)) {
		return false
	}
	x.RemoveJob(c.Store)
	wakeTasks(x)
	return true
}

// failJob ends the job of a request. The job of a rule stays with the reason.
func failJob(x *registry.Imports, c *registry.CopyJob, reason string) {
	if c.State == registry.CopyByRule {
		c.Lease, c.Due, c.Failure = "", x.Now.Add(ruleRetry), reason
		return
	}
	failStore(x, c.Store, reason)
}

// run copies the image, and stores the result.
func (r *copyRun) run(parent context.Context) {
	s := r.s
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	limited, unlimit := context.WithCancel(ctx)
	defer unlimit()
	r.unlimit = unlimit
	var next time.Time
	stop := pause.Every(ctx, min(s.cfg.LeaseRenew, progressInterval), func(ctx context.Context) {
		if began := time.Now(); began.After(next) {
			r.renew(ctx, cancel)
			next = began.Add(min(lockedPart*time.Since(began), s.cfg.LeaseRenew/2))
		}
	})
	err := r.copy(ctx, limited)
	stop()
	if err != nil && ctx.Err() != nil {
		err = errors.Join(errOtherWish, err)
	}
	// The node also reports after an outage of any length, so that the outage does not count as an attempt.
	after, release := context.WithCancel(context.WithoutCancel(parent))
	defer release()
	defer context.AfterFunc(parent, func() {
		_ = pause.For(after, endTime) // release ends the wait
		release()
	})()
	failed := false
	if serr := registry.OutlastOutage(after, func() error {
		_, _, serr := s.cfg.Registry.UpdateImports(after, r.job.ImageID, func(x *registry.Imports) error { failed = r.settle(x, err); return nil })
		return serr
	}); serr != nil {
		s.cfg.Log.Warn("the end of a copy could not be stored: another node continues it", "image", r.m.ID, "store", r.job.Store, "error", serr)
	} else if failed {
		s.cfg.Log.Warn("a store could not get an image", "image", r.m.ID, "store", r.job.Store, "error", err)
	}
}

// copy writes the store. The rate is limited until limited ends.
func (r *copyRun) copy(ctx, limited context.Context) error {
	s, store := r.s, r.job.Store
	o := operations.CopyOptions{
		Progress: func(bytes int) { r.copied.Add(int64(bytes)) },
		Change: func(m *image.Image) error {
			// A request that has failed must get no further copies. A rule leaves the store to a Glance that writes it.
			//mutate:false TestFailedRequestGetsNoLateCopy
			if isListed(*m, importingProperty, store) != r.requested.Load() {
				return errOtherWish
			}
			//mutate:false TestLateCopyDoesNotPreventConversion
			if r.precedesConversion(*m) {
				return errOtherWish
			}
			if r.requested.Load() {
				removeImporting(m, store)
			}
			return nil
		},
	}
	if r.job.State == registry.CopyByRule {
		wanted, err := s.rulesWant(ctx, r.m, store)
		//mutate:false TestCopyOfRuleNeedsItsRule
		if err != nil {
			return err
		}
		//mutate:false TestCopyOfRuleNeedsItsRule
		if !wanted {
			return errUnwanted
		}
		//mutate:delete TestCopyOfRuleExceedsNoLimit
		o.Optional = true
		o.Wait = func(data []byte) error {
			if limited.Err() != nil {
				return ctx.Err() // a cancelled copy must not continue without its limit
			}
			if err := s.cfg.Rules.Wait(limited, store, data); limited.Err() == nil {
				return err
			}
			return ctx.Err()
		}
	}
	err := s.cfg.Operations.CopyImport(ctx, operations.Upload{Image: r.m, Store: store}, o)
	if errors.Is(err, operations.ErrHasIt) {
		return nil
	}
	return err
}

// precedesConversion reports whether a later request may be converting the image for the store. The request of this copy has then
// failed, and the node has not noticed that yet. If the job still exists, the copy begins again.
func (r *copyRun) precedesConversion(now image.Image) bool {
	return r.job.State == registry.CopyRequested && now.Properties[lockProperty] != r.m.Properties[lockProperty] &&
		r.s.cfg.Operations.StoresDisk(now, []string{r.job.Store})
}

// renew extends the lease and stores the progress. It cancels the copy if the job is no longer that of this node.
func (r *copyRun) renew(ctx context.Context, cancel context.CancelCauseFunc) {
	var state registry.CopyState
	_, _, err := r.s.cfg.Registry.UpdateImports(ctx, r.job.ImageID, func(x *registry.Imports) error {
		state = ""
		//mutate:replace TestCopyStopsWithoutItsJob c.Lease == r.job.Lease => true
		if c := x.Job(r.job.Store); c != nil && c.Lease == r.job.Lease && !dropOrphan(x, c) {
			state, c.Due = c.State, x.LeaseEnd
			r.noteProgress(x, c)
		}
		return nil
	})
	switch {
	case err != nil: // the copy needs the database only at its end
	case state == "", state == registry.CopyByRule && r.requested.Load():
		cancel(errOtherWish)
	case state == registry.CopyRequested:
		r.requested.Store(true)
		r.unlimit()
	case r.s.isDraining(): // with its limit on the rate, the copy of a rule could delay the stop for hours
		cancel(errOtherWish)
	}
}

func (s *Service) isDraining() bool {
	select {
	case <-s.drain:
		return true
	default:
		return false
	}
}

// noteProgress ends an outage only with new bytes: a further try begins with those that the cache has.
func (r *copyRun) noteProgress(x *registry.Imports, c *registry.CopyJob) {
	if n := r.copied.Load(); n > c.Copied {
		c.Copied, c.Stalled, c.Failure = n, time.Time{}, ""
	}
	for _, t := range x.Tasks {
		if t.Lease == "" {
			t.Message = progressMessage(copiedBytes(x, parametersOf(t.Task).stores))
		}
	}
}

// settle stores the result of the copy. It reports whether the copy has failed for good.
func (r *copyRun) settle(x *registry.Imports, err error) (failed bool) {
	c := x.Job(r.job.Store)
	if c == nil || dropOrphan(x, c) {
		return false
	}
	//mutate:false TestResultOfCopyChangesOnlyItsOwnJob
	if c.Lease != r.job.Lease {
		//mutate:delete TestOutagesAreNoAttempts
		c.Attempts = max(0, c.Attempts-1) // the node that has claimed the job took this one for dead
		return false
	}
	r.noteProgress(x, c)
	c.Lease, c.Due = "", x.Now
	switch {
	case c.State == registry.CopyByRule && (err == nil || errors.Is(err, errUnwanted)):
		x.RemoveJob(c.Store)
	case err == nil && isListed(*x.Image, importingProperty, c.Store) && len(r.s.cfg.Operations.Stores().In(*x.Image, c.Store)) == 0:
		// Somebody has removed the new copy, and a further request wants it again.
	case err == nil:
		c.State = registry.CopyDone
		removeImporting(x.Image, c.Store)
		wakeTasks(x)
	case errors.Is(err, errOtherWish), c.State != r.job.State:
		if c.State == registry.CopyRequested && !isListed(*x.Image, importingProperty, c.Store) { // another program has changed the list
			c.Due = x.LeaseEnd
			wakeTasks(x)
		}
	case x.Image.Status != r.m.Status: // its import has made the image active
	case r.isOutage(err) && r.waitForEnd(x, c, err):
	default:
		isNew := c.Failure != userMessage(err) || c.State != registry.CopyByRule
		failJob(x, c, userMessage(err))
		return isNew
	}
	return false
}

// isOutage reports whether the copy should be tried again. A store without a zone has had its retries.
func (r *copyRun) isOutage(err error) bool {
	if _, isDatabase := errors.AsType[*registry.DatabaseOutage](err); isDatabase || image.KindOf(err) == image.Gone { // the lease of the upload
		return true
	}
	//mutate:false TestMissingFolderIsNoAbsentSite
	if r.job.State == registry.CopyRequested && backends.IsFolderFault(err) { // only a rule waits for the folder
		return false
	}
	return origin.IsOutage(err) && r.s.involvesZones(r.m, []string{r.job.Store})
}

// waitForEnd postpones a job during an outage. It returns false if the outage has lasted too long.
func (r *copyRun) waitForEnd(x *registry.Imports, c *registry.CopyJob, cause error) bool {
	if c.Stalled.IsZero() {
		c.Stalled = x.Now
	}
	stalled := x.Now.Sub(c.Stalled)
	c.Due, c.Failure = x.Now.Add(min(max(stalled/8, r.s.cfg.Poll/5), maxOutagePause)), userMessage(cause)
	return stalled <= r.s.cfg.Patience
}

// involvesZones reports whether one of the stores, or a store of the image, has a zone.
func (s *Service) involvesZones(m image.Image, stores []string) bool {
	return slices.ContainsFunc(stores, s.hasZone) || slices.ContainsFunc(m.Locations, func(l image.Location) bool {
		st := s.cfg.Operations.Stores().Of(l)
		return st != nil && st.Zone != ""
	})
}
