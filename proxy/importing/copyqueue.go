package importing

import (
	"context"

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
	for _, st := range s.cfg.Operations.Stores().All() {
		reaches := s.cfg.Operations.CanWrite([]string{st.ID})
		//mutate:replace TestNodeTakesOnlyJobsThatItMayWrite s.isTenantStore(st.ID) => false
		if st.ReadOnly || s.isTenantStore(st.ID) || !reaches && (st.Zone == "" || s.cfg.OwnTasks) {
			continue
		}
		ids = append(ids, st.ID)
	}
	return ids
}

// claimCopies starts the due jobs for which this node is the right one. With an imageID, it takes only those of its requests.
// ctx is that of the claims, and running that of the jobs.
func (s *Service) claimCopies(ctx, running context.Context, imageID string, sick []string) (r registry.Report, err error) {
	q := registry.CopyQuery{Node: s.cfg.NodeID, ImageID: imageID, Stores: s.jobStores()}
	if imageID == "" && s.cfg.Rules != nil {
		q.RuleStores = q.Stores
	}
	jobs, err := s.cfg.Registry.DueCopies(ctx, q)
	takes := map[string]bool{}
	for _, c := range jobs {
		if _, asked := takes[c.Store]; !asked {
			if takes[c.Store], err = s.takesJobs(ctx, running, c.Store); err != nil {
				break
			}
		}
		//mutate:replace TestSickNodeLeavesWorkToOthers (sick, => (nil,
		if !takes[c.Store] || s.leavesToOthers(sick, c.Due, c.Store) || !s.admit(c) {
			continue
		}
		var run *copyRun
		if run, err = s.claimCopy(ctx, c); run == nil {
			s.dismiss(c)
			if err != nil {
				break
			}
			continue
		}
		r.Count(true)
		//mutate:delete TestSmallCopyEndsBeforeLargeOne
		s.watch(c, run)
		s.spawn(func() {
			run.run(running)
			s.dismiss(c)
			s.continueImport(running, c.ImageID)
			s.wake() // the slot is free
		})
	}
	return r, err
}
