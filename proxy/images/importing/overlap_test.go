package importing

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/proxy/images/operations"
	"glimpse/registry"
	"glimpse/registry/image"
)

// checkOrder compares the stores of an image in the order that clients see.
func (s *site) checkOrder(id string, want ...string) {
	s.t.Helper()
	var got []string
	for _, l := range s.get(id).Locations {
		got = append(got, l.Metadata[image.StoreKey])
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("the order is %q, want %q", got, want)
	}
}

func TestConversionDuringAnotherCopy(t *testing.T) {
	for first, order := range map[string][]string{"third": {"main", "third", "second"}, "second": {"main", "second", "third"}} {
		t.Run("the first copy is in "+first, func(t *testing.T) {
			s := newSite(t)
			s.raw = "second"
			n1, n2 := s.start("n1"), s.start("n2")
			m := n1.queue()
			m, err := n1.cfg.Uploader.Upload(t.Context(), operations.Upload{Image: m, Body: strings.NewReader(n1.makeQcow2(m)), Announced: -1})
			testkit.Must(t, err)
			tasks := map[string]string{}
			for _, r := range []struct {
				node  *testNode
				store string
			}{{n1, "third"}, {n2, "second"}} {
				s.stores[r.store].held.Store(true)
				tasks[r.store] = r.node.start(Request{Image: m, Method: CopyImage, Stores: []string{r.store}, Caller: Caller{ProjectID: r.store}}).ID
				s.waitForWrite(r.store)
			}
			for _, store := range order[1:] {
				s.stores[store].held.Store(false)
				s.checkStatus(registry.TaskSuccess, tasks[store])
			}
			if m = s.get(m.ID); *m.DiskFormat != "raw" {
				t.Errorf("the image is %s: %v", *m.DiskFormat, m.Properties)
			}
			s.checkOrder(m.ID, order...)
		})
	}
}

func TestFailureRemovesNoCopyThatALaterRequestHasFound(t *testing.T) {
	for _, later := range []string{"all stores", "refused", "slow task"} {
		t.Run(later, func(t *testing.T) {
			s := newSite(t)
			n := s.start("n1")
			m, third := n.active(), s.stores["third"]
			third.held.Store(true)
			id := n.copyTo(m, "second", "third")
			s.waitForJob(m.ID, "second", "the copy ends", func(c registry.CopyJob) bool { return c.State == registry.CopyDone })
			switch later {
			case "all stores":
				n.start(Request{Image: m, Method: CopyImage, AllStores: true})
			case "refused": // Nova clones after this answer
				if _, err := n.Import(t.Context(), Request{Image: m, Method: CopyImage, Stores: []string{"second"}}); image.KindOf(err) != image.Invalid {
					t.Fatalf("got %v", err)
				}
			default: // the copy has ended between the request and the first step of its task
				s.checkStatus(registry.TaskSuccess, s.addTask(m, sinceCopyJobs, "second").ID)
			}
			third.broken.Store(true)
			third.held.Store(false)
			s.checkStatus(registry.TaskFailure, id)
			s.checkTasksEnd(m.ID)
			checkImported(t, s.get(m.ID), image.Active, "main", "second")
		})
	}
}

// addTask stores a task for a copy, which only a node with this id can claim.
func (s *site) addTask(m image.Image, node, store string) registry.TaskRun {
	s.t.Helper()
	input := map[string]any{"backend": []string{store}, "import_req": map[string]any{"method": map[string]any{"name": string(CopyImage)}}}
	task := registry.Task{ID: uuid.New().String(), Type: registry.TaskImageImport, Status: registry.TaskPending, ImageID: m.ID, Input: input}
	run, _, err := s.reg.StartTask(s.t.Context(), registry.TaskRun{Task: task, Node: node}, false,
		func(*image.Image, registry.StagedUpload) error { return nil })
	testkit.Must(s.t, err)
	return run
}

func TestAbsentFirstStoreDelaysNoOther(t *testing.T) {
	s := newZonedSite(t)
	s.web.data = data
	s.configure = func(c *Config) { c.StandInDelay = time.Nanosecond }
	s.stores["second"].down.Store(true)
	n := s.start("main")
	m := n.queue()
	id := n.start(Request{Image: m, Method: WebDownload, URI: "http://a/b", Stores: []string{"second", "third"}}).ID
	testkit.WaitUntil(t, "one store is enough", func() bool { return s.get(m.ID).Status == image.Active })
	s.stores["second"].down.Store(false)
	s.checkStatus(registry.TaskSuccess, id)
	s.checkOrder(m.ID, "second", "third")
}

func TestCopyOfARuleDelaysNoStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		rules := &fakeRules{store: "second"}
		s.configure = func(c *Config) { c.Rules, c.Poll, c.LeaseRenew = rules, time.Second, time.Second }
		n := s.start("n1")
		m := n.active()
		s.change(m.ID, func(x *registry.Imports) { x.Jobs = []*registry.CopyJob{{Store: "second", State: registry.CopyByRule}} })
		testkit.WaitUntil(t, "the rule limits its copy", rules.waiting.Load)
		n.drain()
		time.Sleep(5 * time.Second)
		s.change(m.ID, func(x *registry.Imports) {
			if c := x.Job("second"); n.Running() > 0 || c.Lease != "" || c.Due.After(x.Now) || c.Attempts > 0 {
				t.Errorf("another node can't continue at once: %+v", c)
			}
		})
	})
}

func TestRequestAfterRemovalOfAFreshCopy(t *testing.T) {
	x := &registry.Imports{
		Image: &image.Image{Properties: map[string]string{importingProperty: "second"}},
		Tasks: []*registry.ImportTask{{}},
		Jobs:  []*registry.CopyJob{{Store: "second", State: registry.CopyRequested, Lease: "ours"}},
	}
	x.Tasks[0].Input = map[string]any{"backend": []string{"second"}}
	run := copyRun{s: newSite(t).start("n1").Service, job: *x.Jobs[0]}
	if run.s.settle(x, run.lastReport(nil)); x.Jobs[0].State != registry.CopyRequested || !isListed(*x.Image, importingProperty, "second") {
		t.Errorf("the request ends without a copy: %+v", x.Jobs[0])
	}
}
