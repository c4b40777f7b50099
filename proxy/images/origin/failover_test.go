package origin

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry/image"
)

// breaks contains the errors after which a read may continue from another location.
var breaks = map[string]error{
	"unavailable": fmt.Errorf("x: %w", backends.ErrUnavailable),
	"gone":        fmt.Errorf("x: %w", backends.ErrNotFound),
	"changed":     fmt.Errorf("x: %w", backends.ErrChanged),
	"cut short":   io.ErrUnexpectedEOF,
	"ended":       io.EOF,
	"broken":      errors.New("input/output error"),
}

func TestBrokenReadContinuesFromOtherLocation(t *testing.T) {
	data := backendtest.MakeData(1000)
	for name, err := range breaks {
		t.Run(name, func(t *testing.T) {
			p := newPair(t, nil)
			m := p.twice(data, true)
			p.heavy.ReadErr, p.heavy.ReadLimit = err, 333
			got, rerr := p.read(m)
			if rerr != nil || !bytes.Equal(got, data) {
				t.Errorf("%d bytes, %v", len(got), rerr)
			}
			if p.heavy.Faults == 0 || p.heavy.BytesRead != 333 || p.light.BytesRead != 667 || p.light.Offsets[0] != 333 {
				t.Errorf("%d faults; read %d and %d bytes, the second ones from the offsets %v", p.heavy.Faults, p.heavy.BytesRead, p.light.BytesRead, p.light.Offsets)
			}
			// The next read does not begin with the failed location.
			before := p.heavy.Opens
			if got, err := p.read(m); err != nil || !bytes.Equal(got, data) || p.heavy.Opens != before {
				t.Errorf("next read: %v, the failed location was opened %d times", err, p.heavy.Opens-before)
			}
		})
	}
}

type ownDisk struct{ backends.Store }

func (ownDisk) IsLocal() bool { return true }

func TestReadAtPaceOfClientStaysInOwnFolder(t *testing.T) {
	data := backendtest.MakeData(1000)
	p := newPair(t, func(c *settings) {
		heavy := &c.Stores[1]
		heavy.Backend, heavy.Unshared, heavy.MemoryOnly = ownDisk{heavy.Backend}, true, true
	})
	m := p.twice(data, true)
	d, err := p.Resolver.FindCopies(t.Context(), m)
	testkit.Must(t, err)
	ctx := chunk.WithoutDigests(t.Context())
	got, err := origintest.ReadObject(ctx, p.Reader, d.Object, 0, d.Object.Size)
	if err != nil || !bytes.Equal(got, data) {
		t.Fatalf("sound folder: %d bytes, %v", len(got), err)
	}
	p.heavy.ReadErr, p.heavy.ReadLimit = backends.ErrNotFound, 333
	for _, when := range []string{"during the failure", "after the failure"} {
		_, err = origintest.ReadObject(ctx, p.Reader, d.Object, 0, d.Object.Size)
		if err == nil || p.light.Opens != 0 {
			t.Errorf("%s: %v, the other store was opened %d times", when, err, p.light.Opens)
		}
	}
	got, err = p.stream(d.Object, 0, -1)
	if err != nil || !bytes.Equal(got, data) {
		t.Errorf("fetch: %d bytes, %v", len(got), err)
	}
}

// Without a manifest, the other location may have different data.
func TestReadWithoutManifestKeepsLocation(t *testing.T) {
	data := backendtest.MakeData(1000)
	for name, err := range breaks {
		t.Run(name, func(t *testing.T) {
			p := newPair(t, nil)
			m := p.twice(data, false)
			d, derr := p.Resolver.FindCopies(t.Context(), m)
			if derr != nil || d.Object.Key.IsContent() {
				t.Fatal(derr, d.Object.Key)
			}
			p.heavy.ReadErr, p.heavy.ReadLimit = err, 333
			s, serr := p.Reader.OpenRange(t.Context(), d.Object, 0, -1)
			if serr != nil {
				t.Fatal(serr)
			}
			defer s.Close()
			for serr == nil {
				_, serr = s.Next()
			}
			if errors.Is(serr, io.EOF) || p.heavy.Faults == 0 || p.light.Opens != 0 {
				t.Errorf("%v, %d faults, the light store was opened %d times", serr, p.heavy.Faults, p.light.Opens)
			}
		})
	}
}

