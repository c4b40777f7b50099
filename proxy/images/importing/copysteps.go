package importing

import (
	"cmp"
	"context"
	"slices"
	"time"

	"glimpse/proxy/images/operations"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/image"
)

// This file has the transactions of a copy job. They may run on another node than the copy; see delegated.go.

type jobClaim struct {
	Job          registry.CopyJob
	MaxLocations int
	Lease        string // new for each claim
}

type claimedJob struct {
	Job   registry.CopyJob
	Image image.Image
}

// claimJob returns nil if another node was faster, or if the job needs no work.
func (s *Service) claimJob(ctx context.Context, q jobClaim) (run *claimedJob, err error) {
	due, lease := q.Job, q.Lease
	if err := s.requireStores(ctx, due.Store); err != nil {
		return nil, err
	}
	_, _, err = s.cfg.Registry.UpdateImports(ctx, due.ImageID, func(x *registry.Imports) error {
		run = nil
		c := x.Job(due.Store)
		if c != nil && c.Lease == lease && x.Image != nil { // the answer to this claim was lost
			run = &claimedJob{*c, x.Image.Clone()}
			return nil
		}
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
		//mutate:false TestNodeClaimsOnlyDueAndWantedJob
		case s.othersTakeLastLocations(x, c.Store, q.MaxLocations): // one of them may still fail
			c.Lease, c.Due = "", x.Now.Add(s.cfg.Poll)
		default:
			c.Lease, c.Due, c.Node = lease, x.LeaseEnd, ""
			if c.Failure == noNodeInZone {
				c.Stalled, c.Failure = time.Time{}, ""
			}
			run = &claimedJob{*c, x.Image.Clone()}
		}
		return nil
	})
	return run, err
}

// othersTakeLastLocations reports whether the running copies leave no room for one in this store, which would be sent in vain.
func (s *Service) othersTakeLastLocations(x *registry.Imports, store string, limit int) bool {
	running := 0
	for _, c := range x.Jobs {
		if c.Store != store && c.Lease != "" && c.Due.After(x.Now) && len(s.cfg.Stores.In(*x.Image, c.Store)) == 0 {
			running++
		}
	}
	free := limit - len(x.Image.Locations)
	return free > 0 && running >= free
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
		c.Lease, c.Stalled, c.Failure = "", cmp.Or(c.Stalled, x.Now), reason
		c.Due = x.Now.Add(min(max(x.Now.Sub(c.Stalled)/2, minRulePause), maxRulePause))
		return
	}
	failStore(x, c.Store, reason)
}

// copyOutcome says how a copy has ended.
type copyOutcome int

const (
	copyFailed copyOutcome = iota
	copyComplete
	copyUnwanted    // see errUnwanted
	copyCancelled   // see errOtherWish
	copyInterrupted // by an outage
)

// copyReport is the state of a claimed job on its node.
type copyReport struct {
	Job       registry.CopyJob // as it was claimed
	Status    image.Status     // of the image at this time
	Lock      string           // of the image at this time
	Requested bool
	Copied    int64

	Outcome copyOutcome // only at the end
	Reason  string      // for users
	Sources []int64     // ids of the locations that the image had at the claim
}

// hasLostSource reports whether the image has given up a location that the copy may have read.
func (r copyReport) hasLostSource(now image.Image) bool {
	return slices.ContainsFunc(r.Sources, func(id int64) bool {
		isSource := func(l image.Location) bool { return l.ID == id && origin.IsReadable(l) }
		return !slices.ContainsFunc(now.Locations, isSource)
	})
}

// renewJob extends the lease and stores the progress. The state is "" if the node has lost the job.
func (s *Service) renewJob(ctx context.Context, r copyReport) (state registry.CopyState, err error) {
	_, _, err = s.cfg.Registry.UpdateImports(ctx, r.Job.ImageID, func(x *registry.Imports) error {
		state = ""
		//mutate:replace TestCopyStopsWithoutItsJob c.Lease == r.Job.Lease => true
		if c := x.Job(r.Job.Store); c != nil && c.Lease == r.Job.Lease && !dropOrphan(x, c) {
			state, c.Due = c.State, x.LeaseEnd
			r.noteProgress(x, c)
		}
		return nil
	})
	return state, err
}

type committedCopy struct {
	Report copyReport
	Result operations.CopyResult
}

