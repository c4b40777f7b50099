package importing

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"uuid"

	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/operations"
	"glimpse/registry"
	"glimpse/registry/image"
)

// active returns an image in the store main.
func (n *testNode) active() image.Image {
	n.site.t.Helper()
	m, err := n.cfg.Uploader.Upload(n.site.t.Context(), operations.Upload{Image: n.queue(), Body: strings.NewReader(data), Announced: -1})
	testkit.Must(n.site.t, err)
	return m
}

func (n *testNode) copyTo(m image.Image, stores ...string) string {
	n.site.t.Helper()
	return n.start(Request{Image: m, Method: CopyImage, Stores: stores, MustSucceed: true}).ID
}

// change calls fn with the tasks and jobs of an image.
func (s *site) change(id string, fn func(*registry.Imports)) {
	s.t.Helper()
	_, _, err := s.reg.UpdateImports(s.t.Context(), id, func(x *registry.Imports) error { fn(x); return nil })
	testkit.Must(s.t, err)
}

// waitForJob waits until the job for a store exists and meets a condition.
func (s *site) waitForJob(id, store, what string, ok func(registry.CopyJob) bool) {
	s.t.Helper()
	testkit.WaitUntil(s.t, what, func() (met bool) {
		s.change(id, func(x *registry.Imports) { met = x.Job(store) != nil && ok(*x.Job(store)) })
		return met
	})
}

func (s *site) waitForWrite(store string) {
	s.t.Helper()
	testkit.WaitUntil(s.t, "a node writes to "+store, func() bool { return s.stores[store].begun.Load() > 0 })
}

func (s *site) checkStatus(want registry.TaskStatus, ids ...string) {
	s.t.Helper()
	for _, id := range ids {
		if task := s.wait(id); task.Status != want {
			s.t.Errorf("a task has ended with %s %q, want %s", task.Status, task.Message, want)
		}
	}
}

func TestRequestsJoinARunningCopy(t *testing.T) {
	s := newSite(t)
	nodes := []*testNode{s.start("n1"), s.start("n2")}
	m := nodes[0].active()
	s.stores["second"].held.Store(true)
	s.stores["third"].held.Store(true)
	ids := []string{nodes[0].copyTo(m, "third")}
	s.waitForWrite("third")
	ids = append(ids, make([]string, 11)...)
	var requests sync.WaitGroup
	for i := range ids[1:] {
		requests.Go(func() {
			task, err := nodes[i%2].Import(t.Context(), Request{Image: m, Method: CopyImage, Stores: []string{"second"}, MustSucceed: true})
			if ids[i+1] = task.ID; err != nil {
				t.Error(err)
			}
		})
	}
	if requests.Wait(); t.Failed() {
		return
	}
	s.stores["third"].held.Store(false)
	s.checkStatus(registry.TaskSuccess, ids[0])
	if got := s.get(m.ID).Properties; !slices.Contains(ids[1:], got[lockProperty]) || got[importingProperty] != "second" {
		t.Fatalf("a Glance sees %v", got)
	}
	s.stores["second"].held.Store(false)
	s.checkStatus(registry.TaskSuccess, ids...)
	checkImported(t, s.get(m.ID), image.Active, "main", "second", "third")
	if n := s.stores["second"].begun.Load(); n != 1 {
		t.Errorf("%d copies were written", n)
	}
	s.change(m.ID, func(x *registry.Imports) {
		if len(x.Jobs)+len(x.Tasks) > 0 {
			t.Errorf("left: %v, %v", x.Jobs, x.Tasks)
		}
	})
}

func TestOneNodeRunsAJob(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	m := n.active()
	s.stores["second"].held.Store(true)
	n.copyTo(m, "second")
	s.waitForWrite("second")
	late := registry.CopyJob{ImageID: m.ID, Store: "second", State: registry.CopyRequested} // another node has found it before the claim
	if run, err := s.start("n2").claimCopy(t.Context(), late); run != nil || err != nil {
		t.Errorf("got %v, %v", run, err)
	}
}

func TestJoiningNeedsNoRoom(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	m := n.active()
	s.stores["second"].held.Store(true)
	n.copyTo(m, "second")
	s.configure = func(c *Config) { c.Limits.Locations = 1 }
	strict := s.start("n2")
	strict.copyTo(m, "second")
	if _, err := strict.Import(t.Context(), Request{Image: m, Method: CopyImage, Stores: []string{"third"}}); image.KindOf(err) != image.TooLarge {
		t.Errorf("a further store: %v", err)
	}
}

