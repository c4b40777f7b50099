package importing

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/operations"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// crash simulates the sudden end of a node: after a number of writes to the registry, the node
// changes neither the registry nor a store.
type crash struct {
	writes atomic.Int32 // that the node still makes
	// lost says that the last write succeeds, but the node does not learn it.
	lost bool
}

var errCrashed = image.Errorf(image.Unavailable, "the node has crashed")

func (c *crash) dead() bool { return c.writes.Load() < 0 }

// write runs a write to the registry.
func (c *crash) write(do func() error) error {
	n := c.writes.Add(-1)
	if n > 0 {
		return do()
	}
	if n == 0 && c.lost {
		_ = do() // nobody sees the result
	}
	c.writes.Store(-1)
	return errCrashed
}

// crashingRegistry is the registry of a node that crashes.
type crashingRegistry struct {
	registry.Registry
	*crash
}

func (r crashingRegistry) StartTask(ctx context.Context, t registry.TaskRun, hold bool, fn func(*image.Image, registry.StagedUpload) error) (run registry.TaskRun, m image.Image, err error) {
	err = r.write(func() (err error) { run, m, err = r.Registry.StartTask(ctx, t, hold, fn); return err })
	return run, m, err
}

func (r crashingRegistry) EndTask(ctx context.Context, t registry.TaskRun, fn func(*registry.Imports) error) (m image.Image, err error) {
	err = r.write(func() (err error) { m, err = r.Registry.EndTask(ctx, t, fn); return err })
	return m, err
}

func (r crashingRegistry) Update(ctx context.Context, id string, fn func(*image.Image) error) (m image.Image, err error) {
	err = r.write(func() (err error) { m, err = r.Registry.Update(ctx, id, fn); return err })
	return m, err
}

func (r crashingRegistry) UpdateImports(ctx context.Context, id string, fn func(*registry.Imports) error) (m image.Image, changed bool, err error) {
	err = r.write(func() (err error) { m, changed, err = r.Registry.UpdateImports(ctx, id, fn); return err })
	return m, changed, err
}

func (r crashingRegistry) begin(do func() (registry.Upload, error)) (up registry.Upload, err error) {
	err = r.write(func() (err error) { up, err = do(); return err })
	return up, err
}

func (r crashingRegistry) BeginStaging(ctx context.Context, id, store, node string) (registry.Upload, error) {
	return r.begin(func() (registry.Upload, error) { return r.Registry.BeginStaging(ctx, id, store, node) })
}

func (r crashingRegistry) BeginImport(ctx context.Context, id, store, node string) (registry.Upload, error) {
	return r.begin(func() (registry.Upload, error) { return r.Registry.BeginImport(ctx, id, store, node) })
}

func (r crashingRegistry) BeginConversion(ctx context.Context, original registry.Upload) (registry.Upload, error) {
	return r.begin(func() (registry.Upload, error) { return r.Registry.BeginConversion(ctx, original) })
}

func (r crashingRegistry) BeginCopy(ctx context.Context, id, store, node string) (registry.Upload, error) {
	return r.begin(func() (registry.Upload, error) { return r.Registry.BeginCopy(ctx, id, store, node) })
}

func (r crashingRegistry) SaveLocator(ctx context.Context, token string, at secret.Text) error {
	return r.write(func() error { return r.Registry.SaveLocator(ctx, token, at) })
}

func (r crashingRegistry) CompleteStaging(ctx context.Context, token string, a registry.Activation, checks []byte, fn func(*image.Image) error) (m image.Image, err error) {
	err = r.write(func() (err error) { m, err = r.Registry.CompleteStaging(ctx, token, a, checks, fn); return err })
	return m, err
}

func (r crashingRegistry) CompleteImport(ctx context.Context, token string, a registry.Activation, fn func(*image.Image) error) (m image.Image, err error) {
	err = r.write(func() (err error) { m, err = r.Registry.CompleteImport(ctx, token, a, fn); return err })
	return m, err
}

func (r crashingRegistry) CompleteCopy(ctx context.Context, token, holder string, fn func(*image.Image) error) (m image.Image, err error) {
	err = r.write(func() (err error) { m, err = r.Registry.CompleteCopy(ctx, token, holder, fn); return err })
	return m, err
}

// These writes are not steps of an import, but a dead node does not make them.

func (r crashingRegistry) unlessDead(do func() error) error {
	if r.dead() {
		return errCrashed
	}
	return do()
}

func (r crashingRegistry) Get(ctx context.Context, id string) (m image.Image, err error) {
	err = r.unlessDead(func() (err error) { m, err = r.Registry.Get(ctx, id); return err })
	return m, err
}

func (r crashingRegistry) Task(ctx context.Context, id string) (t registry.Task, err error) {
	err = r.unlessDead(func() (err error) { t, err = r.Registry.Task(ctx, id); return err })
	return t, err
}

func (r crashingRegistry) AbortUpload(ctx context.Context, token string, clean bool) error {
	return r.unlessDead(func() error { return r.Registry.AbortUpload(ctx, token, clean) })
}

func (r crashingRegistry) RenewTask(ctx context.Context, t registry.TaskRun, message string) error {
	return r.unlessDead(func() error { return r.Registry.RenewTask(ctx, t, message) })
}