// recordCopy adds the location, if the copy is still wanted.
func (s *Service) recordCopy(ctx context.Context, c committedCopy) (image.Image, error) {
	r, store := c.Report, c.Result.Store
	if err := s.requireStores(ctx, store); err != nil {
		return image.Image{}, err
	}
	return s.cfg.Copier.RecordCopy(ctx, c.Result, func(m *image.Image) error {
		// A request that has failed must get no further copies. A rule leaves the store to a Glance that writes it.
		//mutate:false TestFailedRequestGetsNoLateCopy
		if isListed(*m, importingProperty, store) != r.Requested {
			return errOtherWish
		}
		//mutate:false TestLateCopyDoesNotPreventConversion
		if s.precedesConversion(r, *m) {
			return errOtherWish
		}
		if r.Requested {
			removeImporting(m, store)
		}
		return nil
	})
}

// precedesConversion reports whether a later request may be converting the image for the store. The request of this copy has then
// failed, and the node has not noticed that yet. If the job still exists, the copy begins again.
func (s *Service) precedesConversion(r copyReport, now image.Image) bool {
	return r.Job.State == registry.CopyRequested && now.Properties[lockProperty] != r.Lock &&
		s.cfg.Uploader.StoresDisk(now, []string{r.Job.Store})
}

// endJob runs settle in a transaction.
func (s *Service) endJob(ctx context.Context, r copyReport) (failed bool, err error) {
	if err := s.requireStores(ctx, r.Job.Store); err != nil {
		return false, err
	}
	hasTasks := false
	_, _, err = s.cfg.Registry.UpdateImports(ctx, r.Job.ImageID, func(x *registry.Imports) error {
		failed, hasTasks = s.settle(x, r), len(x.Tasks) > 0
		return nil
	})
	if _, isCall := registry.CallOf(ctx); isCall && hasTasks { // the caller leaves the tasks to this node
		s.continueInBackground(r.Job.ImageID)
	}
	return failed, err
}

// noteProgress ends an outage only with new bytes: a further try begins with those that the cache has.
func (r copyReport) noteProgress(x *registry.Imports, c *registry.CopyJob) {
	if r.Copied > c.Copied {
		c.Copied, c.Stalled, c.Failure = r.Copied, time.Time{}, ""
	}
	for _, t := range x.Tasks {
		if t.Lease == "" {
			t.Message = progressMessage(copiedBytes(x, parametersOf(t.Task).stores))
		}
	}
}

// settle stores the result of the copy. It reports whether the copy has failed for good.
func (s *Service) settle(x *registry.Imports, r copyReport) (failed bool) {
	c := x.Job(r.Job.Store)
	if c == nil || dropOrphan(x, c) {
		return false
	}
	//mutate:false TestResultOfCopyChangesOnlyItsOwnJob
	if c.Lease != r.Job.Lease {
		//mutate:delete TestOutagesAreNoAttempts
		c.Attempts = max(0, c.Attempts-1) // the node that has claimed the job took this one for dead
		return false
	}
	r.noteProgress(x, c)
	c.Lease, c.Due = "", x.Now
	switch {
	case c.State == registry.CopyByRule && (r.Outcome == copyComplete || r.Outcome == copyUnwanted):
		x.RemoveJob(c.Store)
	case r.Outcome == copyComplete && isListed(*x.Image, importingProperty, c.Store) && len(s.cfg.Stores.In(*x.Image, c.Store)) == 0:
		// Somebody has removed the new copy, and a further request wants it again.
	case r.Outcome == copyComplete:
		c.State = registry.CopyDone
		removeImporting(x.Image, c.Store)
		wakeTasks(x)
	case r.Outcome == copyCancelled, c.State != r.Job.State:
		if c.State == registry.CopyRequested && !isListed(*x.Image, importingProperty, c.Store) { // another program has changed the list
			c.Due = x.LeaseEnd
			wakeTasks(x)
		}
	case x.Image.Status != r.Status: // its import has made the image active
	case r.hasLostSource(*x.Image): // the image has moved, and the next try reads its present locations
	case r.Outcome == copyInterrupted && s.waitForEnd(x, c, r.Reason):
	default:
		isNew := c.Failure != r.Reason || c.State != registry.CopyByRule
		failJob(x, c, r.Reason)
		if r.Outcome == copyInterrupted && c.State == registry.CopyByRule { // a site that returns needs its copies soon
			c.Due = x.Now.Add(minRulePause)
		}
		return isNew
	}
	return false
}

// waitForEnd postpones a job during an outage. It returns false if the outage has lasted too long.
func (s *Service) waitForEnd(x *registry.Imports, c *registry.CopyJob, reason string) bool {
	if c.Stalled.IsZero() {
		c.Stalled = x.Now
	}
	stalled := x.Now.Sub(c.Stalled)
	c.Due, c.Failure = x.Now.Add(min(max(stalled/8, s.cfg.Poll/5), maxOutagePause)), reason
	return stalled <= s.cfg.Patience
}
