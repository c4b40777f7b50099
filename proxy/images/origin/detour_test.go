package origin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

const storeTimeout = 30 * time.Second

// trouble runs before each call of a store.
type trouble func(ctx context.Context, off int64) error

func refusal(context.Context, int64) error { return errors.New("the server refuses the credentials") }

func delay(d time.Duration) trouble {
	return func(ctx context.Context, _ int64) error { return pause.For(ctx, d) }
}

func silence(ctx context.Context, _ int64) error {
	if err := pause.For(ctx, storeTimeout); err != nil {
		return err
	}
	return backends.ErrUnavailable
}

func inTheMiddle(t trouble) trouble {
	return func(ctx context.Context, off int64) error {
		if off < 333 {
			return nil
		}
		return t(ctx, off)
	}
}

// storeView is a shared store as one node reaches it.
type storeView struct {
	backends.Store
	trouble     atomic.Pointer[trouble]
	unmounted   atomic.Bool
	only        []string     // ids of the images that meet the trouble; nil: all
	opens, sent atomic.Int64 // without probes
}

func (v *storeView) set(t trouble) { v.trouble.Store(&t) }

func (v *storeView) meet(ctx context.Context, at backends.Locator, off int64) error {
	isHit := v.only == nil || slices.Contains(v.only, path.Base(at.Reveal()))
	if t := v.trouble.Load(); t != nil && *t != nil && isHit {
		return (*t)(ctx, off)
	}
	return nil
}

func (v *storeView) Stat(ctx context.Context, at backends.Locator) (backends.Info, error) {
	if err := v.meet(ctx, at, 0); err != nil {
		return backends.Info{}, err
	}
	return v.Store.Stat(ctx, at)
}

func (v *storeView) Open(ctx context.Context, at backends.Locator, validator string, off, n int64) (io.ReadCloser, error) {
	if backends.PurposeOf(ctx) == backends.PurposeFetch {
		v.opens.Add(1)
	}
	if v.unmounted.Load() {
		return nil, backends.ErrCircuitOpen
	}
	r, err := v.Store.Open(ctx, at, validator, off, n)
	if err != nil {
		return nil, cmp.Or(v.meet(ctx, at, off), err)
	}
	return &viewReader{r, ctx, v, at, off}, nil
}

type viewReader struct {
	io.ReadCloser
	ctx  context.Context
	view *storeView
	at   backends.Locator
	off  int64
}

func (r *viewReader) Read(p []byte) (int, error) {
	if err := r.view.meet(r.ctx, r.at, r.off); err != nil {
		return 0, err
	}
	n, err := r.ReadCloser.Read(p[:min(len(p), 37)])
	if r.off += int64(n); backends.PurposeOf(r.ctx) == backends.PurposeFetch {
		r.view.sent.Add(int64(n))
	}
	return n, err
}

// group has five nodes with one registry, and two images in their main store. The first node reads.
type group struct {
	*bench
	ids     []string
	sources []*Parts
	views   []*storeView
	second  *mem.Store
	image   image.Image
	other   image.Image
	data    []byte
	stopped []string
	answer  error // replaces the answers of the other nodes
}

func newGroup(t *testing.T, change func(*Store)) *group {
	g := &group{bench: newBench(t, nil), second: mem.New("second"), data: backendtest.MakeData(1000)}
	g.image, g.other = g.foreign(g.data, nil), g.foreign(g.data, nil)
	g.hash(g.image, g.data)
	for i := range 5 {
		view := &storeView{Store: g.store}
		main := Store{ID: "main", Weight: 1, Backend: view, Owns: func(backends.Locator) bool { return true }}
		if change != nil {
			change(&main)
		}
		stores, err := NewStores([]Store{main, {ID: "second", Backend: g.second}}, "main", false)
		testkit.Must(t, err)
		c := g.Resolver.cfg
		c.NodeID, c.Stores, c.Locations = fmt.Sprint("n", i), stores, g.reg
		c.StatByCoordinator = func(_ context.Context, o chunk.Object) (chunk.Object, bool, error) { return o, false, nil }
		s := New(c)
		s.SetPeers(g)
		t.Cleanup(func() { testkit.Must(t, s.Close(context.Background())) })
		g.ids, g.sources, g.views = append(g.ids, c.NodeID), append(g.sources, s), append(g.views, view)
	}
	g.Parts = g.sources[0]
	return g
}

