package importing

import (
	"context"
	"slices"
	"sync"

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

// maxRuleCopies limits the copies of rules that a node writes to one store at the same time. They take no slots of requests.
const maxRuleCopies = 2

// runningCopies are the jobs that this node runs. The requested copies of an image share one slot.
type runningCopies struct {
	sync.Mutex
	jobs []registry.CopyJob // as they were before their claim
}

// admit reports whether this node has room for a job. The caller must call dismiss then.
func (s *Service) admit(c registry.CopyJob) bool {
	r := &s.copies
	r.Lock()
	defer r.Unlock()
	//mutate:false TestNodeLimitsItsCopies
	if slices.ContainsFunc(r.jobs, func(o registry.CopyJob) bool { return o.ImageID == c.ImageID && o.Store == c.Store }) {
		return false // its lease has expired during an outage
	}
	switch group := r.groupLocked(c); {
	case c.State == registry.CopyByRule && len(group) >= maxRuleCopies, c.State != registry.CopyByRule && len(group) >= s.cfg.MaxParallelStores:
		return false
	case c.State == registry.CopyByRule:
	case len(group) > 0:
		c.Project = group[0].Project // it has the slot
	case !s.slots.Take(c.Project):
		return false
	}
	r.jobs = append(r.jobs, c)
	return true
}

func (s *Service) dismiss(c registry.CopyJob) {
	r := &s.copies
	r.Lock()
	defer r.Unlock()
	i := slices.IndexFunc(r.jobs, func(o registry.CopyJob) bool { return o.ImageID == c.ImageID && o.Store == c.Store })
	c, r.jobs = r.jobs[i], slices.Delete(slices.Clone(r.jobs), i, i+1)
	if c.State != registry.CopyByRule && len(r.groupLocked(c)) == 0 {
		s.slots.Release(c.Project)
	}
}

// groupLocked returns the running jobs that share a limit with c: those of rules for its store, or those of requests for its image.
func (r *runningCopies) groupLocked(c registry.CopyJob) []registry.CopyJob {
	return slices.DeleteFunc(slices.Clone(r.jobs), func(o registry.CopyJob) bool {
		return o.State != c.State || c.State == registry.CopyByRule && o.Store != c.Store || c.State != registry.CopyByRule && o.ImageID != c.ImageID
	})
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
		s.spawn(func() {
			run.run(running)
			s.dismiss(c)
			s.continueImport(running, c.ImageID)
			s.wake() // the slot is free
		})
	}
	return r, err
}