// A damaged manifest can't prove that another location has the same data.
func TestReadWithDamagedManifestKeepsLocation(t *testing.T) {
	p := newPair(t, nil)
	m := p.twice(backendtest.MakeData(1000), true)
	d, err := p.Resolver.FindCopies(t.Context(), m)
	testkit.Must(t, err)
	c, ok, err := p.reg.VerifiedContent(t.Context(), m.Locations[0].ID)
	if err != nil || !ok {
		t.Fatal(err)
	}
	testkit.Must(t, p.reg.SaveContent(t.Context(), c, [][]byte{[]byte("damaged")}))
	p.heavy.ReadErr = backends.ErrUnavailable
	if s, err := p.Reader.OpenRange(t.Context(), d.Object, 0, -1); err == nil {
		_, err = s.Next()
		s.Close()
		if err == nil {
			t.Error("the read continued")
		}
	}
	if p.heavy.Faults == 0 || p.light.Opens != 0 {
		t.Errorf("%d faults, the light store was opened %d times", p.heavy.Faults, p.light.Opens)
	}
}

func TestLocationWithOtherSizeOrBadDataIsNotRead(t *testing.T) {
	data := backendtest.MakeData(1000)
	for name, spoil := range map[string]func(p *pair, m image.Image){
		"another size": func(p *pair, m image.Image) { p.light.Replace(m.ID, data[:999]) },
		"another size, none in the record": func(p *pair, m image.Image) {
			p.light.Replace(m.ID, append(bytes.Clone(data), 1))
			if _, err := p.reg.Update(t.Context(), m.ID, func(m *image.Image) error { m.Size = nil; return nil }); err != nil {
				t.Fatal(err)
			}
		},
		"bad": func(p *pair, m image.Image) {
			light := m.Locations[1]
			if _, err := p.Resolver.ResolveLocation(t.Context(), m, light); err != nil {
				t.Fatal(err)
			}
			testkit.Must(t, p.reg.MarkCorrupt(t.Context(), light.ID))
			p.Resolver.Forget(light.ID)
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t, nil)
			m := p.twice(data, true)
			spoil(p, m)
			m = p.record(m.ID)
			p.heavy.ReadErr, p.heavy.ReadLimit = backends.ErrUnavailable, 333
			if _, err := p.read(m); image.KindOf(err) != image.Unavailable || p.heavy.Faults == 0 || p.light.Opens != 0 {
				t.Errorf("%v, %d faults, %d", err, p.heavy.Faults, p.light.Opens)
			}
		})
	}
}

// After a wrong chunk, the second attempt reads from another location.
func TestLocationWithWrongChunkIsReadLast(t *testing.T) {
	data := backendtest.MakeData(1000)
	zeros := append(bytes.Clone(data[:640]), make([]byte, 360)...)
	for name, right := range map[string][]byte{"data": data, "zeros": zeros} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t, nil)
			m := p.twice(right, true)
			p.heavy.CorruptAt = 700
			d, err := p.Resolver.FindCopies(t.Context(), m)
			testkit.Must(t, err)
			get := func(off, n int64) []byte {
				got, err := p.stream(d.Object, off, n)
				testkit.Must(t, err)
				return got
			}
			if got := get(576, 200); bytes.Equal(got, right[576:776]) || p.heavy.Faults != 1 || p.light.Opens != 0 {
				t.Error("no fault fired")
			}
			if got := get(640, 64); !bytes.Equal(got, right[640:704]) || p.light.Opens != 1 {
				t.Error("the second attempt returned the wrong data again")
			}
		})
	}
}

// Both locations have just failed, so their order says nothing about a chunk.
func TestSecondAttemptAvoidsLocationOfWrongChunk(t *testing.T) {
	data := backendtest.MakeData(1000)
	p := newPair(t, nil)
	d, err := p.Resolver.FindCopies(t.Context(), p.twice(data, true))
	testkit.Must(t, err)
	p.heavy.CorruptAt, p.light.CorruptAt = 100, 700
	isRight := func(off int64) bool {
		got, err := p.stream(d.Object, off, 64)
		testkit.Must(t, err)
		return bytes.Equal(got, data[off:][:64])
	}
	if isRight(64) || isRight(640) {
		t.Fatal("no fault fired")
	}
	for _, off := range []int64{64, 640, 640, 64} {
		if !isRight(off) {
			t.Errorf("the chunk at %d was wrong again", off)
		}
	}
}

func TestFailedLocationIsReadAgainLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, nil)
		m := p.twice(backendtest.MakeData(100), true)
		p.heavy.OpenErr = backends.ErrUnavailable
		for range 3 {
			if _, err := p.read(m); err != nil {
				t.Fatal(err)
			}
		}
		if p.heavy.Faults != 1 {
			t.Errorf("%d requests to an unavailable store", p.heavy.Faults)
		}
		p.heavy.OpenErr = nil
		time.Sleep(failedFor + time.Millisecond)
		if _, err := p.read(m); err != nil || p.heavy.BytesRead != 100 {
			t.Errorf("%v: read %d bytes from the heavy store after its recovery", err, p.heavy.BytesRead)
		}
	})
}

// A reader that gives up says nothing about the store.
func TestCancelledReadIsNotCountedAsFailure(t *testing.T) {
	p := newPair(t, nil)
	m := p.twice(backendtest.MakeData(1000), true)
	d, err := p.Resolver.FindCopies(t.Context(), m)
	testkit.Must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	s, err := p.Reader.OpenRange(ctx, d.Object, 0, -1)
	testkit.Must(t, err)
	defer s.Close()
	cancel()
	if _, err := s.Next(); !errors.Is(err, context.Canceled) || p.light.Opens != 0 || p.Health.hasJustFailed(m.Locations[0].ID) {
		t.Errorf("%v, the light store was opened %d times", err, p.light.Opens)
	}
}