func (g *group) Readers(_ chunk.Object, _, n int) []string { return g.ids[:min(n, len(g.ids))] }

func (g *group) ReadThrough(ctx context.Context, node string, o chunk.Object, off, n int64) (chunk.Stream, error) {
	if slices.Contains(g.stopped, node) {
		return nil, chunk.ErrNotResident
	}
	if g.answer != nil {
		return nil, g.answer
	}
	return g.sources[slices.Index(g.ids, node)].Reader.OpenForPeer(ctx, o, off, n)
}

func (g *group) StatThrough(ctx context.Context, node string, o chunk.Object) (chunk.Object, error) {
	return g.sources[slices.Index(g.ids, node)].Resolver.Stat(ctx, o)
}

func (g *group) setAll(t trouble) {
	for _, v := range g.views {
		v.set(t)
	}
}

// expectData reads the image. The main store may send single bytes twice.
func (g *group) expectData(within time.Duration) {
	g.t.Helper()
	began := time.Now()
	got, err := g.read(g.image)
	if took := time.Since(began); err != nil || !bytes.Equal(got, g.data) || took > within {
		g.t.Fatalf("%d bytes after %s, want all within %s: %v", len(got), took, within, err)
	}
	var sent int64
	for _, v := range g.views {
		sent += v.sent.Swap(0)
	}
	if sent > int64(len(g.data))+maxOtherReaders {
		g.t.Errorf("the store has sent %d bytes of %d", sent, len(g.data))
	}
}

// storeFault is the part of a Verdict about all reads of a store.
type storeFault struct {
	store    string
	cause    Cause
	detoured bool
}

func (g *group) expectFaultsWithinAMinute(want ...storeFault) {
	g.t.Helper()
	time.Sleep(time.Minute)
	var got []storeFault
	for _, v := range g.Health.Verdicts() {
		if v.Reads != "" {
			got = append(got, storeFault{v.Store, v.Reads, v.Detoured})
		}
	}
	if !slices.Equal(got, want) {
		g.t.Fatalf("the faults are %v, want %v", got, want)
	}
}

func TestOtherNodeReadsForSickNode(t *testing.T) {
	for name, c := range map[string]struct {
		trouble trouble
		cause   Cause
		sick    int
	}{
		"refuses": {refusal, Fails, 1}, "breaks": {inTheMiddle(refusal), Fails, 1}, "two break": {inTheMiddle(refusal), Fails, 2},
		"silent": {silence, Silent, 1}, "stalls": {inTheMiddle(silence), Silent, 1}, "two stall": {inTheMiddle(silence), Silent, 2},
		"slow": {delay(280 * time.Millisecond), Slow, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newGroup(t, nil)
				for _, v := range g.views[:c.sick] {
					v.set(c.trouble)
				}
				g.expectData(10 * time.Second)
				g.views[1].set(nil)
				g.expectData(0)
				g.expectFaultsWithinAMinute(storeFault{"main", c.cause, true})
				g.expectData(0)

				g.views[0].set(nil)
				g.expectFaultsWithinAMinute()
				g.answer = chunk.ErrNotFound
				g.expectData(0)
			})
		})
	}
}

func TestManySickNodesFailNoRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, nil)
		for _, v := range g.views[:4] {
			v.unmounted.Store(true)
		}
		g.expectData(0)

		// These nodes use up the attempts of a read, unless the node that has helped before gets one.
		for _, v := range g.views[1:4] {
			v.unmounted.Store(false)
			v.set(refusal)
		}
		g.expectData(0)
	})
}

