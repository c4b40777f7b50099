package operations

import (
	"context"
	"strings"
	"testing"
	"time"
	"uuid"

	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/registry"
)

// workedStore passes the removal of data to the node worker.
type workedStore struct {
	*mem.Store
	worker *bench
	calls  int
}

func (s *workedStore) Dispose(ctx context.Context, up registry.Upload) error {
	s.calls++
	return s.worker.Deleter.DisposeHere(ctx, up)
}

func (s *workedStore) Sweep(ctx context.Context, idle time.Duration) (registry.Report, error) {
	s.calls++
	return s.worker.Deleter.SweepHere(ctx, "main", idle)
}

// newCaller returns a node with a far store. Its worker only stands in for the nodes of the zone.
func newCaller(t *testing.T) (*bench, *workedStore) {
	outside := func(c *settings) { c.Stores[0].Zone, c.Near = "site", func(zone string) bool { return zone == "" } }
	worker := newBench(t, outside)
	far := &workedStore{Store: worker.store, worker: worker}
	return newBench(t, func(c *settings) { outside(c); c.Registry, c.Stores[0].Backend = worker.reg, far }), far
}

func TestWorkerDeletesOnlyDataOfDeletedImage(t *testing.T) {
	caller, far := newCaller(t)
	far.worker.reg.begun = make(chan string, 2)
	first, second := far.worker.filled([]byte("first")), far.worker.filled([]byte("second"))
	expect := func(after string, calls, objects int, err error) {
		t.Helper()
		if err != nil || far.calls != calls || far.Len() != objects {
			t.Fatalf("%s: %d calls, %d objects, %v", after, far.calls, far.Len(), err)
		}
	}
	up, _, err := far.worker.reg.LoadUpload(t.Context(), <-far.worker.reg.begun)
	testkit.Must(t, err)
	expect("the word of a peer", 1, 2, caller.Deleter.dispose(t.Context(), up))
	expect("a deletion", 2, 1, caller.Deleter.Delete(t.Context(), first))
	caller.stores.ByID("main").ReadOnly = true
	expect("a deletion in a read-only store", 2, 1, caller.Deleter.Delete(t.Context(), second))
	expect("an upload in a read-only store", 2, 1, caller.Deleter.dispose(t.Context(), up))
}

func TestWorkerSweepsOnlyIdleObjectsOfWritableStore(t *testing.T) {
	caller, far := newCaller(t)
	w, err := far.Create(t.Context(), uuid.New().String()+"-"+strings.Repeat("a", 32), -1)
	testkit.Must(t, err)
	w.Write([]byte("data"))
	for _, c := range []struct {
		readOnly       *bench
		idle           time.Duration
		calls, removed int
	}{{caller, 0, 0, 0}, {far.worker, 0, 1, 0}, {nil, time.Hour, 2, 0}, {nil, 0, 3, 1}} {
		for _, b := range []*bench{caller, far.worker} {
			b.stores.ByID("main").ReadOnly = b == c.readOnly
		}
		if r, err := caller.Deleter.Sweep(t.Context(), c.idle); err != nil || r.Done != c.removed ||
			far.calls != c.calls {
			t.Fatalf("%+v: %+v after %d calls, %v", c, r, far.calls, err)
		}
	}
	_, err = far.worker.Deleter.SweepHere(t.Context(), "unknown", 0)
	testkit.Must(t, err)
}
