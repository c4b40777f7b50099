package hashing

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/hashing/spool"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/vfs/faultfs"
	"glimpse/registry/base/vfs/memfs"
	"glimpse/registry/image"
)

// absentRegistry does not answer while away is set. Image records stay readable, because a node has them
// in memory.
type absentRegistry struct {
	registry.Registry
	away   atomic.Bool
	reject string // id of an image whose hashes the registry can't store
}

func (r *absentRegistry) check() error {
	if r.away.Load() {
		return image.Errorf(image.Unavailable, "The registry is away.")
	}
	return nil
}

func (r *absentRegistry) SaveHashes(ctx context.Context, results []registry.HashedData) ([]error, error) {
	if err := r.check(); err != nil {
		return nil, err
	}
	for _, h := range results {
		if h.ImageID == r.reject {
			return nil, errors.New("a value that no database likes")
		}
	}
	return r.Registry.SaveHashes(ctx, results)
}

func (r *absentRegistry) LoadPin(ctx context.Context, id int64) (registry.Pin, bool, error) {
	if err := r.check(); err != nil {
		return registry.Pin{}, false, err
	}
	return r.Registry.LoadPin(ctx, id)
}

func (r *absentRegistry) VerifiedContent(ctx context.Context, id int64) (registry.VerifiedContent, bool, error) {
	if err := r.check(); err != nil {
		return registry.VerifiedContent{}, false, err
	}
	return r.Registry.VerifiedContent(ctx, id)
}

func (r *absentRegistry) ManifestSegment(ctx context.Context, key string, seg int) ([]byte, bool, error) {
	if err := r.check(); err != nil {
		return nil, false, err
	}
	return r.Registry.ManifestSegment(ctx, key, seg)
}

// outage is a node with a registry that can be away. Its disk survives restart.
type outage struct {
	*bench
	reg  *absentRegistry
	disk *faultfs.FS
}

func newOutage(t *testing.T) *outage {
	o := &outage{disk: faultfs.New(memfs.New(0))}
	o.bench = newBench(t, func(c *settings) {
		o.reg = &absentRegistry{Registry: c.Registry}
		c.Registry, c.Spool = o.reg, spool.New(o.disk, "/spool", 1<<20)
	})
	return o
}

// restart returns a new node with the same disk, registry and store.
func (o *outage) restart() *outage {
	next := *o
	next.bench = newBench(o.t, func(c *settings) {
		c.Registry, c.Spool = o.reg, spool.New(o.disk, "/spool", 1<<20)
		c.Stores[0].Backend = o.store
	})
	next.store = o.store
	return &next
}

// hash adds all chunks of an image to the cache. The node then hashes it.
func (o *outage) hash(m image.Image, data []byte) {
	o.t.Helper()
	away := o.reg.away.Swap(false) // a client began to read the image before the outage
	d, err := o.source.Resolver.FindCopies(o.t.Context(), m)
	testkit.Must(o.t, err)
	o.reg.away.Store(away)
	o.addChunks(d.Object, data, []int{0, 1, 2, 3, 4})
	synctest.Wait()
}

func (o *outage) checkUpdate(done, dropped int) {
	o.t.Helper()
	r, err := o.SaveUnsaved(o.t.Context())
	if err != nil || r.Done != done || r.Seen != done+dropped || r.Kept != 0 {
		o.t.Errorf("%+v %v, want %d done and %d dropped", r, err, done, dropped)
	}
	if st := o.UnsavedStats(); st.Count != 0 || st.Bytes != 0 || !st.Oldest.IsZero() {
		o.t.Errorf("left: %+v", st)
	}
}

// hasManifest reports whether this node knows the manifest of an image.
func (o *outage) hasManifest(m image.Image, size int64) bool {
	o.t.Helper()
	d, err := o.source.Resolver.FindCopies(o.t.Context(), m)
	testkit.Must(o.t, err)
	seg, err := o.source.Resolver.Segment(o.t.Context(), d.Object.Key, 0, geometry.ChunkCount(size))
	return err == nil && seg != nil && seg.IsComplete() && d.Object.Key.IsContent()
}

func TestHashIsStoredAfterOutageAndRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutage(t)
		data := backendtest.MakeData(300)
		m := o.foreign(data, nil)
		o.reg.away.Store(true)
		o.hash(m, data)
		if st := o.UnsavedStats(); st.Count != 1 || st.Bytes == 0 || st.Oldest.IsZero() || o.Stats().Matched != 1 {
			t.Fatalf("%+v %+v", st, o.Stats())
		}
		time.Sleep(time.Minute)
		if !o.hasManifest(m, 300) {
			t.Error("the node does not use the manifest")
		}
		if r, err := o.SaveUnsaved(t.Context()); image.KindOf(err) != image.Unavailable || r.Kept != 1 {
			t.Errorf("during the outage: %+v %v", r, err)
		}

		o = o.restart()
		if !o.hasManifest(m, 300) {
			t.Error("the node does not use the manifest after a restart")
		}
		o.reg.away.Store(false)
		// The entry stays on disk, and is stored again after the next start.
		o.disk.SetRule(func(op faultfs.Op, _ string) error {
			if op == faultfs.Remove {
				return syscall.EIO
			}
			return nil
		})
		for range 2 {
			o.checkUpdate(1, 0)
			if !o.hasManifest(m, 300) {
				t.Error("the registry has no manifest")
			}
			o = o.restart()
		}
		o.disk.SetRule(nil)
		o.checkUpdate(1, 0)
		o.restart().checkUpdate(0, 0)
	})
}

// The database can give the row id of a purged location to another image.
func TestUnsavedHashIsNotUsedForAnotherLocation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutage(t)
		data := backendtest.MakeData(300)
		m := o.foreign(data, nil)
		o.reg.away.Store(true)
		o.hash(m, data)
		o.reg.away.Store(false)
		other := o.foreign(backendtest.MakeData(300), nil)
		other.Locations[0].ID = m.Locations[0].ID
		for _, c := range []struct {
			m      image.Image
			hashed bool
		}{{m, true}, {other, false}} {
			if r, err := o.source.Resolver.ResolveUncached(t.Context(), c.m, c.m.Locations[0]); err != nil || r.Hashed != c.hashed {
				t.Errorf("hashed: %v, want %v; %v", r.Hashed, c.hashed, err)
			}
		}
		o.checkUpdate(1, 0)
	})
}

func TestLateHashOfChangedImageIsDropped(t *testing.T) {
	for name, change := range map[string]func(*image.Image) error{
		"deleted":       func(m *image.Image) error { return m.SetStatus(image.Deleted) },
		"other hash":    func(m *image.Image) error { m.Checksum = new(strings.Repeat("c", 32)); return nil },
		"other address": func(m *image.Image) error { m.Locations[0].URL = "mem://m/other"; return nil },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := newOutage(t)
				data := backendtest.MakeData(300)
				m, same := o.foreign(data, nil), o.foreign(data, nil)
				o.reg.away.Store(true)
				o.hash(m, data)
				o.hash(same, data)
				if _, err := o.reg.Update(t.Context(), m.ID, change); err != nil {
					t.Fatal(err)
				}
				o.reg.away.Store(false)
				o.checkUpdate(1, 1)
				for _, c := range []struct {
					m     image.Image
					saved bool
				}{{m, false}, {same, true}} {
					if _, ok, err := o.reg.VerifiedContent(t.Context(), c.m.Locations[0].ID); ok != c.saved || err != nil {
						t.Errorf("saved: %v, want %v; %v", ok, c.saved, err)
					}
				}
			})
		})
	}
}

func TestLateHashIsStoredIfAnotherNodeHasAddedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutage(t)
		data := backendtest.MakeData(300)
		m := o.foreign(data, nil)
		o.reg.away.Store(true)
		o.hash(m, data)
		if _, err := o.reg.Update(t.Context(), m.ID, func(m *image.Image) error {
			m.Checksum, m.HashAlgo, m.HashValue = new(md5Of(data)), new("sha512"), new(sha512Of(data))
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		o.reg.away.Store(false)
		o.checkUpdate(1, 0)
	})
}

