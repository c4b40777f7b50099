package importing

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/registry"
)

const (
	// maxRuleCopies limits the copies of rules that a node writes to one store at the same time. They take no slots of requests.
	// A far link stays full while some of them wait for the database.
	maxRuleCopies = 4

	// webProject replaces the project of all copies that read a web server. Together they get the share of one project.
	webProject = "+web"

	// A copy between zones lets one further request run if it has been silent for stallTime, or if its rest is overtakeFactor times
	// as large. So a node runs at most maxOvertaking further copies for each slot.
	stallTime, overtakeFactor, maxOvertaking = 5 * time.Second, 2, 4
)

// runningCopies are the jobs that this node runs. The requested copies of an image share one slot.
type runningCopies struct {
	sync.Mutex
	jobs  []admittedJob
	ended atomic.Int64 // counts the jobs that have run
}

type admittedJob struct {
	registry.CopyJob          // as it was before its claim
	share            string   // the project for which the slot counts
	overtakes        bool     // the request has no slot
	far              *copyRun // nil unless the job has begun a copy between zones
}

// admit reports whether this node has room for a job. The caller must call dismiss then.
func (s *Service) admit(due registry.CopyJob) bool {
	r, c := &s.copies, admittedJob{CopyJob: due, share: shareOf(due)}
	r.Lock()
	defer r.Unlock()
	//mutate:false TestNodeLimitsItsCopies
	if r.indexLocked(due) >= 0 {
		return false // its lease has expired during an outage
	}
	switch group := r.groupLocked(due); {
	case c.State == registry.CopyByRule && len(group) >= maxRuleCopies, c.State != registry.CopyByRule && len(group) >= s.cfg.MaxParallelStores:
		return false
	case c.State == registry.CopyByRule:
	case len(group) > 0:
		c.share, c.overtakes = group[0].share, group[0].overtakes // it has the slot
	case s.copySlots.Take(c.share):
	//mutate:false TestSlowWebServerDelaysNoOtherProject
	case c.ReadsWeb && r.mayPassWebCopiesLocked(c.Project, s.cfg.MaxParallel):
		c.overtakes = true
	//mutate:false TestRequestOvertakesStalledAndLargeCopies
	case r.mayOvertakeLocked(c.share, c.Size, maxOvertaking*s.cfg.MaxParallel):
		c.overtakes = true
	default:
		return false
	}
	r.jobs = append(r.jobs, c)
	return true
}

func shareOf(c registry.CopyJob) string {
	if c.ReadsWeb {
		return webProject
	}
	return c.Project
}

// mayPassWebCopiesLocked lets up to limit projects run one copy each beside the copies from web servers of others.
func (r *runningCopies) mayPassWebCopiesLocked(project string, limit int) bool {
	others := 0
	for _, c := range r.jobs {
		if c.share != webProject || c.State == registry.CopyByRule {
			continue
		}
		if c.Project == project {
			return false
		}
		if others++; c.overtakes {
			limit--
		}
	}
	return others > 0 && limit > 0
}

// projectsWithoutSlot returns the projects of the jobs that need a slot.
func (r *runningCopies) projectsWithoutSlot(jobs []registry.CopyJob) (projects []string) {
	r.Lock()
	defer r.Unlock()
	for _, c := range jobs {
		if c.State == registry.CopyRequested && r.indexLocked(c) < 0 && len(r.groupLocked(c)) == 0 {
			projects = append(projects, shareOf(c))
		}
	}
	return projects
}

// watch lets later requests overtake an admitted copy between zones.
func (s *Service) watch(due registry.CopyJob, run *copyRun) {
	if run.job.State == registry.CopyRequested && s.involvesZones(run.m, []string{run.job.Store}) {
		s.copies.Lock()
		defer s.copies.Unlock()
		s.copies.jobs[s.copies.indexLocked(due)].far = run
	}
}

func (r *runningCopies) mayOvertakeLocked(share string, size int64, limit int) bool {
	slow, overtaking := 0, 0
	for _, c := range r.jobs {
		if c.far != nil && (time.Since(*c.far.progress.Load()) > stallTime || c.Size-c.far.copied.Load() > overtakeFactor*size) {
			slow++
		}
		if c.overtakes && (c.share != webProject || share == webProject) {
			overtaking++
		}
	}
	//mutate:replace TestRequestOvertakesStalledAndLargeCopies limit => slow
	return overtaking < min(slow, limit)
}

func (s *Service) dismiss(due registry.CopyJob) {
	r := &s.copies
	r.Lock()
	defer r.Unlock()
	i := r.indexLocked(due)
	c := r.jobs[i]
	r.jobs = slices.Delete(r.jobs, i, i+1)
	//mutate:replace TestRequestOvertakesStalledAndLargeCopies && !c.overtakes =>
	if c.State != registry.CopyByRule && !c.overtakes && len(r.groupLocked(c.CopyJob)) == 0 {
		s.copySlots.Release(c.share)
	}
}

func (r *runningCopies) indexLocked(c registry.CopyJob) int {
	return slices.IndexFunc(r.jobs, func(o admittedJob) bool { return o.ImageID == c.ImageID && o.Store == c.Store })
}

// groupLocked returns the running jobs that share a limit with c: those of rules for its store, or those of requests for its image.
func (r *runningCopies) groupLocked(c registry.CopyJob) []admittedJob {
	return slices.DeleteFunc(slices.Clone(r.jobs), func(o admittedJob) bool {
		return o.State != c.State || c.State == registry.CopyByRule && o.Store != c.Store || c.State != registry.CopyByRule && o.ImageID != c.ImageID
	})
}