// lockAsGlance gives the lock to a running task that is none of Glimpse.
func (s *site) lockAsGlance(m image.Image) (task string) {
	s.t.Helper()
	run := registry.TaskRun{ID: uuid.New().String(), Type: registry.TaskImageImport, Status: registry.TaskProcessing, ImageID: m.ID}
	_, _, err := s.reg.StartTask(s.t.Context(), run, true, func(*image.Image, registry.StagedUpload) error { return nil })
	testkit.Must(s.t, err)
	s.reg.Exec("DELETE FROM glimpse_tasks WHERE task_id = '" + run.ID + "'")
	s.change(m.ID, func(x *registry.Imports) {
		x.Image.Properties[lockProperty], x.Image.Properties[importingProperty] = run.ID, "third"
	})
	return run.ID
}

func TestLockOfGlanceIsRespected(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	m := n.active()
	s.lockAsGlance(m)
	if _, err := n.Import(t.Context(), Request{Image: m, Method: CopyImage, Stores: []string{"second"}}); image.KindOf(err) != image.Conflict {
		t.Errorf("got %v", err)
	}
}

func TestTaskOfGlanceFailsWithItsExpiredLock(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	for before, want := range map[registry.TaskStatus]registry.TaskStatus{
		registry.TaskProcessing: registry.TaskFailure, registry.TaskPending: registry.TaskFailure, registry.TaskSuccess: registry.TaskSuccess,
	} {
		m := n.active()
		glance := s.lockAsGlance(m)
		s.reg.Exec("UPDATE tasks SET status = '" + string(before) + "', updated_at = '2020-01-01 00:00:00' WHERE id = '" + glance + "'")
		s.checkStatus(registry.TaskSuccess, n.copyTo(m, "second"))
		task, err := s.reg.Task(t.Context(), glance)
		preempted := task.Message == "Expired lock preempted" && task.ExpiresAt != nil
		if err != nil || task.Status != want || preempted != (want == registry.TaskFailure) {
			t.Errorf("the task was %s, and is %#v: %v", before, task, err)
		}
	}
}

func TestGlanceKeepsTheLockThatItHasTaken(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	m := n.active()
	s.stores["second"].held.Store(true)
	id := n.copyTo(m, "second")
	s.waitForWrite("second")
	glance := s.lockAsGlance(m)
	s.stores["second"].held.Store(false)
	s.checkStatus(registry.TaskFailure, id)
	if m = s.get(m.ID); m.Properties[lockProperty] != glance || m.Properties[importingProperty] != "third" || len(m.Locations) != 1 {
		t.Errorf("got %v, %v", m.Properties, storeIDs(m))
	}
}

// fakeRules want all images in one store, and don't let a copy write.
type fakeRules struct {
	store   string
	waiting atomic.Bool
}

func (r *fakeRules) Wants(_ context.Context, _ image.Image, store string) (bool, error) {
	return store == r.store, nil
}

func (r *fakeRules) Wait(ctx context.Context, _ string, _ []byte) error {
	r.waiting.Store(true)
	<-ctx.Done()
	return ctx.Err()
}

func TestFailureRemovesNoCopyThatOthersWant(t *testing.T) {
	for _, reason := range []string{"none", "request", "failed request", "rule", "clone"} {
		t.Run(reason, func(t *testing.T) {
			s := newSite(t)
			s.stores["unusable"] = &brokenStore{Store: mem.New("unusable")}
			s.stores["unusable"].broken.Store(true)
			s.configure = func(c *Config) {
				c.MaxParallelStores = 3
				if reason == "rule" {
					c.Rules = &fakeRules{store: "second"}
				}
			}
			n := s.start("n1")
			m, second, third := n.active(), s.stores["second"], s.stores["third"]
			second.held.Store(true)
			third.held.Store(true)
			id := n.copyTo(m, "second", "third")
			s.waitForWrite("second")
			switch reason {
			case "failed request":
				s.checkStatus(registry.TaskFailure, n.copyTo(m, "second", "unusable"))
			case "request":
				other := n.copyTo(m, "second")
				testkit.WaitUntil(t, "the request joins", func() (parked bool) {
					s.change(m.ID, func(x *registry.Imports) { parked = x.Task(other).Lease == "" })
					return parked
				})
				second.held.Store(false)
				s.checkStatus(registry.TaskSuccess, other)
			}
			second.held.Store(false)
			s.waitForJob(m.ID, "second", "the copy ends", func(c registry.CopyJob) bool { return c.State == registry.CopyDone })
			second.cloned.Store(reason == "clone")
			third.broken.Store(true)
			third.held.Store(false)
			s.checkStatus(registry.TaskFailure, id)
			want := []string{"main", "second"}
			if reason == "none" {
				want = want[:1]
			}
			checkImported(t, s.get(m.ID), image.Active, want...)
			s.checkObjects(n, map[string]int{"main": 1, "second": len(want) - 1})
		})
	}
}

