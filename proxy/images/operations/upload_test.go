package operations

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/image"

	"lukechampine.com/blake3"
)

func TestUploadIsHashedAndCached(t *testing.T) {
	for _, size := range []int{0, 1, 63, 64, 65, 1000} {
		for _, announced := range []int64{int64(size), -1} {
			t.Run(fmt.Sprintf("%d of %d", size, announced), func(t *testing.T) {
				b := newBench(t, nil)
				data := backendtest.MakeData(size)
				if size > 200 {
					clear(data[64:128]) // a chunk of zeros
				}
				m, err := b.upload(b.queued(nil), iotest.OneByteReader(bytes.NewReader(data)), announced)
				testkit.Must(t, err)
				sum, full := md5.Sum(data), sha512.Sum512(data)
				if m.Status != image.Active || *m.Size != int64(size) || *m.Checksum != hex.EncodeToString(sum[:]) || *m.HashValue != hex.EncodeToString(full[:]) || *m.HashAlgo != "sha512" {
					t.Errorf("got %+v", m)
				}
				if size > 0 && *m.VirtualSize != int64(size) {
					t.Errorf("virtual size %d", *m.VirtualSize)
				}
				if object(m) != m.ID || m.Locations[0].Metadata["store"] != "main" {
					t.Errorf("at %s, %v", m.Locations[0].URL.Reveal(), m.Locations[0].Metadata)
				}
				got, err := b.read(m)
				if err != nil || !bytes.Equal(got, data) {
					t.Errorf("read %d bytes, %v", len(got), err)
				}
				if n := b.cache.lent(); n != 0 {
					t.Errorf("%d buffers were not released", n)
				}
				if size == 0 {
					return
				}
				checkManifest(t, b, m, data)
			})
		}
	}
}

func checkManifest(t *testing.T, b *bench, m image.Image, data []byte) {
	t.Helper()
	d, err := b.Downloader.Data(t.Context(), m)
	testkit.Must(t, err)
	count := geometry.ChunkCount(d.Size)
	seg, err := b.origin.Resolver.Segment(t.Context(), d.copies.Object.Key, 0, count)
	if err != nil || seg == nil || seg.ChunkCount() != count {
		t.Fatalf("manifest: %v, %v", seg, err)
	}
	for i := range count {
		part := data[geometry.ChunkOffset(i):][:geometry.ChunkLen(i, d.Size)]
		digest, zero, known := seg.Digest(i)
		if !known || zero != chunk.IsZero(part) || !zero && digest != blake3.Sum256(part) {
			t.Errorf("chunk %d of %d is wrong in the manifest", i, count)
		}
		if kept := b.cache.published[d.copies.Object.Key][i]; !bytes.Equal(kept, part) {
			t.Errorf("chunk %d is not cached", i)
		}
	}
	if !d.copies.Object.Key.IsContent() {
		t.Errorf("the cache key is %s", d.copies.Object.Key)
	}
}

func TestFailedUploadLeavesNoData(t *testing.T) {
	timeout := image.Errorf(image.Timeout, "No data came.")
	for _, at := range []int{0, 1, 63, 64, 65, 128, 500} {
		b := newBench(t, nil)
		m := b.queued(nil)
		_, err := b.upload(m, io.MultiReader(bytes.NewReader(backendtest.MakeData(at)), iotest.ErrReader(timeout)), 1000)
		if image.KindOf(err) != image.Timeout {
			t.Errorf("after %d bytes: %v", at, err)
		}
		b.clean(m.ID)
		if _, err := b.upload(m, bytes.NewReader([]byte("second")), -1); err != nil {
			t.Errorf("the next upload: %v", err)
		}
	}
}

// A truncated body is an error, whatever error the reader returns.
func TestTruncatedBodyFailsUpload(t *testing.T) {
	for name, cut := range map[string]error{
		"io.ErrUnexpectedEOF": io.ErrUnexpectedEOF, "wrapped": image.Wrap(image.Invalid, io.ErrUnexpectedEOF, "The body could not be read to its end."), "wrapped io.EOF": fmt.Errorf("no chunk: %w", io.EOF),
	} {
		for _, at := range []int{0, 1, 63, 64, 65, 128, 500} {
			b := newBench(t, nil)
			m := b.queued(nil)
			_, err := b.upload(m, io.MultiReader(bytes.NewReader(backendtest.MakeData(at)), iotest.ErrReader(cut)), -1)
			if image.KindOf(err) != image.Invalid || err == nil {
				t.Errorf("%s, after %d bytes: %v", name, at, err)
			}
			b.clean(m.ID)
		}
	}
}

