package operations

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"uuid"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// halfDone begins an object and does not complete it.
func (b *bench) halfDone(key string) {
	b.t.Helper()
	w, err := b.store.Create(b.t.Context(), key, -1)
	testkit.Must(b.t, err)
	if _, err := w.Write([]byte("half")); err != nil {
		b.t.Fatal(err)
	}
}

func (b *bench) pending() (n int) {
	b.t.Helper()
	testkit.Must(b.t, b.store.Pending(b.t.Context(), func(backends.Locator, time.Time) error { n++; return nil }))
	return n
}

// lostKey returns the key of an upload attempt that the registry does not know.
func lostKey(imageID string) string { return imageID + "-" + strings.Repeat("0f", 16) }

// In S3, the multipart uploads of a Glance look like those of Glimpse.
func TestSweepLeavesUploadsOfGlanceInS3(t *testing.T) {
	b := newBench(t, func(c *settings) { c.Stores[0].Backend = struct{ backends.Store }{c.Stores[0].Backend} })
	b.halfDone(uuid.New().String())
	if r, err := b.Deleter.Sweep(t.Context(), 0); err != nil || b.pending() != 1 {
		t.Errorf("%+v, %v", r, err)
	}
}

// Sweep removes an unfinished object only if no upload and no image uses its key.
func TestSweepRemovesOnlyAbandonedObjects(t *testing.T) {
	b := newBench(t, nil)
	named := lostKey(uuid.New().String())
	for name, c := range map[string]struct {
		key   func() string
		idle  time.Duration
		stays bool
	}{
		"an unknown attempt":                      {key: func() string { return lostKey(uuid.New().String()) }},
		"an unknown attempt of an existing image": {key: func() string { return lostKey(b.queued(nil).ID) }},
		"an attempt with a recent write":          {key: func() string { return lostKey(uuid.New().String()) }, idle: time.Hour, stays: true},
		"an unknown attempt with Glance's name":   {key: func() string { return uuid.New().String() }},
		"a segment of Glance":                     {key: func() string { return uuid.New().String() + "-00001" }, stays: true},
		"a foreign name":                          {key: func() string { return "backup-" + strings.Repeat("a", 32) }, stays: true},
		"a running upload": {key: func() string {
			up, err := b.reg.BeginUpload(t.Context(), b.queued(nil).ID, "main", "n1")
			testkit.Must(t, err)
			return up.ImageID + "-" + up.Token
		}, stays: true},
		"a running upload with Glance's name": {key: func() string {
			up, err := b.reg.BeginUpload(t.Context(), b.queued(nil).ID, "main", "n1")
			testkit.Must(t, err)
			return up.ImageID
		}, stays: true},
		"a failed upload": {key: func() string {
			up, err := b.reg.BeginUpload(t.Context(), b.queued(nil).ID, "main", "n1")
			testkit.Must(t, errors.Join(err, b.reg.AbortUpload(t.Context(), up.Token, false)))
			return up.ImageID + "-" + up.Token
		}, stays: true},
		"a location of another image": {key: func() string {
			b.foreign(nil, func(m *image.Image) { m.Locations[0].URL = secret.Text("mem://m/" + named) })
			return named
		}, stays: true},
		"a location of its image with other credentials": {key: func() string {
			key := ""
			b.foreign(nil, func(m *image.Image) {
				key = lostKey(m.ID)
				m.Locations[0].URL = secret.Text("mem://user:old@m/" + key)
			})
			return key
		}, stays: true},
		"a location of its image on a web server in front of the store": {key: func() string {
			key := ""
			b.foreign(nil, func(m *image.Image) {
				key = lostKey(m.ID)
				m.Locations[0].URL = secret.Text("http://127.0.0.1:1/m/" + key)
			})
			return key
		}, stays: true},
	} {
		t.Run(name, func(t *testing.T) {
			key := c.key()
			b.halfDone(key)
			r, err := b.Deleter.Sweep(t.Context(), c.idle)
			if err != nil {
				t.Error(err)
			}
			if left := b.pending(); left == 0 && c.stays || left > 0 && !c.stays || r.Done != 1-left {
				t.Errorf("%d left, %+v", left, r)
			}
			testkit.Must(t, b.store.Abort(t.Context(), backends.NewLocator("mem://m/"+key)))
		})
	}
}

// Sweep removes nothing if the registry does not answer, or if the store is read-only.
func TestSweepRemovesNothingWithoutRegistry(t *testing.T) {
	b := newBench(t, func(c *settings) { c.Stores[0].ReadOnly = true })
	b.halfDone(lostKey(uuid.New().String()))
	if r, err := b.Deleter.Sweep(t.Context(), 0); err != nil || r.Seen != 0 {
		t.Errorf("a read-only store: %+v, %v", r, err)
	}
	b = newBench(t, nil)
	b.halfDone(lostKey(uuid.New().String()))
	b.reg.Registry = mute{b.reg.Registry}
	if r, err := b.Deleter.Sweep(t.Context(), 0); err == nil || r.Done != 0 || b.pending() != 1 {
		t.Errorf("%+v, %v", r, err)
	}
}

