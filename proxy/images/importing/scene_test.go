package importing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry"
	"glimpse/registry/image"
)

// scene is the content of one transaction, without a database and without background work. At first, the image is active in the
// store "main". The task "a" has the lock and wants a copy in "second". This node has the leases of the task and of the job.
type scene struct {
	*Service
	x    *registry.Imports
	db   *sceneRegistry
	task *job
	job  *registry.CopyJob
	run  *copyRun
}

var errDatabase = errors.New("the database fails")

// sceneRegistry passes the content of a scene to each transaction.
type sceneRegistry struct {
	registry.Registry
	x                  *registry.Imports
	readErr, commitErr error
	taskAge            time.Duration
	beforeStart        func() // may be nil
	started            string // describes the new task
}

func (r *sceneRegistry) UpdateImports(_ context.Context, _ string, fn func(*registry.Imports) error) (image.Image, bool, error) {
	if err := fn(r.x); err != nil {
		return image.Image{}, false, err
	}
	return image.Image{}, false, r.commitErr
}

func (r *sceneRegistry) Get(context.Context, string) (image.Image, error) {
	if r.x.Image == nil {
		return image.Image{}, errDeleted
	}
	return r.x.Image.Clone(), r.readErr
}

func (r *sceneRegistry) Task(context.Context, string) (registry.Task, error) {
	return registry.Task{UpdatedAt: time.Now().Add(-r.taskAge)}, nil
}

func (r *sceneRegistry) StoreWorkers(context.Context, string) ([]registry.NodeRow, error) {
	return nil, r.readErr
}

// given are the differences between a case and the first state of a scene.
type given []func(*scene)

// newScenes returns a function that makes scenes. Each scene ends the previous one.
func newScenes(t *testing.T) func(given) *scene {
	n := newSite(t).start("n1")
	n.stop()
	stores := n.cfg.Stores.All()
	return func(changes given) *scene {
		m := &image.Image{ID: "image", Status: image.Active, Properties: map[string]string{lockProperty: "a", importingProperty: "second"}}
		m.DiskFormat, m.ContainerFormat, m.Size = new("qcow2"), new("bare"), new(int64(1))
		now := time.Now()
		s := &scene{x: &registry.Imports{Image: m, Now: now, LeaseEnd: now.Add(time.Minute)}}
		s.db = &sceneRegistry{x: s.x}
		s.Service = New(Config{
			Registry: s.db, NodeID: "n1", Limits: image.DefaultLimits(), Stores: n.cfg.Stores, Quotas: n.cfg.Quotas,
			Uploader: n.cfg.Uploader, Copier: n.cfg.Copier, Locations: n.cfg.Locations, Deleter: n.cfg.Deleter,
		})
		for _, st := range stores {
			*s.store(st.ID) = st
		}
		copyIn("main")(s)
		s.task = &job{TaskRun: s.addTask("a", "mine", "second").TaskRun}
		s.job = &registry.CopyJob{Store: "second", State: registry.CopyRequested, Task: "a", Lease: "mine", Due: now}
		s.x.Jobs = []*registry.CopyJob{s.job}
		s.run = &copyRun{s: s.Service, job: *s.job, m: m.Clone()}
		s.run.requested.Store(true)
		for _, change := range changes {
			change(s)
		}
		return s
	}
}

func (s *scene) store(id string) *origin.Store { return s.cfg.Stores.ByID(id) }

func (s *scene) addTask(id, lease string, stores ...string) *registry.ImportTask {
	t := &registry.ImportTask{TaskRun: s.newJob(Request{Method: CopyImage, MustSucceed: true}, stores).TaskRun, Due: s.x.LeaseEnd}
	t.ID, t.Lease, t.Node = id, lease, sinceCopyJobs
	s.x.Tasks = append(s.x.Tasks, t)
	return t
}