func TestInvalidUploadsAreRefused(t *testing.T) {
	for name, c := range map[string]struct {
		change    func(*settings)
		image     func(*image.Image)
		body      string
		announced int64
		store     string
		want      image.Kind
	}{
		"unknown store":            {nil, nil, "x", -1, "unknown", image.Invalid},
		"read-only store":          {func(c *settings) { c.Stores[0].ReadOnly = true }, nil, "x", -1, "", image.Gone},
		"no default store":         {func(c *settings) { c.DefaultStore = "" }, nil, "x", -1, "", image.Gone},
		"no disk format":           {nil, func(m *image.Image) { m.DiskFormat = nil }, "x", -1, "", image.Invalid},
		"announced size too large": {func(c *settings) { c.Limits.SizeCap = 10 }, nil, "x", 11, "", image.TooLarge},
		"body too large":           {func(c *settings) { c.Limits.SizeCap = 10 }, nil, "12345678901", -1, "", image.TooLarge},
		"shorter than announced":   {nil, nil, "x", 2, "", image.Invalid},
		"longer than announced":    {nil, nil, "xyz", 2, "", image.Invalid},
		"wrong format":             {nil, func(m *image.Image) { m.DiskFormat = new("qcow2") }, "not a qcow2", -1, "", image.Unsupported},
		"not queued":               {nil, func(m *image.Image) { m.Status = image.Saving }, "x", -1, "", image.Conflict},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, c.change)
			m := b.queued(c.image)
			_, err := b.Uploader.Upload(t.Context(), Upload{Image: m, Body: bytes.NewReader([]byte(c.body)), Announced: c.announced, Store: c.store})
			if image.KindOf(err) != c.want || err == nil {
				t.Errorf("got %v", err)
			}
			if m.Status == image.Queued {
				b.clean(m.ID)
			}
		})
	}
}

// breaking is a store with failing writers.
type breaking struct {
	backends.Store
	create, write, commit error
	fired                 int
}

func (s *breaking) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	if s.create != nil {
		s.fired++
		return nil, s.create
	}
	w, err := s.Store.Create(ctx, key, size)
	return &breakingWriter{w, s}, err
}

type breakingWriter struct {
	backends.Writer
	s *breaking
}

func (w *breakingWriter) Write(p []byte) (int, error) {
	if w.s.write != nil {
		w.s.fired++
		return 0, w.s.write
	}
	return w.Writer.Write(p)
}

func (w *breakingWriter) Commit(ctx context.Context) (backends.Locator, error) {
	if w.s.commit != nil {
		w.s.fired++
		return backends.Locator{}, w.s.commit
	}
	return w.Writer.Commit(ctx)
}

func TestStoreErrorFailsUpload(t *testing.T) {
	for name, c := range map[string]struct {
		s    breaking
		want image.Kind
	}{
		"at create": {breaking{create: backends.ErrUnavailable}, image.Unavailable},
		"full":      {breaking{create: backends.ErrFull}, image.TooLarge},
		"at write":  {breaking{write: backends.ErrFull}, image.TooLarge},
		"at commit": {breaking{commit: errors.New("disk on fire at file:///secret")}, image.Unavailable},
	} {
		t.Run(name, func(t *testing.T) {
			s := c.s
			b := newBench(t, func(c *settings) { s.Store = c.Stores[0].Backend; c.Stores[0].Backend = &s })
			m := b.queued(nil)
			_, err := b.upload(m, bytes.NewReader(make([]byte, 10_000)), -1)
			if image.KindOf(err) != c.want || s.fired == 0 {
				t.Errorf("got %v, %d faults", err, s.fired)
			}
			var e *image.Error
			if errors.As(err, &e) && hasSecret(errors.New(e.Msg), "secret") {
				t.Errorf("the message for the user is %q", e.Msg)
			}
			b.clean(m.ID)
		})
	}
}