func TestDamagedDataIsNotServedDuringAndAfterOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutage(t)
		data := backendtest.MakeData(300)
		m := o.foreign(data, func(m *image.Image) { m.Checksum = new(md5Of([]byte("other data"))) })
		o.reg.away.Store(true)
		o.hash(m, data)
		for _, step := range []func(){
			func() {},
			func() { o = o.restart() },
			func() { o.reg.away.Store(false) },
			func() { o.checkUpdate(1, 0) },
			func() { o = o.restart() },
		} {
			step()
			if _, err := o.source.Resolver.FindCopies(t.Context(), m); !errors.Is(err, origin.ErrBadData) {
				t.Errorf("got %v", err)
			}
		}
	})
}

// The image waits for its hash. The database fails after all data was read.
func TestLateHashActivatesImageWithoutSecondRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutage(t)
		data := backendtest.MakeData(300)
		good, bad := o.importing(data, sha512Of(data)), o.importing(data, sha512Of([]byte("other data")))
		for _, m := range []image.Image{good, bad} {
			if _, err := o.source.Resolver.ResolveLocation(t.Context(), m, m.Locations[0]); err != nil {
				t.Fatal(err)
			}
		}
		o.reg.away.Store(true)
		if _, done, kept := o.pass(); done != 0 || kept != 2 || o.UnsavedStats().Count != 2 {
			t.Errorf("%d done, %d kept, %+v", done, kept, o.UnsavedStats())
		}
		hashed := o.Stats()
		time.Sleep(otherNodesDelay)
		if _, done, kept := o.pass(); done != 0 || kept != 2 || o.Stats() != hashed {
			t.Errorf("%d done, %d kept, %+v", done, kept, o.Stats())
		}
		o.reg.away.Store(false)
		o.checkUpdate(2, 0)
		if m := o.record(good.ID); m.Status != image.Active || m.Checksum == nil || *m.Checksum != md5Of(data) {
			t.Errorf("got %v", m)
		}
		if m := o.record(bad.ID); m.Status != image.Queued || len(m.Locations) > 0 {
			t.Errorf("got %v", m)
		}
		time.Sleep(otherNodesDelay)
		if _, done, _ := o.pass(); done != 2 || o.Stats() != hashed {
			t.Errorf("%d done, %+v", done, o.Stats())
		}
	})
}

func TestFullDiskLosesOnlyLateHash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutage(t)
		data := backendtest.MakeData(300)
		m := o.foreign(data, nil)
		o.reg.away.Store(true)
		o.disk.SetRule(func(op faultfs.Op, _ string) error {
			if op == faultfs.Write {
				return syscall.ENOSPC
			}
			return nil
		})
		o.hash(m, data)
		if st := o.UnsavedStats(); st.Count != 0 || st.Bytes != 0 || st.Lost != 1 || o.disk.FailedCalls() != 1 {
			t.Errorf("%+v after %d faults", st, o.disk.FailedCalls())
		}
		if _, err := o.source.Resolver.FindCopies(t.Context(), m); err != nil {
			t.Errorf("the image is not served: %v", err)
		}
		o.reg.away.Store(false)
		time.Sleep(2 * abandonedAfter)
		o.hash(m, data) // a later reader
		if !o.hasManifest(m, 300) {
			t.Error("the image was not hashed again")
		}
	})
}

func TestUnstorableHashDoesNotStopOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutage(t)
		o.reg.away.Store(true)
		data := backendtest.MakeData(300)
		var all []image.Image
		for range 3 {
			m := o.foreign(data, nil)
			o.hash(m, data)
			all = append(all, m)
		}
		o.reg.away.Store(false)
		o.reg.reject = all[1].ID
		o.checkUpdate(2, 1)
		for i, m := range all {
			if _, ok, err := o.reg.VerifiedContent(t.Context(), m.Locations[0].ID); ok != (i != 1) || err != nil {
				t.Errorf("image %d is saved: %v %v", i, ok, err)
			}
		}
	})
}