// facts describes the image, the job for the store "second", and the tasks.
func (s *scene) facts() (all []string) {
	add := func(name string, value any) { all = append(all, fmt.Sprint(name, "=", value)) }
	if m := s.x.Image; m != nil {
		var stores []string
		for _, l := range m.Locations {
			stores = append(stores, l.Metadata[image.StoreKey])
		}
		add("status", m.Status)
		add("stores", stores)
		add("lock", m.Properties[lockProperty])
		add("importing", m.Properties[importingProperty])
		add("failed", m.Properties[failedProperty])
	}
	if c := s.x.Job("second"); c == nil {
		add("job", "none")
	} else {
		add("job", c.State)
		add("for", c.Task)
		add("leased", c.Lease != "")
		add("due", c.Due.Sub(s.x.Now))
		add("attempts", c.Attempts)
		add("stalled", !c.Stalled.IsZero())
	}
	for _, t := range s.x.Tasks {
		add(t.ID+".due", t.Due.Sub(s.x.Now))
		add(t.ID+".node", t.Node)
	}
	return all
}

// expect compares want with the result of act, followed by the facts that act has changed.
func (s *scene) expect(t *testing.T, name, want string, act func() string) {
	t.Helper()
	before := s.facts()
	result := act()
	changed := slices.DeleteFunc(s.facts(), func(fact string) bool { return slices.Contains(before, fact) })
	if got := strings.TrimSpace(result + " " + strings.Join(changed, " ")); got != want {
		t.Errorf("%s:\n got %s\nwant %s", name, got, want)
	}
}

func wordIf(is bool, word string) string {
	if is {
		return word
	}
	return ""
}

func imageDeleted(s *scene)   { s.x.Image = nil }
func imageImporting(s *scene) { s.x.Image.Status = image.Importing }
func storeUnlisted(s *scene)  { removeImporting(s.x.Image, "second") }
func storeFar(s *scene)       { s.store("second").Zone = "site" }
func storePerTenant(s *scene) { s.store("second").PerTenant = true }
func storeConverts(s *scene)  { s.store("second").StoreRaw = true }
func noTask(s *scene)         { s.x.Tasks = nil }
func taskParked(s *scene)     { s.x.Tasks[0].Lease = "" }
func noJob(s *scene)          { s.x.Jobs = nil }
func jobUnclaimed(s *scene)   { s.job.Lease = "" }
func jobOfOtherNode(s *scene) { s.job.Lease = "other" }
func jobStalledLong(s *scene) { s.job.Stalled, s.job.Failure = s.x.Now.Add(-2*time.Hour), noNodeInZone }
func readsFail(s *scene)      { s.db.readErr = errDatabase }
func commitFails(s *scene)    { s.db.commitErr = errDatabase }

func claimedForRule(s *scene) {
	s.run.job.State = registry.CopyByRule
	s.run.requested.Store(false)
}

func onlyRule(s *scene) {
	noTask(s)
	storeUnlisted(s)
	claimedForRule(s)
	s.job.State, s.job.Task = registry.CopyByRule, ""
}

func jobIs(state registry.CopyState) func(*scene) { return func(s *scene) { s.job.State = state } }

func jobDueIn(d time.Duration) func(*scene) { return func(s *scene) { s.job.Due = s.x.Now.Add(d) } }

func lockOf(task string) func(*scene) {
	return func(s *scene) { s.x.Image.Properties[lockProperty] = task }
}

// taskB adds a parked task.
func taskB(store string) func(*scene) { return func(s *scene) { s.addTask("b", "", store) } }

func copyIn(store string) func(*scene) {
	return func(s *scene) {
		l := origintest.Location(store, "image")
		l.ID = int64(len(s.x.Image.Locations) + 1)
		s.x.Image.Locations = append(s.x.Image.Locations, l)
	}
}

// requestIs replaces the request of the task "a".
func requestIs(method Method, mustSucceed bool, stores ...string) func(*scene) {
	return func(s *scene) {
		s.task.Input = s.newJob(Request{Method: method, MustSucceed: mustSucceed}, stores).Input
		s.x.Tasks[0].Input = s.task.Input
	}
}

// fixedRules give the same answers for all stores.
type fixedRules struct {
	wants        bool
	err, waitErr error
}

func (r fixedRules) Wants(context.Context, image.Image, string) (bool, error) { return r.wants, r.err }
func (r fixedRules) Wait(context.Context, string, []byte) error               { return r.waitErr }