// mute is a registry that can't look up upload attempts.
type mute struct{ registry.Registry }

func (mute) UploadExists(context.Context, string) (bool, error) { return false, errors.New("away") }

// The last name is that of a Swift object.
func TestLocatorsOfLaterAttemptsHaveToken(t *testing.T) {
	const id, token = "7c0d2a3e-6a52-4b0e-9f0b-0b7a0f6f2a11", "c0ffee00c0ffee00c0ffee00c0ffee00"
	for url, ours := range map[string]bool{
		"s3://a:s/ecret@host/bucket/" + id: false, "swift+config://ref1/c/" + id + "-00001": false,
		"rbd://fsid/images/" + id + "-" + token + "/snap": true, "swift+config://ref1/c/" + id + "." + token: true,
	} {
		if gotID, got, ok := tokenKey(backends.NewLocator(url)); ok != ours || ok && (gotID != id || got != token) {
			t.Errorf("%s: %s, %s, %t", url, gotID, got, ok)
		}
	}
}

// listedStore counts complete listings, which take an hour, and other calls.
type listedStore struct {
	backends.Store
	fault             error
	listings, emptied int
}

func (s *listedStore) Pending(ctx context.Context, fn func(backends.Locator, time.Time) error) error {
	if s.fault != nil {
		return s.fault
	}
	if err := pause.For(ctx, time.Hour); err != nil {
		return err
	}
	s.listings++
	return s.Store.Pending(ctx, fn)
}

func (s *listedStore) EmptyTrash(context.Context) (int, error) { s.emptied++; return 0, nil }

func TestSharedStoreIsListedOnceADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &listedStore{fault: backends.ErrUnavailable}
		n1 := newBench(t, func(c *settings) { s.Store, c.Stores[0].Backend = c.Stores[0].Backend, s })
		n2 := newBench(t, func(c *settings) { c.Registry, c.NodeID, c.Stores[0].Backend = n1.reg, "n2", s })
		n1.halfDone(lostKey(uuid.New().String()))
		if _, err := n1.Deleter.SweepDue(t.Context(), 0, false); !errors.Is(err, s.fault) {
			t.Fatal(err)
		}
		s.fault, s.emptied = nil, 0
		for hour := range 26 {
			for _, n := range []*bench{n2, n1} {
				_, err := n.Deleter.SweepDue(t.Context(), 0, false)
				testkit.Must(t, err)
			}
			if s.listings != 1+hour/24 || s.emptied != 2*(hour+1) || n1.pending() != 0 {
				t.Fatalf("hour %d: %d listings, %d looks into the trash", hour, s.listings, s.emptied)
			}
			time.Sleep(time.Hour)
		}
		if _, err := n1.Deleter.Sweep(t.Context(), 0); err != nil || s.listings != 3 {
			t.Errorf("%d listings after the command: %v", s.listings, err)
		}
	})
}

func TestRequestedSweepListsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &listedStore{}
		n1 := newBench(t, func(c *settings) { s.Store, c.Stores[0].Backend = c.Stores[0].Backend, s })
		n2 := newBench(t, func(c *settings) { c.Registry, c.NodeID, c.Stores[0].Backend = n1.reg, "n2", s })
		for i, c := range []struct {
			node  *bench
			after time.Duration
			want  int
		}{{n1, 0, 1}, {n1, 0, 2}, {n2, 0, 2}, {n2, 2 * time.Minute, 3}} {
			time.Sleep(c.after)
			if _, err := c.node.Deleter.SweepDue(t.Context(), 0, true); err != nil || s.listings != c.want {
				t.Errorf("request %d: %d listings, %v", i, s.listings, err)
			}
		}
	})
}

// abortCounter counts the calls for which a folder or a pool lists all objects.
type abortCounter struct {
	*mem.Store
	calls int
}

func (s *abortCounter) Abort(ctx context.Context, at backends.Locator) error {
	s.calls++
	return s.Store.Abort(ctx, at)
}

func TestDeletionOfLocationListsNoStore(t *testing.T) {
	s := &abortCounter{}
	b := newBench(t, func(c *settings) { c.Stores[0].Backend, c.Stores[0].Traits.Clones = s, true })
	s.Store = b.store
	m, err := b.upload(b.queued(nil), strings.NewReader("data"), -1)
	testkit.Must(t, err)
	if err := b.Deleter.Delete(t.Context(), m); err != nil || s.calls != 0 || b.store.Len() != 0 {
		t.Errorf("%d listings, %d objects: %v", s.calls, b.store.Len(), err)
	}
	b.halfDone(lostKey(m.ID))
	err = b.Deleter.DeleteLocator(t.Context(), "main", secret.Text("mem://m/"+lostKey(m.ID)))
	if err != nil || b.pending() != 0 {
		t.Errorf("the unfinished object stays: %v", err)
	}
}
