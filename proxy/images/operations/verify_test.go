package operations

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

func TestVerifyFindsWrongChunks(t *testing.T) {
	data := backendtest.MakeData(300)
	flipped := bytes.Clone(data)
	flipped[70] ^= 1
	zeroed := bytes.Clone(data)
	clear(zeroed[128:192])
	for name, c := range map[string]struct {
		now  []byte // current data in the store
		want Verdict
	}{
		"good":    {data, Verdict{Bytes: 300}},
		"flipped": {flipped, Verdict{Bytes: 300, Bad: []int{1}, HashDiffers: true}},
		"zeroed":  {zeroed, Verdict{Bytes: 300, Bad: []int{2}, HashDiffers: true}},
		"short":   {data[:100], Verdict{Changed: true}},
	} {
		b := newBench(t, nil)
		m, err := b.upload(b.queued(nil), bytes.NewReader(data), -1)
		testkit.Must(t, err)
		b.store.Replace(object(m), c.now)
		reported := 0
		v, err := b.Copier.Verify(t.Context(), m, m.Locations[0], func(n int) { reported += n })
		if err != nil || v.HashDiffers != c.want.HashDiffers || !slices.Equal(v.Bad, c.want.Bad) || v.Changed != c.want.Changed || v.Bytes != c.want.Bytes || int64(reported) != v.Bytes || v.Unproven {
			t.Errorf("%s: %+v, %v, progress %d bytes", name, v, err, reported)
		}
		if v.Good() != (name == "good") {
			t.Errorf("%s: good is %v", name, v.Good())
		}
	}
}

func TestVerifyWithoutManifestUsesHash(t *testing.T) {
	data := backendtest.MakeData(300)
	b := newBench(t, nil)
	sum := hashing.NewHash("md5")
	sum.Write(data)
	right := b.foreign(data, func(m *image.Image) { m.Checksum = new(hashing.HexSum(sum)) })
	wrong := b.foreign(data, func(m *image.Image) { m.Checksum = new("00") })
	none := b.foreign(data, nil)
	gone := b.foreign(data, nil)
	for _, c := range []struct {
		m                 image.Image
		differs, unproven bool
	}{{right, false, false}, {wrong, true, false}, {none, false, true}} {
		v, err := b.Copier.Verify(t.Context(), c.m, c.m.Locations[0], nil)
		if err != nil || v.HashDiffers != c.differs || v.Unproven != c.unproven || v.Missing {
			t.Errorf("%+v, %v", v, err)
		}
	}
	testkit.Must(t, b.store.Delete(t.Context(), backends.NewLocator(gone.Locations[0].URL.Reveal())))
	if v, err := b.Copier.Verify(t.Context(), gone, gone.Locations[0], nil); err != nil || !v.Missing || v.Good() {
		t.Errorf("%+v, %v", v, err)
	}
}

func TestCopyAddsLocationWithCorrectData(t *testing.T) {
	second := mem.NewWithParts("s", part)
	b := newBench(t, func(c *settings) {
		c.Stores = append(c.Stores, origin.Store{ID: "second", Type: "mem", Backend: second}, origin.Store{ID: "closed", Type: "mem", Backend: mem.New("c"), ReadOnly: true})
	})
	data := backendtest.MakeData(1000)
	m, err := b.upload(b.queued(nil), bytes.NewReader(data), -1)
	testkit.Must(t, err)
	testkit.Must(t, b.Copier.Copy(t.Context(), m, "second", nil))
	if m, err = b.reg.Get(t.Context(), m.ID); err != nil || len(m.Locations) != 2 || m.Locations[1].Metadata["store"] != "second" || second.Len() != 1 {
		t.Fatalf("%+v, %v, %d objects", m.Locations, err, second.Len())
	}
	if v, err := b.Copier.Verify(t.Context(), m, m.Locations[1], nil); err != nil || !v.Good() || v.Bytes != 1000 {
		t.Errorf("the copy: %+v, %v", v, err)
	}
	for store, want := range map[string]error{"second": ErrHasIt, "closed": nil, "nowhere": nil} {
		if err := b.Copier.Copy(t.Context(), m, store, nil); err == nil || want != nil && !errors.Is(err, want) {
			t.Errorf("to %s: %v", store, err)
		}
	}
	// Damaged data is not copied.
	other, err := b.upload(b.queued(nil), bytes.NewReader(data), -1)
	testkit.Must(t, err)
	bad := bytes.Clone(data)
	bad[999] ^= 1
	b.store.Replace(object(other), bad)
	if err := b.Copier.Copy(t.Context(), other, "second", nil); !errors.Is(err, origin.ErrBadData) ||
		second.Len() != 1 {
		t.Errorf("%v, %d objects", err, second.Len())
	}
	// A copy of a deleted image leaves no object.
	b.store.Replace(object(other), data)
	testkit.Must(t, b.Deleter.Delete(t.Context(), other))
	b.store.Replace(object(other), data)
	b.origin.Resolver.Forget(other.Locations[0].ID)
	if err := b.Copier.Copy(t.Context(), other, "second", nil); err == nil || second.Len() != 1 {
		t.Errorf("%v, %d objects", err, second.Len())
	}
}