func (r crashingRegistry) ReleaseTask(ctx context.Context, t registry.TaskRun) error {
	return r.unlessDead(func() error { return r.Registry.ReleaseTask(ctx, t) })
}

func (r crashingRegistry) ClaimTask(ctx context.Context, node []string, accept func(registry.TaskRun) bool) (t registry.TaskRun, ok bool, err error) {
	err = r.unlessDead(func() (err error) { t, ok, err = r.Registry.ClaimTask(ctx, node, accept); return err })
	return t, ok, err
}

// crashingStore is a store of a node that crashes.
type crashingStore struct {
	backends.Store
	*crash
}

func (s crashingStore) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	w, err := s.Store.Create(ctx, key, size)
	return crashingWriter{w, s.crash}, err
}

func (s crashingStore) Delete(ctx context.Context, at backends.Locator) error {
	if s.dead() {
		return backends.ErrUnavailable
	}
	return s.Store.Delete(ctx, at)
}

type crashingWriter struct {
	backends.Writer
	*crash
}

func (w crashingWriter) Cancel() error {
	if w.dead() {
		return backends.ErrUnavailable
	}
	return w.Writer.Cancel()
}

// A node crashes at each step of an import. Another node completes the import. Nothing else is
// left in the stores.
func TestNodeCrashesAtEachStep(t *testing.T) {
	for name, run := range map[string]func(n *testNode, m image.Image) error{
		"staged data to all stores": func(n *testNode, m image.Image) error {
			if _, err := n.stageData(m); err != nil {
				return err
			}
			_, err := n.Import(t.Context(), Request{Image: m, Method: GlanceDirect, AllStores: true, MustSucceed: true})
			return err
		},
		"staged data to another store": func(n *testNode, m image.Image) error {
			if _, err := n.stageData(m); err != nil {
				return err
			}
			_, err := n.Import(t.Context(), Request{Image: m, Method: GlanceDirect, Stores: []string{"third"}, MustSucceed: true})
			return err
		},
		"converted data": func(n *testNode, m image.Image) error {
			n.site.plugins.convert = true
			if _, err := n.stageData(m); err != nil {
				return err
			}
			_, err := n.Import(t.Context(), Request{Image: m, Method: GlanceDirect, Stores: []string{"main", "second"}, MustSucceed: true})
			return err
		},
		"raw disk in staged data": func(n *testNode, m image.Image) error {
			file := n.makeQcow2(m)
			if _, err := n.Stage(t.Context(), operations.Upload{Image: m, Body: strings.NewReader(file), Announced: -1}); err != nil {
				return err
			}
			_, err := n.Import(t.Context(), Request{Image: m, Method: GlanceDirect, AllStores: true, MustSucceed: true})
			return err
		},
		"raw disk in a download": func(n *testNode, m image.Image) error {
			n.site.web.data = n.makeQcow2(m)
			_, err := n.Import(t.Context(), Request{Image: m, Method: WebDownload, URI: "http://a/b", Stores: []string{"second"}, MustSucceed: true})
			return err
		},
		"download": func(n *testNode, m image.Image) error {
			_, err := n.Import(t.Context(), Request{Image: m, Method: WebDownload, URI: "http://a/b", AllStores: true, MustSucceed: true})
			return err
		},
	} {
		for _, lost := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/answer lost %v", name, lost), func(t *testing.T) {
				for step := 1; crashAt(t, step, lost, run); step++ {
					if step > 50 {
						t.Fatal("the import never ends")
					}
				}
			})
		}
	}
}

// crashAt returns false if the import ended before the crash.
func crashAt(t *testing.T, step int, lost bool, run func(*testNode, image.Image) error) (crashed bool) {
	s := newSite(t)
	s.web.data, s.raw = data, "second"
	s.configure = func(c *Config) { c.LeaseRenew = time.Minute } // renewals are no steps
	c := &crash{lost: lost}
	c.writes.Store(int32(step))
	n1 := s.startWith("n1", crashingRegistry{s.reg, c}, func(b backends.Store) backends.Store { return crashingStore{b, c} })
	m := n1.queue()
	err := run(n1, m)
	testkit.WaitUntil(t, "the import ends", func() bool { return err != nil || c.dead() || s.get(m.ID).Status == image.Active })
	crashed = c.dead()
	c.writes.Store(-1)
	n1.stop()
	s.reg.ExpireUploadLeases()
	n2 := s.start("n2")
	s.checkTasksEnd(m.ID)
	s.reg.ExpireUploadLeases()
	r := registry.Reaper{Uploads: s.reg, Deleter: n2.cfg.Deleter, Log: n2.cfg.Log}
	_, rerr := r.RunOnce(t.Context())
	testkit.Must(t, rerr)
	s.reg.PassDays()
	_, rerr = r.RunOnce(t.Context())
	testkit.Must(t, rerr)
	got := s.get(m.ID)
	want := map[string]int{}
	switch got.Status {
	case image.Active:
		for _, id := range storeIDs(got) {
			want[id] = 1
		}
		if len(want) == 0 {
			t.Errorf("step %d: active without data", step)
		}
	case image.Queued:
	case image.Uploading: // staged, and not imported
		want["main"] = 1
	default:
		t.Errorf("step %d: the image is %s", step, got.Status)
	}
	s.checkObjects(n2, want)
	if t.Failed() {
		t.Fatalf("crash at step %d: image %#v", step, got)
	}
	return crashed
}