func TestDeletionOfImageEndsUpload(t *testing.T) {
	b := newBench(t, nil)
	m := b.queued(nil)
	body := &slowBody{bytes.NewReader(make([]byte, 300)), make(chan struct{})}
	errs := make(chan error, 1)
	go func() {
		_, err := b.Uploader.Upload(t.Context(), Upload{Image: m, Body: body, Announced: -1, Interrupt: func() { close(body.stop) }})
		errs <- err
	}()
	for {
		if s, err := b.reg.Get(t.Context(), m.ID); err != nil || s.Status == image.Saving {
			break
		}
	}
	testkit.Must(t, b.Deleter.Delete(t.Context(), m))
	if err := <-errs; image.KindOf(err) != image.Gone {
		t.Errorf("got %v", err)
	}
	b.clean(m.ID)
}

func TestRefusedActivationRemovesObject(t *testing.T) {
	b := newBench(t, nil)
	m := b.queued(nil)
	b.reg.before = image.Errorf(image.Gone, "over")
	if _, err := b.upload(m, bytes.NewReader([]byte("x")), -1); image.KindOf(err) != image.Gone || b.reg.fired.Load() == 0 {
		t.Errorf("got %v", err)
	}
	b.clean(m.ID)
}

func TestUnknownActivationResultKeepsObject(t *testing.T) {
	b := newBench(t, nil)
	m := b.queued(nil)
	b.reg.after = image.Errorf(image.Unavailable, "connection lost")
	got, err := b.upload(m, bytes.NewReader([]byte("x")), -1)
	if err != nil || got.Status != image.Active || b.reg.fired.Load() != 1 {
		t.Fatalf("the active image was not found: %v", err)
	}
	second := b.queued(nil)
	b.reg.after, b.reg.before = nil, image.Errorf(image.Unavailable, "away")
	if _, err := b.upload(second, bytes.NewReader([]byte("y")), -1); image.KindOf(err) != image.Unavailable {
		t.Errorf("got %v", err)
	}
	if n := b.store.Len(); n != 2 {
		t.Errorf("%d objects, want 2: the upload may have succeeded", n)
	}
	if m, err := b.reg.Get(t.Context(), second.ID); err != nil || m.Status != image.Saving {
		t.Errorf("%s %v", m.Status, err)
	}
}

func TestUploadIsCompletedAfterOutageOfDatabase(t *testing.T) {
	b := newBench(t, nil)
	b.reg.outages = 3
	m, err := b.upload(b.queued(nil), bytes.NewReader([]byte("x")), -1)
	if err != nil || m.Status != image.Active || b.reg.outages != 0 {
		t.Errorf("%s, %v, %d outages left", m.Status, err, b.reg.outages)
	}
}

// After the registry has accepted an upload, its chunks are always published.
func TestAcknowledgedUploadIsPublished(t *testing.T) {
	for name, meanwhile := range map[string]func(b *bench, leave context.CancelFunc){
		"the lease is due for renewal": func(b *bench, _ context.CancelFunc) { time.Sleep(10 * b.cfg.LeaseRenew) },
		"the client disconnects":       func(_ *bench, leave context.CancelFunc) { leave() },
		"the registry fails":           func(b *bench, _ context.CancelFunc) { b.reg.Registry = withoutPins{b.reg.Registry} },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t, nil)
				ctx, leave := context.WithCancel(t.Context())
				defer leave()
				b.reg.activated = func() { meanwhile(b, leave) }
				data := backendtest.MakeData(1000)
				m, err := b.Uploader.Upload(ctx, Upload{
					Image: b.queued(nil), Body: bytes.NewReader(data), Announced: -1,
				})
				testkit.Must(t, err)
				full := sha512.Sum512(data)
				kept := b.cache.published[chunk.ContentKey("sha512", hex.EncodeToString(full[:]), 1000, "")]
				if want := geometry.ChunkCount(1000); len(kept) != want {
					t.Errorf("%d of %d chunks are published", len(kept), want)
				}
				if m.Status != image.Active {
					t.Errorf("the image is %s", m.Status)
				}
			})
		})
	}
}