// unsure commits successfully but returns an error.
type unsure struct{ backends.Store }

func (u unsure) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	w, err := u.Store.Create(ctx, key, size)
	return unsureWriter{w}, err
}

type unsureWriter struct{ backends.Writer }

func (w unsureWriter) Commit(ctx context.Context) (backends.Locator, error) {
	if _, err := w.Writer.Commit(ctx); err != nil {
		return backends.Locator{}, err
	}
	return backends.Locator{}, backends.ErrUnavailable
}

// racing adds another copy while its own copy is written.
type racing struct {
	backends.Store
	before func()
}

func (r racing) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	r.before()
	return r.Store.Create(ctx, key, size)
}

// left cancels the context of the caller when the copy is committed.
type left struct {
	backends.Store
	leave func()
}

func (l left) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	w, err := l.Store.Create(ctx, key, size)
	return leftWriter{w, l.leave}, err
}

type leftWriter struct {
	backends.Writer
	leave func()
}

func (w leftWriter) Commit(ctx context.Context) (backends.Locator, error) {
	at, err := w.Writer.Commit(ctx)
	w.leave()
	return at, err
}

func TestFailedCopyLeavesNoObject(t *testing.T) {
	second := mem.New("s")
	for name, c := range map[string]struct {
		store func(b *bench, m image.Image, leave func()) backends.Store
		check func(error) bool
		left  int
	}{
		"the result of Commit is unknown": {
			func(*bench, image.Image, func()) backends.Store { return unsure{second} },
			func(err error) bool { return image.KindOf(err) == image.Unavailable }, 0,
		},
		"another copy was faster": {
			func(b *bench, m image.Image, _ func()) backends.Store {
				return racing{second, func() {
					if _, err := b.reg.Update(t.Context(), m.ID, func(m *image.Image) error {
						m.Locations = append(m.Locations, image.Location{URL: "mem://s/other", Metadata: map[string]string{"store": "second"}, Status: "active"})
						return nil
					}); err != nil {
						t.Error(err)
					}
				}}
			},
			func(err error) bool { return errors.Is(err, ErrHasIt) }, 0,
		},
		"the caller leaves after Commit": {
			func(_ *bench, _ image.Image, leave func()) backends.Store { return left{second, leave} },
			func(err error) bool { return err == nil }, 1,
		},
	} {
		b := newBench(t, func(c *settings) { c.Stores = append(c.Stores, origin.Store{ID: "second", Type: "mem"}) })
		m, err := b.upload(b.queued(nil), bytes.NewReader(backendtest.MakeData(300)), -1)
		testkit.Must(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		b.stores.ByID("second").Backend = c.store(b, m, cancel)
		before := second.Len()
		if err := b.Copier.Copy(ctx, m, "second", nil); !c.check(err) {
			t.Errorf("%s: %v", name, err)
		}
		if n := second.Len() - before; n != c.left {
			t.Errorf("%s: %d objects left", name, n)
		}
		cancel()
	}
}

// An interruption around the moment of the registry's answer never loses an object that an
// image uses, and the reaper finds all other objects.
func TestInterruptedCopyKeepsOnlyUsedObject(t *testing.T) {
	away := image.Errorf(image.Unavailable, "away")
	for name, c := range map[string]struct {
		fault  func(b *bench)
		used   bool // the image uses the copy
		waits  bool // the reaper must remove the object
		passes bool // the caller receives no error
	}{
		"the answer is lost":           {fault: func(b *bench) { b.reg.after = away }, used: true, passes: true},
		"the registry does not answer": {fault: func(b *bench) { b.reg.before = away }, waits: true},
		"refused":                      {fault: func(b *bench) { b.reg.before = image.Errorf(image.TooLarge, "no") }},
		"the reaper was faster": {fault: func(b *bench) {
			b.reg.renewErr = away
			second := b.stores.ByID("second")
			second.Backend = left{second.Backend, func() {
				b.reg.Registry.(*sqltest.Store).ExpireUploadLeases()
				b.reap()
				b.reg.fired.Add(1)
			}}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			second := mem.New("s")
			b := newBench(t, func(c *settings) {
				c.Stores = append(c.Stores, origin.Store{ID: "second", Type: "mem", Backend: second})
			})
			m, err := b.upload(b.queued(nil), bytes.NewReader(backendtest.MakeData(300)), -1)
			testkit.Must(t, err)
			c.fault(b)
			if err := b.Copier.Copy(t.Context(), m, "second", nil); (err == nil) != c.passes {
				t.Errorf("got %v", err)
			}
			if b.reg.fired.Load() == 0 {
				t.Error("no fault fired")
			}
			if left := second.Len() == 1; left != (c.used || c.waits) {
				t.Errorf("an object is left: %v", left)
			}
			*b.reg = faulty{Registry: b.reg.Registry}
			b.reg.Registry.(*sqltest.Store).ExpireUploadLeases()
			b.reap()
			b.reg.Registry.(*sqltest.Store).PassDays()
			b.reap()
			if left := second.Len() == 1; left != c.used {
				t.Errorf("after the reaper, an object is left: %v", left)
			}
			if m, err = b.reg.Get(t.Context(), m.ID); err != nil || (len(m.Locations) == 2) != c.used {
				t.Errorf("%d locations, %v", len(m.Locations), err)
			}
		})
	}
}

// A store that does not answer in time is unreachable. Its timeouts look like a cancelled
// request.
func TestStoreTimeoutIsNotReportedAsCancellation(t *testing.T) {
	for err, want := range map[error]image.Kind{
		fmt.Errorf("%w: %w", backends.ErrUnavailable, context.DeadlineExceeded): image.Unavailable,
		context.Canceled:        image.Invalid,
		backends.ErrUnavailable: image.Unavailable,
	} {
		if got := image.KindOf(writeError(err)); got != want {
			t.Errorf("%v: %d, want %d", err, got, want)
		}
	}
}

// An error of the second store is not attributed to the first one.
func TestCopyErrorNamesTargetStore(t *testing.T) {
	full := filling{mem.New("s")}
	b := newBench(t, func(c *settings) { c.Stores = append(c.Stores, origin.Store{ID: "second", Type: "mem", Backend: full}) })
	m, err := b.upload(b.queued(nil), bytes.NewReader(backendtest.MakeData(300)), -1)
	testkit.Must(t, err)
	err = b.Copier.Copy(t.Context(), m, "second", nil)
	if image.KindOf(err) != image.TooLarge || strings.Contains(err.Error(), "origin main") {
		t.Errorf("got %v", err)
	}
	if m, err = b.reg.Get(t.Context(), m.ID); err != nil || len(m.Locations) != 1 {
		t.Errorf("%d locations, %v", len(m.Locations), err)
	}
}

// filling is a full store.
type filling struct{ *mem.Store }

func (s filling) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	w, err := s.Store.Create(ctx, key, size)
	return fillingWriter{w}, err
}

type fillingWriter struct{ backends.Writer }

func (w fillingWriter) Write(p []byte) (int, error) {
	if len(p) > 0 {
		return 0, backends.ErrFull
	}
	return w.Writer.Write(p)
}
