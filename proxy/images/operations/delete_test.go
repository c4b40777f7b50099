package operations

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
)

func TestDeleteKeepsDataOfOtherImages(t *testing.T) {
	b := newBench(t, nil)
	m, err := b.upload(b.queued(nil), strings.NewReader("x"), -1)
	testkit.Must(t, err)
	protected := b.foreign([]byte("y"), func(m *image.Image) { m.Protected = true })
	if err := b.Deleter.Delete(t.Context(), protected); image.KindOf(err) != image.Forbidden {
		t.Errorf("a protected image: %v", err)
	}
	shared := b.foreign([]byte("z"), func(o *image.Image) { o.Locations[0].URL = m.Locations[0].URL; o.Size = new(int64(1)) })
	testkit.Must(t, b.Deleter.Delete(t.Context(), m))
	if got, err := b.read(shared); err != nil || string(got) != "x" {
		t.Errorf("the data of another image was deleted too: %q %v", got, err)
	}
	if _, err := b.reg.Get(context.Background(), m.ID); image.KindOf(err) != image.NotFound {
		t.Errorf("the record still exists: %v", err)
	}
	testkit.Must(t, b.Deleter.Delete(t.Context(), shared))
	if _, err := b.store.Stat(t.Context(), locator(m.ID)); err == nil {
		t.Error("the data was not deleted with the last image")
	}
	if err := b.Deleter.Delete(t.Context(), m); image.KindOf(err) != image.NotFound {
		t.Errorf("second deletion: %v", err)
	}
}

// dyingStore ends the goroutine of the first deletion, like a crash of the node.
type dyingStore struct {
	backends.Store
	died bool
}

func (d *dyingStore) Delete(ctx context.Context, at backends.Locator) error {
	if !d.died {
		d.died = true
		runtime.Goexit()
	}
	return d.Store.Delete(ctx, at)
}

func TestReaperCompletesDeletionOfGlanceImage(t *testing.T) {
	d := &dyingStore{}
	b := newBench(t, func(c *settings) {
		d.Store = c.Stores[0].Backend
		c.Stores[0].Backend = d
	})
	m := b.foreign([]byte("x"), nil)
	var deletion sync.WaitGroup
	deletion.Go(func() { _ = b.Deleter.Delete(t.Context(), m) })
	deletion.Wait()
	if !d.died || b.store.Len() != 1 {
		t.Fatalf("the node did not fail before the removal of the data: %d objects", b.store.Len())
	}
	b.reap()
	if n := b.store.Len(); n > 0 {
		t.Errorf("%d objects are left", n)
	}
}

// parent is a store that reports objects as in use.
type parent struct {
	backends.Store
	used  bool
	err   error
	asked int
}

func (p *parent) Caps() backends.Caps {
	c := p.Store.Caps()
	c.InUse = true
	return c
}

func (p *parent) InUse(context.Context, backends.Locator) (bool, error) {
	p.asked++
	return p.used, p.err
}

func TestImageInUseIsNotDeleted(t *testing.T) {
	p := &parent{}
	b := newBench(t, func(c *settings) {
		p.Store = c.Stores[0].Backend
		// All decorators must pass the call on.
		c.Stores[0].Backend = backends.Observe(backends.Limit(backends.Retry(p, backends.Retries{Max: 1}), backends.Limits{Streams: 2}), backends.Observer{})
	})
	for name, c := range map[string]struct {
		used bool
		err  error
		want image.Kind
	}{
		"in use":          {used: true, want: image.Conflict},
		"unavailable":     {err: backends.ErrUnavailable, want: image.Unavailable},
		"not found":       {err: backends.ErrNotFound},
		"another cluster": {err: errors.New("of another cluster")},
		"not in use":      {},
	} {
		m := b.foreign([]byte("x"), nil)
		p.used, p.err, p.asked = c.used, c.err, 0
		err := b.Deleter.Delete(t.Context(), m)
		if c.want == 0 && err != nil || c.want != 0 && image.KindOf(err) != c.want || p.asked != 1 {
			t.Errorf("%s: %v after %d calls of InUse", name, err, p.asked)
		}
		now, err := b.reg.Get(t.Context(), m.ID)
		_, serr := b.store.Stat(t.Context(), locator(m.ID))
		if kept := err == nil && now.Status == image.Active && serr == nil; kept != (c.want != 0) {
			t.Errorf("%s: the image still exists: %v (%v, %v)", name, kept, err, serr)
		}
	}
	protected := b.foreign([]byte("x"), func(m *image.Image) { m.Protected = true })
	p.used = true
	if err := b.Deleter.Delete(t.Context(), protected); image.KindOf(err) != image.Forbidden {
		t.Errorf("protected and in use: %v", err)
	}
}

// refusingStore is a store that refuses the credentials for a while.
type refusingStore struct {
	backends.Store
	refuses bool
}

func (r *refusingStore) Delete(ctx context.Context, at backends.Locator) error {
	if r.refuses {
		return errors.New("the server refuses the credentials")
	}
	return r.Store.Delete(ctx, at)
}

// The data of a deleted image is removed as soon as the store accepts the credentials again.
func TestReaperRemovesBytesThatTheStoreRefusedToDelete(t *testing.T) {
	st := &refusingStore{refuses: true}
	b := newBench(t, func(c *settings) {
		st.Store = c.Stores[0].Backend
		c.Stores[0].Backend = st
	})
	m := b.foreign([]byte("x"), nil)
	testkit.Must(t, b.Deleter.Delete(t.Context(), m))
	reaper := registry.Reaper{Uploads: b.reg, Deleter: b.Deleter, Log: slog.New(slog.DiscardHandler)}
	if _, err := reaper.RunOnce(t.Context()); err == nil {
		t.Error("the reaper did not try to delete the data")
	}
	st.refuses = false
	if r, err := reaper.RunOnce(t.Context()); err != nil || r.Done != 1 {
		t.Errorf("%+v, %v", r, err)
	}
	if _, err := b.store.Stat(t.Context(), locator(m.ID)); !errors.Is(err, backends.ErrNotFound) {
		t.Errorf("the data still exists: %v", err)
	}
}

func TestRemainingDataInUnknownStoreIsLogged(t *testing.T) {
	var log bytes.Buffer
	b := newBench(t, func(c *settings) { c.Log = slog.New(slog.NewTextHandler(&log, nil)) })
	m := b.foreign([]byte("x"), func(m *image.Image) { m.Locations[0].Metadata = map[string]string{"store": "former-store"} })
	testkit.Must(t, b.Deleter.Delete(t.Context(), m))
	if text := log.String(); !strings.Contains(text, m.ID) || !strings.Contains(text, "former-store") {
		t.Errorf("the log names neither image nor store: %s", text)
	}
}