// An expired attempt that was cleaned up continues after another upload has succeeded.
func TestExpiredUploadDoesNotAffectNewerUpload(t *testing.T) {
	b := newBench(t, nil)
	m := b.queued(nil)
	late := &slowBody{bytes.NewReader([]byte("late")), make(chan struct{})}
	errs := make(chan error, 1)
	b.reg.begun = make(chan string, 2)
	b.reg.renewErr = image.Errorf(image.Unavailable, "away")
	go func() {
		_, err := b.Uploader.Upload(t.Context(), Upload{Image: m, Body: &thenEOF{late}, Announced: -1})
		errs <- err
	}()
	token := <-b.reg.begun
	testkit.Must(t, b.reg.AbortUpload(t.Context(), token, false))
	won, err := b.upload(m, bytes.NewReader([]byte("winner")), -1)
	testkit.Must(t, err)
	close(late.stop)
	if err := <-errs; err == nil {
		t.Error("the expired upload was acknowledged too")
	}
	got, err := b.read(won)
	if err != nil || string(got) != "winner" {
		t.Errorf("%q, %v", got, err)
	}
}

// thenEOF is a slow body that ends with io.EOF.
type thenEOF struct{ s *slowBody }

func (r *thenEOF) Read(p []byte) (int, error) {
	n, err := r.s.Read(p)
	if err != nil {
		err = io.EOF
	}
	return n, err
}

// The end of the upload's context must not interrupt the connection.
func TestFinishedUploadDoesNotInterruptConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, nil)
		interrupted := false
		_, err := b.Uploader.Upload(t.Context(), Upload{Image: b.queued(nil), Body: bytes.NewReader([]byte("x")), Announced: 1, Interrupt: func() { interrupted = true }})
		testkit.Must(t, err)
		synctest.Wait()
		if interrupted {
			t.Error("the connection was interrupted")
		}
	})
}

// An upload without cache buffers reaches the store with the same hashes, and only its
// buffered chunks enter the cache.
func TestUploadSucceedsWithoutCacheBuffers(t *testing.T) {
	for _, size := range []int{0, 1, 64, 65, 128, 192, 1000} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var c *scarce
				b := newBench(t, func(cfg *settings) {
					c = &scarce{fakeCache: cfg.Cache.(*fakeCache)}
					cfg.Cache = c
					cfg.LeaseRenew = time.Hour
				})
				data := backendtest.MakeData(size)
				if size > 500 {
					clear(data[64:128]) // chunks of zeros
					clear(data[128:192])
				}
				begin := time.Now()
				m, err := b.upload(b.queued(nil), bytes.NewReader(data), -1)
				testkit.Must(t, err)
				if waited := time.Since(begin); waited > time.Duration(geometry.ChunkCount(int64(size))+1)*bufferWait {
					t.Errorf("the upload has waited %s for buffers", waited)
				}
				full := sha512.Sum512(data)
				if got, err := b.read(m); err != nil || !bytes.Equal(got, data) || *m.HashValue != hex.EncodeToString(full[:]) {
					t.Errorf("read %d bytes, %v, hash %s", len(got), err, *m.HashValue)
				}
				if n := b.cache.lent(); n != 0 {
					t.Errorf("%d buffers were not released", n)
				}
				if size == 0 {
					return
				}
				d, err := b.Downloader.Data(t.Context(), m)
				testkit.Must(t, err)
				count := geometry.ChunkCount(d.Size)
				seg, err := b.origin.Resolver.Segment(t.Context(), d.copies.Object.Key, 0, count)
				if err != nil || seg.ChunkCount() != count {
					t.Fatal(seg, err)
				}
				for i := range count {
					part := data[geometry.ChunkOffset(i):][:geometry.ChunkLen(i, d.Size)]
					digest, zero, known := seg.Digest(i)
					if !known || zero != chunk.IsZero(part) || !zero && digest != blake3.Sum256(part) {
						t.Errorf("chunk %d of %d is wrong in the manifest", i, count)
					}
					if _, kept := b.cache.published[d.copies.Object.Key][i]; kept != (i%2 == 0) {
						t.Errorf("chunk %d: kept is %v", i, kept)
					}
				}
			})
		})
	}
}

// withoutPins is a registry that fails to load pins.
type withoutPins struct{ registry.Registry }

func (withoutPins) LoadPin(context.Context, int64) (registry.Pin, bool, error) {
	return registry.Pin{}, false, image.Errorf(image.Unavailable, "The image registry does not answer.")
}
