package importing

import (
	"cmp"
	"context"
	"slices"

	"glimpse/registry"
	"glimpse/registry/image"
)

// Rules say which copies the stores want without a request.
type Rules interface {
	// Wants reports whether a rule wants a copy of an active image in a store.
	Wants(ctx context.Context, m image.Image, store string) (bool, error)
	// Wait returns when the copy of a rule may write data to a store, or when ctx ends.
	Wait(ctx context.Context, store string, data []byte) error
}

func (s *Service) rulesWant(ctx context.Context, m image.Image, store string) (bool, error) {
	if s.cfg.Rules == nil {
		return false, nil
	}
	return s.cfg.Rules.Wants(ctx, m, store)
}

// jobStores returns the stores whose jobs this node may take.
func (s *Service) jobStores() (ids []string) {
	for _, st := range s.cfg.Stores.All() {
		reaches := s.cfg.Uploader.CanWrite([]string{st.ID})
		//mutate:replace TestNodeTakesOnlyJobsThatItMayWrite s.isTenantStore(st.ID) => false
		if st.ReadOnly || s.isTenantStore(st.ID) || !reaches && (st.Zone == "" || s.cfg.OwnTasks) {
			continue
		}
		ids = append(ids, st.ID)
	}
	return ids
}

// dueCopies returns the due jobs for which this node is the right one. An imageID selects those of its requests.
func (s *Service) dueCopies(ctx, running context.Context, imageID string, sick []string) ([]registry.CopyJob, error) {
	q := registry.CopyQuery{Node: s.cfg.NodeID, ImageID: imageID, Stores: s.jobStores()}
	if imageID == "" && s.cfg.Rules != nil {
		q.RuleStores = q.Stores
	}
	jobs, err := s.cfg.Registry.DueCopies(ctx, q)
	var own []registry.CopyJob
	takes := map[string]bool{}
	for _, c := range jobs {
		if _, asked := takes[c.Store]; !asked {
			if takes[c.Store], err = s.takesJobs(ctx, running, c.Store); err != nil {
				break
			}
		}
		//mutate:replace TestSickNodeLeavesWorkToOthers (sick, => (nil,
		if takes[c.Store] && !s.leavesToOthers(sick, c.Due, c.Store) {
			own = append(own, c)
		}
	}
	return own, err
}

// claimCopies starts the jobs of dueCopies that get a slot. ctx is that of the claims, and running that of the jobs.
func (s *Service) claimCopies(ctx, running context.Context, imageID string, sick []string) (registry.Report, error) {
	var r registry.Report
	ended := s.copies.ended.Load()
	jobs, err := s.dueCopies(ctx, running, imageID, sick)
	var failed error // a job that can't be claimed must not block the others
	for err == nil {
		if imageID == "" {
			projects := s.copies.projectsWithoutSlot(jobs)
			s.copySlots.SetQueued(projects)
			// A slot that has become free meanwhile belongs to the next search, which also sees newer jobs.
			if r.Kept = len(projects); r.Done > 0 && s.copies.ended.Load() != ended {
				break
			}
		}
		i := slices.IndexFunc(jobs, s.admit)
		if i < 0 {
			break
		}
		c := jobs[i]
		jobs = slices.Delete(jobs, i, i+1)
		var run *copyRun
		if run, err = s.claimCopy(ctx, c); run == nil {
			s.dismiss(c)
			//mutate:false TestFailedClaimBlocksNoOtherCopy
			if ctx.Err() == nil && image.KindOf(err) != image.Unavailable {
				failed, err = cmp.Or(failed, err), nil
			}
			continue
		}
		r.Count(true)
		//mutate:delete TestSmallCopyEndsBeforeLargeOne
		s.watch(c, run)
		s.spawn(func() {
			run.run(running)
			s.copies.ended.Add(1)
			s.dismiss(c)
			s.continueImport(running, c.ImageID)
			s.wake() // the slot is free
		})
	}
	return r, cmp.Or(err, failed)
}