func TestNodeFindsOutWhetherOnlyItFails(t *testing.T) {
	for sick, want := range map[int]bool{0: false, 1: true, 5: false} {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup(t, nil)
			r, err := g.Resolver.Resolve(t.Context(), g.image)
			testkit.Must(t, err)
			for _, v := range g.views[:sick] {
				v.set(refusal)
			}
			if g.Reader.FailsOnlyHere(t.Context(), r, backends.ErrUnavailable) != want || g.Reader.FailsOnlyHere(t.Context(), r, backends.ErrNotFound) {
				t.Errorf("a wrong answer with %d sick nodes", sick)
			}
		})
	}
}

func TestSlowNodeReadsItselfWithoutOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, nil)
		g.views[0].set(delay(280 * time.Millisecond))
		g.expectData(time.Minute)
		g.expectData(0)
		g.expectFaultsWithinAMinute(storeFault{"main", Slow, true})
		g.answer = chunk.ErrNotResident
		g.expectData(time.Minute)
	})
}

func TestStoreThatIsSlowForAllSendsDataOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, nil)
		expectNoDetour := func() {
			t.Helper()
			for _, a := range g.Health.accesses.Values() {
				if f := a.current(backends.Locator{}); f.cause != "" {
					t.Fatalf("the node suspects that its reads %s", f.cause)
				}
			}
		}
		// The pause ends a moment earlier for the other nodes.
		until := func(end time.Time) trouble {
			return func(ctx context.Context, _ int64) error { return pause.For(ctx, time.Until(end)) }
		}
		g.setAll(until(time.Now().Add(24 * time.Second)))
		g.views[0].set(until(time.Now().Add(25 * time.Second)))
		g.expectData(25 * time.Second)
		expectNoDetour()

		g = newGroup(t, nil)
		g.setAll(delay(time.Second))
		for range 4 {
			g.expectData(time.Minute)
			expectNoDetour()
		}
		if g.views[1].opens.Load() == 0 {
			t.Error("the node has never compared its speed")
		}
	})
}

func TestServerWithoutRangesIsNotSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, nil)
		g.setAll(func(ctx context.Context, off int64) error {
			for i := 0; i < 20 && off == 0 && pause.For(ctx, time.Second) == nil; i++ {
				backends.SkippedData(ctx).Write([]byte{0})
			}
			return nil
		})
		g.expectData(time.Minute)
		if g.views[1].opens.Load() > 0 {
			t.Error("another node has read from the start too")
		}
	})
}

func TestTricklingReadMovesToOtherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, nil)
		g.views[0].set(delay(2 * time.Second))
		g.expectData(15 * time.Second)
	})
}

func TestComparisonWithSilentNodeCostsSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, nil)
		g.setAll(silence)
		g.views[0].set(delay(280 * time.Millisecond))
		g.expectData(10 * time.Second)
		g.expectData(15 * time.Second)
		if g.views[1].opens.Load() == 0 {
			t.Error("the node has never compared its speed")
		}
	})
}

func TestSilentNodeLooksPastStoppedNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, nil)
		g.views[0].set(silence)
		g.stopped = g.ids[1:4]
		g.expectData(5 * time.Second)
	})
}

func TestReadReturnsItsStreamBeforeItOpensAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, func(st *Store) { st.Backend = backends.Limit(st.Backend, backends.Limits{Streams: 1}) })
		g.views[0].set(delay(2 * time.Second))
		g.stopped = g.ids[1:]
		o, err := g.Resolver.FindObject(t.Context(), g.image.ID)
		testkit.Must(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		if _, err := origintest.ReadObject(ctx, g.Reader, o, 0, o.Size); err != nil || g.views[0].opens.Load() != 2 {
			t.Errorf("after %d opens: %v", g.views[0].opens.Load(), err)
		}
	})
}

func TestLimitedNodeIsNotSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, func(st *Store) { st.Limited = true })
		g.views[0].set(delay(time.Second))
		g.expectData(time.Minute)
		g.expectData(time.Minute)
		g.expectFaultsWithinAMinute()
	})
}

