package importing

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
)

// zonedSite has a zone for each store, with the name of the store.
type zonedSite struct {
	*site
	workers sync.Map // the zones with a running node
	writers sync.Map // by store: the node that has last begun an object there
}

func newZonedSite(t *testing.T) *zonedSite {
	s := &zonedSite{site: newSite(t)}
	s.zones = map[string]string{"main": "main", "second": "second", "third": "third"}
	s.configure = func(c *Config) { c.StandInDelay = time.Hour }
	return s
}

type zonedRegistry struct {
	registry.Registry
	workers *sync.Map
}

func (r zonedRegistry) StoreWorkers(_ context.Context, store string) ([]registry.NodeRow, error) {
	if _, ok := r.workers.Load(store); ok {
		return []registry.NodeRow{{ID: store}}, nil
	}
	return nil, nil
}

// notingStore notes which node writes.
type notingStore struct {
	backends.Store
	note func()
}

func (s notingStore) Unwrap() backends.Store { return s.Store }

func (s notingStore) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	if size != 0 {
		s.note()
	}
	return s.Store.Create(ctx, key, size)
}

// start starts the node of a zone.
func (s *zonedSite) start(zone string) *testNode {
	s.workers.Store(zone, true)
	return s.startWith(zone, zonedRegistry{s.reg, &s.workers}, func(b backends.Store) backends.Store {
		return notingStore{b, func() {
			for id, store := range s.stores {
				if b == backends.Store(store) {
					s.writers.Store(id, zone)
				}
			}
		}}
	})
}

func (s *zonedSite) checkWriter(store, want string) {
	s.t.Helper()
	if got, _ := s.writers.Load(store); got != want {
		s.t.Errorf("store %s was written by %v, want %s", store, got, want)
	}
}

func TestEachStoreIsWrittenInItsZone(t *testing.T) {
	s := newZonedSite(t)
	s.web.data = data
	n := s.start("main")
	s.start("second")
	s.start("third")
	for _, r := range []Request{
		{Image: n.active(), Method: CopyImage},
		{Image: n.stage(data), Method: GlanceDirect},
		{Image: n.queue(), Method: WebDownload, URI: "http://user:password@a/b"},
	} {
		r.AllStores, r.MustSucceed = true, true
		s.checkStatus(registry.TaskSuccess, n.start(r).ID)
		checkImported(t, s.get(r.Image.ID), image.Active, "main", "second", "third")
		for store := range s.stores {
			s.checkWriter(store, store)
		}
	}
}

func TestAbsentSiteDelaysNoOtherCopy(t *testing.T) {
	s := newZonedSite(t)
	s.web.data = data
	n := s.start("main")
	s.start("third")
	m := n.queue()
	id := n.start(Request{Image: m, Method: WebDownload, URI: "http://a/b", Stores: []string{"second", "third", "main"}}).ID
	testkit.WaitUntil(t, "two stores have the image", func() bool { m = s.get(m.ID); return len(m.Locations) == 2 && m.Status == image.Active })
	staged := n.stage(data)
	n.start(Request{Image: staged, Method: GlanceDirect, Stores: []string{"second", "third"}})
	testkit.WaitUntil(t, "one store is enough for staged data", func() bool { return s.get(staged.ID).Status == image.Active })

	s.start("second")
	s.checkStatus(registry.TaskSuccess, id)
	var order []string
	for _, l := range s.get(m.ID).Locations {
		order = append(order, l.Metadata["store"])
	}
	if got := strings.Join(order, ","); got != "second,third,main" {
		t.Errorf("the order is %s", got)
	}
	s.checkTasksEnd(staged.ID)
	checkImported(t, s.get(staged.ID), image.Active, "second", "third")
}

