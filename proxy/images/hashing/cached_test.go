package hashing

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/registry/image"
)

// addChunks adds the given chunks of data to the cache, and reports each of them as fetched.
func (b *bench) addChunks(o chunk.Object, data []byte, order []int) {
	for _, i := range order {
		b.cache.AddChunk(o.Key, i, data[geometry.ChunkOffset(i):][:geometry.ChunkLen(i, int64(len(data)))])
		b.ChunkFetched(o, i)
	}
}

func TestCachedImageWithRightHashGetsManifest(t *testing.T) {
	for name, change := range map[string]func(*image.Image, []byte){
		"hash":     func(m *image.Image, d []byte) { m.HashAlgo, m.HashValue = new("sha512"), new(sha512Of(d)) },
		"checksum": func(m *image.Image, d []byte) { m.Checksum = new(md5Of(d)) },
		"nothing":  func(*image.Image, []byte) {},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t, nil)
				data := backendtest.MakeData(300)
				m := b.foreign(data, func(m *image.Image) { change(m, data) })
				d, err := b.source.Resolver.FindCopies(t.Context(), m)
				testkit.Must(t, err)
				old := d.Object
				if !b.source.Resolver.IsCurrent(t.Context(), old) {
					t.Error("the key is not current before the image was hashed")
				}
				b.addChunks(old, data, []int{3, 0, 1, 4, 2})
				synctest.Wait()
				if s := b.Stats(); s.Matched != 1 || s.Mismatched != 0 {
					t.Fatalf("%+v", s)
				}
				d, err = b.source.Resolver.FindCopies(t.Context(), m)
				testkit.Must(t, err)
				if now := d.Object.Key; !now.IsContent() || b.cache.NewKey(old.Key) != now {
					t.Errorf("the new key is %s, but the cache uses %s", now, b.cache.NewKey(old.Key))
				}
				seg, err := b.source.Resolver.Segment(t.Context(), d.Object.Key, 0, geometry.ChunkCount(300))
				if err != nil || !seg.IsComplete() {
					t.Errorf("%v %v", seg, err)
				}
				if b.source.Resolver.IsCurrent(t.Context(), old) ||
					!b.source.Resolver.IsCurrent(t.Context(), d.Object) {
					t.Error("the old key is still current, or the new one is not")
				}
				gone := old
				gone.Ref = "00000000-0000-0000-0000-000000000000/1"
				if b.source.Resolver.IsCurrent(t.Context(), gone) {
					t.Error("the key of a deleted image is current")
				}
				// A reader that began with the old key can continue.
				if s, err := b.source.Reader.OpenRange(t.Context(), old, 0, 10); err != nil {
					t.Error(err)
				} else {
					s.Close()
				}
			})
		})
	}
}

func TestCachedImageWithWrongHashIsNotServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, nil)
		data := backendtest.MakeData(300)
		m := b.foreign(data, func(m *image.Image) { m.HashAlgo, m.HashValue = new("sha512"), new(sha512Of([]byte("other"))) })
		d, err := b.source.Resolver.FindCopies(t.Context(), m)
		testkit.Must(t, err)
		b.addChunks(d.Object, data, []int{0, 1, 2, 3, 4})
		synctest.Wait()
		if s := b.Stats(); s.Matched != 0 || s.Mismatched != 1 || b.cache.Dropped() == 0 {
			t.Errorf("%+v, %d dropped", s, b.cache.Dropped())
		}
		if _, err := b.source.Resolver.FindCopies(t.Context(), m); image.KindOf(err) != image.Unavailable {
			t.Errorf("the image is still served: %v", err)
		}
		if b.source.Resolver.IsCurrent(t.Context(), d.Object) {
			t.Error("the key of the refused data is current")
		}
	})
}

// If a chunk was evicted before it was hashed, the hash waits until the chunk is fetched again.
func TestEvictedChunkDelaysHash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, nil)
		data := backendtest.MakeData(300)
		d, err := b.source.Resolver.FindCopies(t.Context(), b.foreign(data, nil))
		testkit.Must(t, err)
		b.addChunks(d.Object, data, []int{0, 1, 3, 4})
		synctest.Wait()
		if s := b.Stats(); s.Matched != 0 {
			t.Fatal("the image was hashed without all chunks")
		}
		b.addChunks(d.Object, data, []int{2})
		synctest.Wait()
		if s := b.Stats(); s.Matched != 1 {
			t.Errorf("%+v", s)
		}
	})
}

func TestNumberOfCachedImagesIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, nil)
		data := backendtest.MakeData(200)
		for range 3 * maxCachedImages {
			d, err := b.source.Resolver.FindCopies(t.Context(), b.foreign(data, nil))
			testkit.Must(t, err)
			b.addChunks(d.Object, data, []int{0})
			synctest.Wait()
		}
		b.cached.mu.Lock()
		n := len(b.cached.mu.jobs)
		b.cached.mu.Unlock()
		if n > maxCachedImages {
			t.Errorf("%d images are being hashed", n)
		}
	})
}

// Clients have read most of many images, long ago. Two new images arrive together, and must not replace each other.
func TestNewImagesReplaceAbandonedOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, nil)
		data := backendtest.MakeData(300)
		newObject := func() chunk.Object {
			d, err := b.source.Resolver.FindCopies(t.Context(), b.foreign(data, nil))
			testkit.Must(t, err)
			return d.Object
		}
		for range maxCachedImages {
			b.addChunks(newObject(), data, []int{0, 1, 2, 3})
			synctest.Wait()
		}
		time.Sleep(2 * abandonedAfter)
		objects := []chunk.Object{newObject(), newObject()}
		for _, o := range objects {
			b.addChunks(o, data, []int{0})
			synctest.Wait()
		}
		b.cached.mu.Lock()
		defer b.cached.mu.Unlock()
		for i, o := range objects {
			if b.cached.mu.jobs[o.Key] == nil {
				t.Errorf("the hash of new image %d must begin again", i)
			}
		}
	})
}

// If the manifest in the registry is damaged, it is computed again from data with the correct
// hash.
func TestDamagedManifestIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, nil)
		data := backendtest.MakeData(300)
		m := b.importing(data, "")
		b.pass()
		m = b.record(m.ID)
		d, err := b.source.Resolver.FindCopies(t.Context(), m)
		testkit.Must(t, err)
		count := geometry.ChunkCount(300)
		good, err := b.source.Resolver.Segment(t.Context(), d.Object.Key, 0, count)
		testkit.Must(t, err)
		c, _, err := b.reg.VerifiedContent(t.Context(), m.Locations[0].ID)
		testkit.Must(t, err)
		bad := good.AppendChecksum()
		bad[77] ^= 1
		testkit.Must(t, b.reg.SaveContent(t.Context(), c, [][]byte{bad}))
		if _, err := b.source.Resolver.Segment(t.Context(), d.Object.Key, 0, count); !errors.Is(err, chunk.ErrCorrupt) {
			t.Fatal(err)
		}
		b.addChunks(d.Object, data, []int{0, 1, 2, 3, 4})
		synctest.Wait()
		again, err := b.source.Resolver.Segment(t.Context(), d.Object.Key, 0, count)
		if err != nil || !bytes.Equal(again, good) {
			t.Errorf("the new manifest differs: %v", err)
		}
	})
}
