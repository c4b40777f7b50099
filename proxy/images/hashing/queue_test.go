package hashing

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry"
	"glimpse/registry/image"
)

// An entry may lack the change for which it was made, or its image may have changed.
func TestUnnecessaryQueueEntriesAreRemoved(t *testing.T) {
	b := newBench(t, nil)
	queued := origintest.Queue(t, b.reg, nil)
	data := []byte("glance's")
	theirs := b.foreign(data, func(m *image.Image) {
		m.Status, m.Properties = image.Importing, map[string]string{"os_glance_import_task": "t"}
	})
	gone := b.importing(data, "")
	if _, err := b.reg.Update(t.Context(), gone.ID, func(m *image.Image) error { return m.SetStatus(image.Deleted) }); err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{queued.ID, theirs.ID, gone.ID, "5f2e4a8c-0000-4000-8000-000000000001"} {
		if _, err := b.reg.AddHashJob(t.Context(), id, 0); err != nil {
			t.Fatal(err)
		}
	}
	if seen, done, _ := b.pass(); seen != 4 || done != 4 {
		t.Errorf("%d seen, %d done", seen, done)
	}
	if b.record(queued.ID).Status != image.Queued || b.record(theirs.ID).Status != image.Importing {
		t.Error("an image was changed")
	}
}

// flaky is a store with configurable read errors.
type flaky struct {
	backends.Store
	err   error
	fired atomic.Int64
}

func (f *flaky) Open(ctx context.Context, at backends.Locator, v string, off, n int64) (io.ReadCloser, error) {
	if !backends.IsProbe(ctx) && f.err != nil {
		f.fired.Add(1)
		return nil, f.err
	}
	return f.Store.Open(ctx, at, v, off, n)
}

// After a few failed reads, an image that waits for its hash is queued again. Any other
// image stays without a hash.
func TestQueueGivesUpOnUnreadableImage(t *testing.T) {
	for name, c := range map[string]struct {
		err   error
		tries int64
	}{
		"unavailable": {fmt.Errorf("mem: %w", backends.ErrUnavailable), maxTries},
		"conflict":    {image.Errorf(image.Conflict, "The image changed meanwhile."), maxTries},
		"changed":     {fmt.Errorf("mem: %w", chunk.ErrChanged), 1},
		"gone":        {fmt.Errorf("mem: %w", backends.ErrNotFound), 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &flaky{err: c.err}
				b := newBench(t, func(cfg *settings) { f.Store, cfg.Stores[0].Backend = cfg.Stores[0].Backend, f })
				data := []byte("some bytes")
				waits, active := b.importing(data, sha512Of(data)), b.importing(data, "")
				for range 20 {
					b.pass()
					time.Sleep(time.Minute)
				}
				if n := f.fired.Load(); n != 2*c.tries {
					t.Errorf("%d faults fired, want %d", n, 2*c.tries)
				}
				if m := b.record(waits.ID); m.Status != image.Queued || len(m.Locations) > 0 || m.HashValue != nil {
					t.Errorf("got %v", m)
				}
				if m := b.record(active.ID); m.Status != image.Active || len(m.Locations) != 1 || m.HashValue != nil {
					t.Errorf("got %v", m)
				}
				if b.store.Len() != 2 {
					t.Error("data that does not belong to the store was removed")
				}
			})
		})
	}
}

// A short failure of the store does not fail the job.
func TestQueueRetriesAfterStoreFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &flaky{err: backends.ErrUnavailable}
		b := newBench(t, func(cfg *settings) { f.Store, cfg.Stores[0].Backend = cfg.Stores[0].Backend, f })
		data := []byte("some bytes")
		m := b.importing(data, sha512Of(data))
		if _, _, kept := b.pass(); kept != 1 {
			t.Errorf("%d jobs are kept", kept)
		}
		f.err = nil
		time.Sleep(time.Minute)
		if _, done, _ := b.pass(); done != 1 || b.record(m.ID).Status != image.Active || f.fired.Load() == 0 {
			t.Errorf("%d done after %d faults: %s", done, f.fired.Load(), b.record(m.ID).Status)
		}
	})
}

// changingStore changes the image while its data is read.
type changingStore struct {
	backends.Store
	deed func()
}

func (f *changingStore) Open(ctx context.Context, at backends.Locator, v string, off, n int64) (io.ReadCloser, error) {
	if deed := f.deed; deed != nil {
		f.deed = nil
		deed()
	}
	return f.Store.Open(ctx, at, v, off, n)
}

// A concurrent change of the image is kept.
func TestConcurrentChangeOfImageIsKept(t *testing.T) {
	data := []byte("some bytes")
	for name, c := range map[string]struct {
		deed  func(*image.Image) error
		check func(m image.Image) bool
	}{
		"deleted":           {func(m *image.Image) error { return m.SetStatus(image.Deleted) }, nil},
		"locations removed": {removeLocations, func(m image.Image) bool { return m.Status == image.Queued && m.Checksum == nil }},
		"hashed":            {func(m *image.Image) error { m.Checksum = new(strings.Repeat("c", 32)); return nil }, func(m image.Image) bool { return *m.Checksum == strings.Repeat("c", 32) && m.Status != image.Active }},
		"other location":    {func(m *image.Image) error { m.Locations[0].URL = "mem://m/other"; return nil }, func(m image.Image) bool { return m.Status == image.Importing && m.Checksum == nil }},
	} {
		t.Run(name, func(t *testing.T) {
			f := &changingStore{}
			b := newBench(t, func(cfg *settings) {
				f.Store, cfg.Stores[0].Backend = cfg.Stores[0].Backend, f
				cfg.LeaseTime = time.Hour // no second try in this pass
			})
			m := b.importing(data, sha512Of(data))
			fired := 0
			f.deed = func() {
				fired++
				if _, err := b.reg.Update(t.Context(), m.ID, c.deed); err != nil {
					t.Error(err)
				}
			}
			b.pass()
			if fired != 1 {
				t.Fatalf("%d changes were made", fired)
			}
			if c.check != nil && !c.check(b.record(m.ID)) {
				t.Errorf("got %v", b.record(m.ID))
			}
		})
	}
}