// Close also ends an attempt to open another location.
func TestCloseInterruptsChangeOfLocation(t *testing.T) {
	p := newPair(t, nil)
	m := p.twice(backendtest.MakeData(1000), true)
	d, err := p.Resolver.FindCopies(t.Context(), m)
	testkit.Must(t, err)
	p.heavy.ReadErr, p.heavy.ReadLimit = backends.ErrUnavailable, 10
	s, err := p.Reader.OpenRange(t.Context(), d.Object, 0, -1)
	testkit.Must(t, err)
	held := make(chan struct{})
	p.light.Store = nil // Open of the hanging store is used instead
	hang := hanging{began: held}
	p.Resolver.stores.ByID("light").Backend = hang
	p.Resolver.Forget(m.Locations[1].ID)
	done := make(chan error, 1)
	go func() { _, err := s.Next(); done <- err }()
	<-held
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if err := <-done; !errors.Is(err, io.ErrClosedPipe) && !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

// hanging is a store whose Open never returns before its context ends.
type hanging struct {
	backends.Store
	began chan struct{}
}

func (hanging) Stat(context.Context, backends.Locator) (backends.Info, error) {
	return backends.Info{Size: 1000, Validator: "v"}, nil
}

func (h hanging) Open(ctx context.Context, _ backends.Locator, _ string, _, _ int64) (io.ReadCloser, error) {
	if !backends.IsProbe(ctx) {
		close(h.began)
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

// A copy that was never hashed is identified by the hash of another location of the image,
// and verified with that manifest.
func TestUnhashedCopyUsesKeyOfImage(t *testing.T) {
	data := backendtest.MakeData(1000)
	p := newPair(t, nil)
	m := p.twice(data, true)
	if _, ok, err := p.reg.VerifiedContent(t.Context(), m.Locations[1].ID); ok || err != nil {
		t.Fatal("the copy was hashed", err)
	}
	d, err := p.Resolver.FindCopies(t.Context(), m, "light")
	if err != nil || d.Store.ID != "light" || !d.Object.Key.IsContent() {
		t.Fatalf("%+v %v", d.Resolved, err)
	}
	p.light.ReadErr, p.light.ReadLimit = backends.ErrUnavailable, 333
	if got, err := p.stream(d.Object, 0, -1); err != nil || !bytes.Equal(got, data) || p.light.Faults == 0 || p.heavy.BytesRead != 667 {
		t.Errorf("%d bytes, %v, %d faults", len(got), err, p.light.Faults)
	}
}

// retried returns a pair of stores with up to three retries.
func retried(t *testing.T) *pair {
	return newPair(t, func(c *settings) {
		for i := range c.Stores {
			c.Stores[i].Backend = backends.Observe(backends.Limit(backends.Retry(c.Stores[i].Backend, backends.Retries{Max: 3, Initial: time.Millisecond}), backends.Limits{Streams: 2}), backends.Observer{})
		}
	})
}

// An unreachable store is asked once, if another store has the data.
func TestOtherLocationsAreReadBeforeRetries(t *testing.T) {
	data := backendtest.MakeData(1000)
	away := fmt.Errorf("x: %w", backends.ErrUnavailable)
	for name, c := range map[string]struct {
		fault        func(p *pair)
		heavy, light int // reads that are opened
		fails        bool
	}{
		"one unavailable":            {fault: func(p *pair) { p.heavy.OpenErr = away }, heavy: 1, light: 1},
		"one fails during the read":  {fault: func(p *pair) { p.heavy.ReadErr, p.heavy.ReadLimit = away, 333 }, heavy: 1, light: 1},
		"both unavailable":           {fault: func(p *pair) { p.heavy.OpenErr, p.light.OpenErr = away, away }, heavy: 1 + 4, light: 1 + 4, fails: true},
		"one unavailable, one empty": {fault: func(p *pair) { p.heavy.OpenErr, p.light.OpenErr = away, backends.ErrNotFound }, heavy: 1 + 4, light: 1, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			p := retried(t)
			m := p.twice(data, true)
			for _, l := range m.Locations { // send the first request to both stores
				if _, err := p.Resolver.ResolveLocation(t.Context(), m, l); err != nil {
					t.Fatal(err)
				}
			}
			c.fault(p)
			d, err := p.Resolver.FindCopies(t.Context(), m)
			testkit.Must(t, err)
			got, err := p.stream(d.Object, 0, -1)
			if c.fails != (err != nil) || err == nil && !bytes.Equal(got, data) {
				t.Errorf("%d bytes, %v", len(got), err)
			}
			if p.heavy.Faults == 0 || p.heavy.Opens != c.heavy || p.light.Opens != c.light {
				t.Errorf("%d faults; the stores were opened %d and %d times, want %d and %d", p.heavy.Faults, p.heavy.Opens, p.light.Opens, c.heavy, c.light)
			}
		})
	}
}

// Short failures of the only store, or of all stores at once, are bridged by retries.
func TestRetriesBridgeShortFailureOfAllStores(t *testing.T) {
	data := backendtest.MakeData(1000)
	p := retried(t)
	m := p.twice(data, true)
	for _, l := range m.Locations {
		if _, err := p.Resolver.ResolveLocation(t.Context(), m, l); err != nil {
			t.Fatal(err)
		}
	}
	p.heavy.OpenErr, p.light.OpenErr = backends.ErrUnavailable, backends.ErrNotFound
	p.heavy.OpenFailures = 3
	d, err := p.Resolver.FindCopies(t.Context(), m)
	testkit.Must(t, err)
	if got, err := p.stream(d.Object, 0, -1); err != nil || !bytes.Equal(got, data) || p.heavy.Opens != 4 || p.light.Opens != 1 {
		t.Errorf("%d bytes, %v; the stores were opened %d and %d times", len(got), err, p.heavy.Opens, p.light.Opens)
	}
}

// The same is true for the first request to a store.
func TestOtherLocationsAreAskedBeforeRetries(t *testing.T) {
	for name, c := range map[string]struct {
		light        error
		heavy, other int
	}{
		"the other works":          {nil, 1, 1},
		"the other is unavailable": {backends.ErrUnavailable, 1 + 4, 1 + 4},
	} {
		t.Run(name, func(t *testing.T) {
			p := retried(t)
			m := p.twice(backendtest.MakeData(1000), false)
			p.heavy.StatErr, p.light.StatErr = backends.ErrUnavailable, c.light
			if _, err := p.Resolver.FindCopies(t.Context(), m); (err == nil) != (c.light == nil) {
				t.Error(err)
			}
			if p.heavy.Stats != c.heavy || p.light.Stats != c.other {
				t.Errorf("%d and %d requests, want %d and %d", p.heavy.Stats, p.light.Stats, c.heavy, c.other)
			}
		})
	}
}