func TestStoreThatIsDownForAllGetsFewAttempts(t *testing.T) {
	for cause, c := range map[Cause]struct {
		trouble          trouble
		earliest, latest time.Duration
	}{Fails: {refusal, 0, 0}, Silent: {silence, storeTimeout, storeTimeout + maxOtherReaders*patience}} {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup(t, nil)
			g.setAll(c.trouble)
			began := time.Now()
			_, err := g.read(g.image)
			if took := time.Since(began); image.KindOf(err) != image.Unavailable || errors.Is(err, chunk.ErrUnresolved) || took < c.earliest || took > c.latest {
				t.Errorf("reads %s: after %s: %v", cause, took, err)
			}
			if g.views[2].opens.Load() == 0 || g.views[3].opens.Load() > 0 {
				t.Errorf("reads %s: not exactly two other nodes have tried", cause)
			}
			g.expectFaultsWithinAMinute(storeFault{"main", cause, false})
			g.setAll(nil)
			g.expectFaultsWithinAMinute()
		})
	}
}

func TestOtherLocationReplacesSilentStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, nil)
		g.image = origintest.AddLocation(t, g.reg, g.image, "second", g.second, g.data)
		g.setAll(inTheMiddle(silence))
		g.expectData(10 * time.Second)
		g.expectFaultsWithinAMinute(storeFault{"main", Silent, false})
		g.expectData(0)
	})
}

func TestDeadURLOfUserIsNoFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, func(st *Store) { st.Owns, st.Traits.Anonymous = nil, true })
		g.image = g.foreign(g.data, func(m *image.Image) { m.Owner = new("project") })
		g.hash(g.image, g.data)
		g.setAll(refusal)
		if _, err := g.read(g.image); err == nil {
			t.Error("the read has succeeded")
		}
		g.expectFaultsWithinAMinute()

		// A server that refuses only this node counts while it is in use.
		g.views[1].set(nil)
		g.expectData(0)
		g.expectFaultsWithinAMinute(storeFault{"main", Fails, true})
		time.Sleep(2 * sampleLife)
		g.expectFaultsWithinAMinute()
	})
}

func TestNodeOfEarlierVersionReadsAsOwner(t *testing.T) {
	g := newGroup(t, nil)
	g.views[0].set(refusal)
	g.answer = chunk.ErrUnresolved
	if _, err := g.read(g.image); !errors.Is(err, chunk.ErrUnresolved) {
		t.Errorf("the error does not lead to the next home candidate: %v", err)
	}
}

func TestNodeReadsOnlyItsOwnStoresForOthers(t *testing.T) {
	g := newGroup(t, func(st *Store) { st.Zone = "east" })
	o, err := g.Resolver.FindObject(t.Context(), g.image.ID)
	testkit.Must(t, err)
	g.Reader.isNear = (&Config{Near: func(zone string) bool { return zone == "west" }}).isNearStore
	if _, err := g.Reader.OpenForPeer(t.Context(), o, 0, 1); !errors.Is(err, chunk.ErrUnresolved) {
		t.Errorf("a read in the store of another zone: %v", err)
	}
}

func TestOtherNodeFindsSizeForSickCoordinator(t *testing.T) {
	for _, trouble := range []trouble{refusal, silence} {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup(t, nil)
			g.views[0].set(trouble)
			for _, within := range []time.Duration{10 * time.Second, 0} {
				g.image = g.foreign(g.data, nil)
				g.expectData(within)
			}
		})
	}
}

func TestReadForPeerPassesNoThirdNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, nil)
		o, err := g.Resolver.FindObject(t.Context(), g.image.ID)
		testkit.Must(t, err)
		g.views[0].unmounted.Store(true)
		if st, err := g.Reader.OpenForPeer(t.Context(), o, 0, 1); err == nil {
			st.Close()
			t.Error("the node has opened the data without its store")
		}
		for i, v := range g.views[1:] {
			if v.opens.Load() > 0 {
				t.Errorf("node %d has read the store", i+1)
			}
		}
	})
}
