package origin

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/registry/image"
)

// contacted counts the Stat requests to a store.
type contacted struct {
	backends.Store
	mu    sync.Mutex
	stats int
	err   error
	wait  chan struct{} // not nil: each request waits until it is closed
}

func (c *contacted) Stat(ctx context.Context, at backends.Locator) (backends.Info, error) {
	c.mu.Lock()
	c.stats++
	err := c.err
	c.mu.Unlock()
	if c.wait != nil {
		<-c.wait
	}
	if err != nil {
		return backends.Info{}, err
	}
	return c.Store.Stat(ctx, at)
}

// The coordinator sends one request, also if many nodes ask.
func TestCoordinatorSendsOneRequest(t *testing.T) {
	synctest.Test(t, testCoordinatorSendsOneRequest)
}

func testCoordinatorSendsOneRequest(t *testing.T) {
	b := newBench(t, nil)
	origin := &contacted{Store: b.store, wait: make(chan struct{})}
	b.Resolver.stores.ByID("main").Backend = origin
	coordinator := b.Parts
	m := b.foreign([]byte("written by a Glance"), nil)
	r := objectRef(m.ID, m.Locations[0].ID)

	var asks sync.WaitGroup
	for range 5 {
		asks.Go(func() {
			o, err := coordinator.Resolver.Stat(t.Context(), chunk.Object{Ref: r})
			if err != nil || o.Size != 19 || o.Validator == "" || o.Ref != r {
				t.Errorf("%+v, %v", o, err)
			}
		})
	}
	synctest.Wait()
	close(origin.wait)
	asks.Wait()
	if origin.stats != 1 {
		t.Errorf("%d requests", origin.stats)
	}
	before := origin.stats
	if _, err := coordinator.Resolver.Stat(t.Context(), chunk.Object{Ref: r}); err != nil || origin.stats != before {
		t.Errorf("%v, and %d requests after the location was pinned", err, origin.stats-before)
	}
	for name, c := range map[string]struct {
		ref  string
		err  error // of the store
		want error
	}{
		"no reference":      {ref: "x", want: chunk.ErrUnresolved},
		"no image":          {ref: objectRef("11111111-1111-1111-1111-111111111111", 998), want: chunk.ErrUnresolved},
		"no data":           {err: backends.ErrNotFound, want: chunk.ErrNotFound},
		"unavailable store": {err: backends.ErrUnavailable, want: chunk.ErrUnavailable},
		"another location":  {ref: objectRef(m.ID, 999), want: chunk.ErrUnresolved},
	} {
		origin.err = c.err
		if c.ref == "" {
			m := b.foreign([]byte("x"), nil)
			c.ref = objectRef(m.ID, m.Locations[0].ID)
		}
		if _, err := coordinator.Resolver.Stat(t.Context(), chunk.Object{Ref: c.ref}); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The node uses the answer of the coordinator and does not contact the origin.
func TestNodeUsesAnswerOfCoordinator(t *testing.T) {
	var answer struct {
		found chunk.Object
		ok    bool
		err   error
	}
	asked := 0
	b := newBench(t, func(c *settings) {
		c.StatByCoordinator = func(context.Context, chunk.Object) (chunk.Object, bool, error) {
			asked++
			return answer.found, answer.ok, answer.err
		}
	})
	origin := &contacted{Store: b.store}
	b.Resolver.stores.ByID("main").Backend = origin
	look := func() error {
		m := b.foreign([]byte("written by a Glance"), nil)
		before := asked
		t, err := b.Resolver.ResolveLocation(context.Background(), m, m.Locations[0])
		if err == nil && t.Object.Size != 19 {
			b.t.Errorf("%+v", t.Object)
		}
		if asked != before+1 {
			b.t.Errorf("asked %d times", asked-before)
		}
		return err
	}
	answer.ok, answer.found = true, chunk.Object{Size: 19, Validator: "v"}
	if err := look(); err != nil || origin.stats != 0 {
		t.Errorf("%v, %d requests", err, origin.stats)
	}
	answer.ok = false
	if err := look(); err != nil || origin.stats != 1 {
		t.Errorf("this node is the coordinator: %v, %d requests", err, origin.stats)
	}
	answer.err = chunk.ErrNotFound
	if err := look(); !isMissing(err) || origin.stats != 1 {
		t.Errorf("%v, %d requests", err, origin.stats)
	}
	answer.err = chunk.ErrUnavailable
	if err := look(); image.KindOf(err) != image.Unavailable || origin.stats != 1 {
		t.Errorf("%v, %d requests", err, origin.stats)
	}
}

// Many clients cause one request to the coordinator. A client that leaves does not cancel it
// for the others.
func TestConcurrentClientsShareCoordinatorRequest(t *testing.T) {
	synctest.Test(t, testConcurrentClients)
}

func testConcurrentClients(t *testing.T) {
	var asked atomic.Int64
	answer := make(chan struct{})
	b := newBench(t, func(c *settings) {
		c.StatByCoordinator = func(ctx context.Context, _ chunk.Object) (chunk.Object, bool, error) {
			asked.Add(1)
			select {
			case <-answer:
				return chunk.Object{Size: 19, Validator: "v"}, true, nil
			case <-ctx.Done():
				return chunk.Object{}, false, context.Cause(ctx)
			}
		}
	})
	m := b.foreign([]byte("written by a Glance"), nil)
	first, leave := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	for i := range 20 {
		clients.Go(func() {
			ctx, gone := t.Context(), i == 0
			if gone {
				ctx = first
			}
			if _, err := b.Resolver.ResolveLocation(ctx, m, m.Locations[0]); (err != nil) != gone {
				t.Errorf("client %d: %v", i, err)
			}
		})
		synctest.Wait() // the first client owns the request
	}
	leave()
	synctest.Wait()
	close(answer)
	clients.Wait()
	if n := asked.Load(); n != 1 {
		t.Errorf("the coordinator received %d requests", n)
	}
}

// A file that is missing on one node may be in the folder of another.
func TestCoordinatorWithoutFolderLeavesFileUnresolved(t *testing.T) {
	b := newBench(t, nil)
	b.Resolver.stores.ByID("main").Unshared, b.Resolver.cfg.Clustered = true, true
	m := b.foreign([]byte("written by a Glance"), nil)
	b.Resolver.stores.ByID("main").Backend = &contacted{Store: b.store, err: backends.ErrNotFound}
	if _, err := b.Resolver.Stat(t.Context(), chunk.Object{Ref: objectRef(m.ID, m.Locations[0].ID)}); !errors.Is(err, chunk.ErrUnresolved) {
		t.Errorf("%v", err)
	}
	b.Resolver.cfg.StatByCoordinator = func(context.Context, chunk.Object) (chunk.Object, bool, error) { return chunk.Object{}, false, nil }
	if _, err := b.Resolver.ResolveLocation(t.Context(), m, m.Locations[0]); image.KindOf(err) != image.Unavailable || isMissing(err) {
		t.Errorf("no node has the file: %v", err)
	}
}

// unanswering is a store that does not answer until the context ends.
type unanswering struct {
	backends.Store
	asked, over atomic.Int64
}

func (h *unanswering) Stat(ctx context.Context, _ backends.Locator) (backends.Info, error) {
	h.asked.Add(1)
	<-ctx.Done()
	h.over.Add(1)
	return backends.Info{}, ctx.Err()
}

// Close ends a request that no client waits for, because the store is closed next.
func TestCloseEndsFirstRequest(t *testing.T) { synctest.Test(t, testCloseEndsFirstRequest) }

func testCloseEndsFirstRequest(t *testing.T) {
	b := newBench(t, nil)
	origin := &unanswering{Store: b.store}
	b.Resolver.stores.ByID("main").Backend = origin
	m := b.foreign([]byte("written by a Glance"), nil)
	ctx, leave := context.WithCancel(t.Context())
	go func() {
		synctest.Wait()
		leave()
	}()
	if _, err := b.Resolver.ResolveLocation(ctx, m, m.Locations[0]); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if origin.asked.Load() != 1 || origin.over.Load() != 0 {
		t.Fatal("the request ended too early: the test proves nothing")
	}
	began := time.Now()
	if err := b.Close(context.Background()); err != nil || origin.over.Load() != 1 || time.Since(began) > 0 {
		t.Errorf("%v after %v, and %d requests have ended", err, time.Since(began), origin.over.Load())
	}
	if _, err := b.Resolver.ResolveLocation(t.Context(), m, m.Locations[0]); image.KindOf(err) != image.Unavailable || origin.asked.Load() != 1 {
		t.Errorf("after Close: %v", err)
	}
}