func TestEachRequestKeepsItsOwnCondition(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	m := n.active()
	s.stores["second"].held.Store(true)
	s.stores["third"].held.Store(true)
	strict := n.copyTo(m, "second", "third")
	lenient := n.start(Request{Image: m, Method: CopyImage, AllStores: true}).ID
	s.stores["third"].broken.Store(true)
	s.stores["third"].held.Store(false)
	s.checkStatus(registry.TaskFailure, strict)
	s.stores["second"].held.Store(false)
	s.checkStatus(registry.TaskSuccess, lenient)
	m = s.get(m.ID)
	if checkImported(t, m, image.Active, "main", "second"); m.Properties[failedProperty] != "third" {
		t.Errorf("got %v", m.Properties)
	}
}

func TestFailedRequestGetsNoLateCopy(t *testing.T) {
	s := newSite(t)
	s.configure = func(c *Config) { c.LeaseRenew = progressInterval } // the node does not notice the end early
	n := s.start("n1")
	m := n.active()
	s.stores["second"].held.Store(true)
	s.stores["third"].held.Store(true)
	id := n.copyTo(m, "second", "third")
	s.waitForWrite("second")
	s.stores["third"].broken.Store(true)
	s.stores["third"].held.Store(false)
	s.checkStatus(registry.TaskFailure, id)
	s.stores["second"].held.Store(false)
	s.checkObjects(n, map[string]int{"main": 1})
	checkImported(t, s.get(m.ID), image.Active, "main")
}

func TestRequestsConvertAnImageOnce(t *testing.T) {
	s := newSite(t)
	s.raw = "second"
	n1, n2 := s.start("n1"), s.start("n2")
	m := n1.queue()
	m, err := n1.cfg.Uploader.Upload(t.Context(), operations.Upload{Image: m, Body: strings.NewReader(n1.makeQcow2(m)), Announced: -1})
	testkit.Must(t, err)
	s.stores["second"].held.Store(true)
	first := n1.copyTo(m, "second")
	s.waitForWrite("second")
	second := n2.copyTo(m, "second")
	testkit.WaitUntil(t, "the second request waits, or converts", func() (parked bool) {
		s.change(m.ID, func(x *registry.Imports) { parked = x.Task(second).Lease == "" })
		return parked || s.stores["second"].begun.Load() > 1
	})
	s.stores["second"].held.Store(false)
	s.checkStatus(registry.TaskSuccess, first, second)
	if m = s.get(m.ID); *m.DiskFormat != "raw" || s.stores["second"].begun.Load() != 1 {
		t.Errorf("the image is %s after %d copies", *m.DiskFormat, s.stores["second"].begun.Load())
	}
	checkImported(t, m, image.Active, "main", "second")
}

func TestRequestTakesOverTheCopyOfARule(t *testing.T) {
	s := newSite(t)
	rules := &fakeRules{store: "second"}
	s.configure = func(c *Config) { c.Rules = rules }
	n := s.start("n1")
	m := n.active()
	s.change(m.ID, func(x *registry.Imports) {
		x.Jobs = []*registry.CopyJob{{Store: "second", State: registry.CopyByRule}, {Store: "third", State: registry.CopyByRule}}
	})
	testkit.WaitUntil(t, "the rule limits its copy", rules.waiting.Load)
	if got := s.get(m.ID).Properties; len(got) != len(m.Properties) {
		t.Errorf("the rule has set properties: %v", got)
	}
	s.checkStatus(registry.TaskSuccess, n.copyTo(m, "second"))
	checkImported(t, s.get(m.ID), image.Active, "main", "second")
	if got := s.stores["second"].begun.Load(); got != 1 {
		t.Errorf("%d copies were begun", got)
	}
}
