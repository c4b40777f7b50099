package importing

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"glimpse/backends"
	"glimpse/proxy/images/operations"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/reports/history"
	"glimpse/registry"
	"glimpse/registry/base/meter"
	"glimpse/registry/base/pause"
	"glimpse/registry/delegate"
	"glimpse/registry/image"
)

const (
	// maxOutagePause is the longest time between two tries during an outage.
	maxOutagePause = 30 * time.Second
	// The failed copy of a rule pauses for half of its time without progress, within these limits.
	minRulePause, maxRulePause = 10 * time.Minute, 2 * time.Hour
	// lockedPart makes renewals rarer where they are slow. Each one locks the image, on a far node without a delegate for half a second.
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
	progress  atomic.Pointer[time.Time] // of the claim, or of the last bytes
	requested atomic.Bool               // a request may take the job of a rule over, and give it back
	unlimit   func()                    // ends the limit on the rate
}

// claimCopy returns nil if another node was faster, or if the job needs no work now.
func (s *Service) claimCopy(ctx context.Context, due registry.CopyJob) (*copyRun, error) {
	c, err := s.delegated.claimJob(ctx, jobClaim{due, s.cfg.Limits.Locations, rand.Text()})
	if c == nil || err != nil {
		return nil, err
	}
	run := &copyRun{s: s, job: c.Job}
	if run.m, err = delegate.Complete(ctx, s.cfg.Registry, c.Image); err != nil {
		return nil, err
	}
	run.requested.Store(c.Job.State == registry.CopyRequested)
	run.addProgress(0)
	return run, nil
}

func (r *copyRun) addProgress(bytes int) {
	r.copied.Add(int64(bytes))
	r.progress.Store(new(time.Now()))
}

func (r *copyRun) report() copyReport {
	return copyReport{Job: r.job, Status: r.m.Status, Lock: r.m.Properties[lockProperty], Requested: r.requested.Load(), Copied: r.copied.Load()}
}

// lastReport adds the result of the copy.
func (r *copyRun) lastReport(err error) copyReport {
	report := r.report()
	report.Reason = userMessage(err)
	for _, l := range r.m.Locations {
		if origin.IsReadable(l) {
			report.Sources = append(report.Sources, l.ID)
		}
	}
	switch {
	case err == nil:
		report.Outcome = copyComplete
	case errors.Is(err, errUnwanted):
		report.Outcome = copyUnwanted
	case errors.Is(err, errOtherWish):
		report.Outcome = copyCancelled
	case r.isOutage(err):
		report.Outcome = copyInterrupted
	}
	return report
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
	entry := s.cfg.History.Begin(history.Transfer{Kind: history.Copy, Image: r.m.ID, Project: r.m.OwnerID(), Target: r.job.Store})
	entry.CountWith(&r.copied)
	entry.NameImage(r.m.Name)
	err := r.copy(entry.Attach(ctx), limited)
	entry.End(history.Result{Outcome: s.outcomeOfCopy(ctx, r.m, err), Err: err})
	stop()
	if err != nil && ctx.Err() != nil {
		err = errors.Join(errOtherWish, err)
	}
	// The node also reports after an outage of any length, so that the outage does not count as an attempt.
	after, release := pause.Outlive(parent, endTime)
	defer release()
	failed := false
	if serr := registry.OutlastOutage(after, func() (serr error) {
		failed, serr = s.delegated.endJob(after, r.lastReport(err))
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
		Progress: r.addProgress, Patience: s.cfg.Patience,
		Record: func(ctx context.Context, c operations.CopyResult) (image.Image, error) {
			m, err := s.delegated.recordCopy(ctx, committedCopy{r.report(), c})
			if err != nil {
				return m, err
			}
			return delegate.Complete(ctx, s.cfg.Registry, m)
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
			defer meter.Begin(ctx, meter.SendRate).End()
			if err := s.cfg.Rules.Wait(limited, store, data); limited.Err() == nil {
				return err
			}
			return ctx.Err()
		}
	}
	err := s.cfg.Copier.CopyImport(ctx, operations.Upload{Image: r.m, Store: store}, o)
	if errors.Is(err, operations.ErrHasIt) {
		return nil
	}
	return err
}

// renew extends the lease and stores the progress. It cancels the copy if the job is no longer that of this node.
func (r *copyRun) renew(ctx context.Context, cancel context.CancelCauseFunc) {
	switch state, err := r.s.delegated.renewJob(ctx, r.report()); {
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

// involvesZones reports whether one of the stores, or a store of the image, has a zone.
func (s *Service) involvesZones(m image.Image, stores []string) bool {
	return slices.ContainsFunc(stores, s.hasZone) || slices.ContainsFunc(m.Locations, func(l image.Location) bool {
		st := s.cfg.Stores.Of(l)
		return st != nil && st.Zone != ""
	})
}
