package hashing

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/image"
)

// sourceFunc is a chunk.Source.
type sourceFunc func(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error)

func (f sourceFunc) OpenRange(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
	return f(ctx, o, off, n)
}

// streamWithEnd calls end when it is closed.
type streamWithEnd struct {
	chunk.Stream
	end func() error
}

func (s streamWithEnd) Close() error { return errors.Join(s.Stream.Close(), s.end()) }

// All data was read, as from a cache, but the object is gone.
func TestCachedDataAloneActivatesNoImage(t *testing.T) {
	b := newBench(t, nil)
	data := backendtest.MakeData(300)
	m := b.importing(data, sha512Of(data))
	b.cache.Source = sourceFunc(func(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
		s, err := b.source.Reader.OpenRange(ctx, o, off, n)
		return streamWithEnd{s, func() error { return b.store.Delete(ctx, backends.NewLocator("mem://m/"+m.ID)) }}, err
	})
	b.pass()
	if got := b.record(m.ID).Status; got != image.Queued {
		t.Errorf("the image is %s", got)
	}
}

func TestOutageOfDatabaseIsNoTry(t *testing.T) {
	b := newBench(t, nil)
	data := backendtest.MakeData(300)
	m := b.importing(data, sha512Of(data))
	b.cache.Source = sourceFunc(func(context.Context, chunk.Object, int64, int64) (chunk.Stream, error) {
		return nil, image.Wrap(image.Unavailable, &registry.DatabaseOutage{Err: context.DeadlineExceeded}, "No database.")
	})
	b.hashEntry(t.Context(), registry.Job{ImageID: m.ID, Tries: maxTries})
	if got := b.record(m.ID).Status; got != image.Importing {
		t.Errorf("the image is %s", got)
	}
}

// An upload became active before its hashes were known. Then its manifest is lost, and perhaps a byte rots.
func TestKeyProvesDataWithoutItsManifest(t *testing.T) {
	for _, rots := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t, nil)
			b.source.Resolver.SetLoadManifest(func(ctx context.Context, o chunk.Object) error {
				_, err := b.source.Resolver.Segment(ctx, o.Key, 0, geometry.ChunkCount(o.Size))
				return err
			})
			data := backendtest.MakeData(300)
			m := b.record(b.importing(data, "").ID)
			d := b.NewDigestsFor(m, chunk.Object{Size: 300})
			_, _ = d.Write(data) // never fails
			d.Finish()
			key := origin.ManifestKey(d.Manifest(), 300)
			algo, hash, _ := key.Hash()
			c := registry.VerifiedContent{LocationID: m.Locations[0].ID, Algo: algo, Hash: hash, Size: 300, Key: string(key)}
			testkit.Must(t, b.reg.SaveContent(t.Context(), c, nil))
			if rots {
				b.store.Damage(m.ID, append([]byte{data[0] + 1}, data[1:]...))
			}
			if r, err := b.source.Resolver.Resolve(t.Context(), m); err != nil || r.Object.Key.IsContent() {
				t.Fatalf("without its manifest, the data has the key %s: %v", r.Object.Key, err)
			}
			b.pass()
			time.Sleep(time.Minute)
			r, err := b.source.Resolver.Resolve(t.Context(), b.record(m.ID))
			if rots == (err == nil) || !rots && r.Object.Key != key {
				t.Errorf("rots: %v; the data has the key %s: %v", rots, r.Object.Key, err)
			}
		})
	}
}

// A Glance on the same database ignores the property. It adds a location with the true hash of other data.
func TestLocationOfGlanceIsComparedWithExpectedHash(t *testing.T) {
	b := newBench(t, nil)
	data := backendtest.MakeData(300)
	found := "sha512:" + sha512Of(data)
	for expected, want := range map[string]image.Status{
		found: image.Active, "sha512:" + sha512Of(nil): image.Queued, "no hash": image.Queued,
	} {
		m := b.importing(data, sha512Of(data))
		_, err := b.reg.Update(t.Context(), m.ID, func(m *image.Image) error {
			m.Properties = map[string]string{image.ExpectedHashProperty: expected}
			return nil
		})
		testkit.Must(t, err)
		b.pass()
		m = b.record(m.ID)
		verified, refused := string(m.VerifiedHash()), m.Properties[image.RefusedHashProperty]
		if m.Status != want || (verified == found) != (want == image.Active) || (refused == found) != (want == image.Queued) {
			t.Errorf("%s: the image is %s with %v", expected, m.Status, m.Properties)
		}
	}
}