func TestAbsentSiteFailsAfterSomeTime(t *testing.T) {
	for _, away := range []string{"node", "store", "source"} {
		s := newZonedSite(t)
		s.configure = func(c *Config) { c.StandInDelay, c.Patience = time.Hour, 50*time.Millisecond }
		n := s.start("main")
		m, want := n.active(), noNodeInZone
		if away != "node" {
			s.stores[map[string]string{"store": "second", "source": "main"}[away]].down.Store(true)
			s.start("second")
			want = "store"
		}
		task := s.wait(n.copyTo(m, "second"))
		m = s.get(m.ID)
		if task.Status != registry.TaskFailure || !strings.Contains(task.Message, want) || m.Properties[failedProperty] != "second" {
			t.Errorf("without the %s: %s %q, %v", away, task.Status, task.Message, m.Properties)
		}
		checkImported(t, m, image.Active, "main")
	}
}

func TestMissingFolderIsNoAbsentSite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newZonedSite(t)
		s.configure = func(c *Config) { c.Poll, c.LeaseRenew = 5*time.Second, 20*time.Second }
		s.web.data = data
		n := s.start("main")
		s.start("second")
		for _, fault := range []error{backends.ErrNoFolder, backends.ErrNotWritable} {
			s.stores["second"].fault.Store(&fault)
			for _, r := range []Request{{Image: n.active(), Method: CopyImage}, {Image: n.queue(), Method: WebDownload, URI: "http://a/b"}} {
				r.Stores = []string{"second"}
				id := n.start(r).ID
				time.Sleep(time.Minute)
				task, err := s.reg.Task(t.Context(), id)
				if m := s.get(r.Image.ID); err != nil || task.Status != registry.TaskFailure || m.Properties[failedProperty] != "second" {
					t.Errorf("%s, %v: the task is %s, the image has %v: %v", r.Method, fault, task.Status, m.Properties, err)
				}
				if strings.Contains(task.Message, "read-only") != errors.Is(fault, backends.ErrNotWritable) {
					t.Errorf("%s, %v: the task says %q", r.Method, fault, task.Message)
				}
			}
		}
	})
}

func TestSickNodeLeavesWorkToOthers(t *testing.T) {
	const patience = 10 * time.Minute
	synctest.Test(t, func(t *testing.T) {
		s := newZonedSite(t)
		s.configure = func(c *Config) {
			c.Poll, c.LeaseRenew, c.StandInDelay = 5*time.Second, 20*time.Second, time.Hour
			c.SickStores, c.Patience = func(context.Context) []string { return []string{"second"} }, patience
		}
		s.web.data = data
		n := s.start("main")
		s.start("second")
		tasks := []string{
			n.copyTo(n.active(), "second"),
			n.start(Request{Image: n.queue(), Method: WebDownload, URI: "http://a/b", Stores: []string{"second"}}).ID,
		}
		if time.Sleep(patience / 2); s.stores["second"].begun.Load() > 0 {
			t.Error("the sick node has taken work at once")
		}
		time.Sleep(patience)
		s.checkStatus(registry.TaskSuccess, tasks...)
	})
}

func TestOutagesAreNoAttempts(t *testing.T) {
	s := newZonedSite(t)
	n, store := s.start("main"), s.stores["second"]
	m := n.active()
	store.down.Store(true)
	s.start("second")
	id := n.copyTo(m, "second")
	testkit.WaitUntil(t, "the node tries again and again", func() bool { return store.begun.Load() > 2*maxAttempts })

	store.held.Store(true)
	store.down.Store(false)
	testkit.WaitUntil(t, "another node takes this one for dead", func() (taken bool) {
		s.change(m.ID, func(x *registry.Imports) {
			if taken = x.Job("second").Lease != ""; taken {
				c := x.Job("second")
				c.Lease, c.Due, c.Attempts = "other", x.Now.Add(time.Hour), 1
			}
		})
		return taken
	})
	s.waitForJob(m.ID, "second", "the node reports that it is alive", func(c registry.CopyJob) bool { return c.Attempts == 0 })
	store.held.Store(false)
	s.change(m.ID, func(x *registry.Imports) { x.Job("second").Due = x.Now })
	s.checkStatus(registry.TaskSuccess, id)
}