// When a node stops, other nodes can take over its jobs at once.
func TestCloseReleasesImageForOtherNodes(t *testing.T) {
	started := make(chan struct{})
	f := &changingStore{}
	b := newBench(t, func(cfg *settings) {
		f.Store, cfg.Stores[0].Backend = cfg.Stores[0].Backend, &stuck{f, started}
		cfg.LeaseTime = time.Hour
	})
	m := b.importing([]byte("some bytes"), strings.Repeat("a", 128))
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); _, _ = b.HashQueued(ctx) }()
	<-started
	cancel()
	<-done
	if h, ok, err := b.reg.ClaimHashJob(t.Context(), 0); err != nil || !ok || h.ImageID != m.ID || h.Tries != 0 {
		t.Errorf("got %v %v %v", h, ok, err)
	}
}

// stuck is a store with an Open that waits until the context ends.
type stuck struct {
	backends.Store
	started chan struct{}
}

func (s *stuck) Open(ctx context.Context, _ backends.Locator, _ string, _, _ int64) (io.ReadCloser, error) {
	if !backends.IsProbe(ctx) {
		close(s.started)
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestReleasedImageIsDueAtOnce(t *testing.T) {
	b := newBench(t, nil)
	<-b.Due() // images may wait since the last stop
	m := b.importing([]byte("some bytes"), "")
	select {
	case <-b.Due():
	default:
		t.Error("the queue is not told about the image")
	}
	if b.pass(); b.record(m.ID).HashValue == nil {
		t.Error("the image was not hashed")
	}
}

// A wrong hash in the record of an active image is detected.
func TestActiveImageWithWrongHashIsNotServed(t *testing.T) {
	b := newBench(t, nil)
	m := b.importing([]byte("some bytes"), "")
	if _, err := b.reg.Update(t.Context(), m.ID, func(m *image.Image) error {
		m.HashAlgo, m.HashValue = new("sha512"), new(strings.Repeat("a", 128))
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	b.pass()
	if _, err := b.read(b.record(m.ID)); !errors.Is(err, origin.ErrBadData) {
		t.Errorf("got %v", err)
	}
	if b.Stats().Mismatched != 1 {
		t.Error(b.Stats())
	}
}

// Only a node with access to the store hashes the data.
func TestImageIsLeftToNodesThatCanReadIt(t *testing.T) {
	for name, change := range map[string]func(*settings){
		"unknown store": func(c *settings) { c.Stores[0].ID, c.DefaultStore = "other", "other" },
		"another zone":  func(c *settings) { c.Near = func(zone string) bool { return zone != "" } },
		"a folder":      func(c *settings) { c.Stores[0].Unshared, c.Registry = true, held{c.Registry} },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n1 := newBench(t, func(c *settings) { c.Clustered = true })
				n2 := newBench(t, func(c *settings) {
					c.Clustered, c.NodeID, c.Registry = true, "n2", n1.reg
					change(c)
				})
				data := backendtest.MakeData(1000)
				m := n1.importing(data, sha512Of(data))
				for range 2 * maxTries {
					if seen, done, kept := n2.pass(); seen != 1 || done != 0 || kept != 1 {
						t.Errorf("other node: %d seen, %d done, %d kept", seen, done, kept)
					}
					time.Sleep(otherNodesDelay)
				}
				if _, done, _ := n1.pass(); done != 1 || n1.record(m.ID).Status != image.Active {
					t.Errorf("%d done, the image is %s", done, n1.record(m.ID).Status)
				}
			})
		})
	}
}

// held is a registry that names n1 as the holder of each location.
type held struct{ registry.Registry }

func (held) Holder(context.Context, int64) (string, error) { return "n1", nil }

// slowServer never sends the objects whose size is 1.
type slowServer struct{ backends.Store }

func (s *slowServer) Open(ctx context.Context, at backends.Locator, v string, off, n int64) (io.ReadCloser, error) {
	if n == 1 {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return s.Store.Open(ctx, at, v, off, n)
}

func TestSlowImagesDelayOnlyTheirProject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, func(c *settings) { c.Stores[0].Backend, c.LeaseTime = &slowServer{c.Stores[0].Backend}, 0 })
		for range maxProjects {
			b.importing([]byte("x"), "")
		}
		time.Sleep(time.Second)
		other := b.foreign([]byte("fast"), func(m *image.Image) { m.Owner = new("other") })
		_, err := b.reg.AddHashJob(t.Context(), other.ID, 0)
		testkit.Must(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), overtakeInterval+time.Second)
		defer cancel()
		if r, _ := b.HashQueued(ctx); r.Seen != 2 || b.record(other.ID).HashValue == nil {
			t.Errorf("%+v, and the image of the other project is %v", r, b.record(other.ID))
		}
	})
}