func TestJobThatKillsNodesFails(t *testing.T) {
	s := newZonedSite(t)
	n := s.start("main")
	m := n.active()
	id := n.copyTo(m, "second")
	s.waitForJob(m.ID, "second", "the job waits", func(registry.CopyJob) bool { return true })
	s.change(m.ID, func(x *registry.Imports) { x.Job("second").Lease, x.Job("second").Attempts = "dead", maxAttempts-1 })
	s.start("second")
	if task := s.wait(id); task.Message != errAttempts.Msg {
		t.Errorf("got %#v", task)
	}
}

func TestNodeWithCredentialsStandsInOnlyForAbsentNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newZonedSite(t)
		s.configure = func(c *Config) { c.StandInDelay, c.Poll = 15*time.Second, 5*time.Second }
		n, store := s.start("main"), s.stores["second"]
		checkWaits := func(why string, d time.Duration) {
			t.Helper()
			if time.Sleep(d); store.begun.Load() > 0 {
				t.Fatalf("the node writes although %s", why)
			}
		}
		s.workers.Store("second", true)
		id := n.copyTo(n.active(), "second")
		checkWaits("the zone has a busy node", time.Minute)
		s.workers.Delete("second")
		store.down.Store(true)
		checkWaits("the site is cut off", time.Minute)
		store.down.Store(false)
		checkWaits("the node of the site may return", 14*time.Second)
		s.checkStatus(registry.TaskSuccess, id)
		s.checkWriter("second", "main")
	})
}

func TestCopyBetweenZonesReadsThroughTheCache(t *testing.T) {
	s := newZonedSite(t)
	n, site := s.start("main"), s.start("second")
	m := n.active()
	s.checkStatus(registry.TaskSuccess, site.copyTo(m, "second"))
	testkit.Must(t, site.cfg.Deleter.DeleteFromStore(t.Context(), m, "second"))
	before := s.stores["main"].read.Load()
	s.checkStatus(registry.TaskSuccess, site.copyTo(m, "second"))
	if got := s.stores["main"].read.Load(); got != before {
		t.Errorf("the second copy has sent %d requests to the source", got-before)
	}
}

// cutStore fails the reads behind the first extent while cut is set.
type cutStore struct {
	backends.Store
	cut    *atomic.Bool
	failed *atomic.Int32
}

func (s cutStore) Unwrap() backends.Store { return s.Store }

func (s cutStore) Open(ctx context.Context, at backends.Locator, validator string, off, n int64) (io.ReadCloser, error) {
	if off >= 2*geometry.ChunkSize && s.cut.Load() {
		s.failed.Add(1)
		return nil, backends.ErrUnavailable
	}
	return s.Store.Open(ctx, at, validator, off, n)
}

func TestInterruptedCopyContinuesAtTheSameByte(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newZonedSite(t)
		s.configure = func(c *Config) { c.Poll, c.LeaseRenew = 5*time.Second, 20*time.Second }
		m := s.start("main").active()
		var cut atomic.Bool
		var failed atomic.Int32
		cut.Store(true)
		s.workers.Store("second", true)
		site := s.startWith("second", s.reg, func(b backends.Store) backends.Store { return cutStore{b, &cut, &failed} })
		id := site.copyTo(m, "second")
		time.Sleep(time.Minute)
		cut.Store(false)
		s.checkStatus(registry.TaskSuccess, id)
		if got := s.stores["second"].begun.Load(); got != 1 || failed.Load() < 2 {
			t.Errorf("%d copies were begun, and %d reads have failed", got, failed.Load())
		}
	})
}

func TestWorkOfZonesIsMarkedForAllNodes(t *testing.T) {
	s := newZonedSite(t)
	n := s.start("main")
	m := n.active()
	n.copyTo(m, "second")
	n.start(Request{Image: n.queue(), Method: WebDownload, URI: "http://a/b", Stores: []string{"second"}})
	s.waitForJob(m.ID, "second", "the job waits", func(registry.CopyJob) bool { return true })
	n.stop()
	s.reg.ExpireUploadLeases()
	if run, ok, err := s.reg.ClaimTask(t.Context(), []string{"old"}, func(registry.TaskRun) bool { return true }); ok || err != nil {
		t.Errorf("got %#v, %v", run, err)
	}
}
