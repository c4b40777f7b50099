package operations

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/access/quota"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

func TestRefusedCopyLeavesNothing(t *testing.T) {
	p := newPair(t, func(c *settings) { c.Limits.Locations, c.LeaseRenew = 2, time.Hour })
	refusal := image.Errorf(image.Forbidden, "refused")
	addLocation := func(m *image.Image) { m.Locations = append(m.Locations, origintest.Location("third", m.ID)) }
	for name, c := range map[string]struct {
		before, meanwhile func(*image.Image)
		options           CopyOptions
		readOnly          bool
		want              image.Kind
	}{
		"read-only":          {readOnly: true, want: image.Invalid},
		"too many locations": {before: addLocation, options: CopyOptions{Wait: func([]byte) error { return refusal }}, want: image.TooLarge},
		"last place is gone": {meanwhile: addLocation, want: image.TooLarge},
		"deactivated":        {meanwhile: func(m *image.Image) { m.Status = image.Deactivated }, want: image.Conflict},
		"wait fails":         {options: CopyOptions{Wait: func([]byte) error { return refusal }}, want: image.Forbidden},
		"import refuses":     {options: CopyOptions{Change: func(*image.Image) error { return refusal }}, want: image.Forbidden},
	} {
		m := p.filled([]byte("data"))
		change := func(fn func(*image.Image)) {
			if fn != nil {
				_, err := p.reg.Update(t.Context(), m.ID, func(m *image.Image) error { fn(m); return nil })
				testkit.Must(t, err)
			}
		}
		change(c.before)
		st := p.stores.ByID("light")
		st.Backend, st.ReadOnly = racing{p.light.Store, func() { change(c.meanwhile) }}, c.readOnly
		err := p.Copier.CopyImport(t.Context(), Upload{Image: p.record(m.ID), Store: "light"}, c.options)
		if image.KindOf(err) != c.want || p.light.Len() > 0 || len(p.stores.In(p.record(m.ID), "light")) > 0 {
			t.Fatalf("%s: %d objects, %v", name, p.light.Len(), err)
		}
	}
}

func TestCopyWaitsForDatabase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, func(c *settings) { c.LeaseRenew = time.Hour })
		m, end := p.filled([]byte("data")), time.Now().Add(2*cleanupTime)
		o := CopyOptions{Patience: time.Hour, Record: func(ctx context.Context, c CopyResult) (image.Image, error) {
			if time.Now().After(end) {
				return p.Copier.RecordCopy(ctx, c, nil)
			}
			time.Sleep(cleanupTime / 2)
			p.reg.Registry.(*sqltest.Store).ExpireUploadLeases()
			return m, image.Wrap(image.Unavailable, &registry.DatabaseOutage{Err: errors.New("the image is locked")}, "away")
		}}
		testkit.Must(t, p.Copier.CopyImport(t.Context(), Upload{Image: m, Store: "light"}, o))
		if len(p.stores.In(p.record(m.ID), "light")) != 1 || p.light.Len() != 1 {
			t.Errorf("the store has %d objects", p.light.Len())
		}
	})
}

// lateUsage hides the stored data from the first check, as if that data arrived a moment later.
type lateUsage struct {
	registry.Quotas
	asked bool
}

func (l *lateUsage) Usage(ctx context.Context, project string) (registry.Usage, error) {
	if !l.asked {
		l.asked = true
		return registry.Usage{}, nil
	}
	return l.Quotas.Usage(ctx, project)
}

func TestCopyReservesItsStorage(t *testing.T) {
	for name, c := range map[string]struct {
		quota          quota.Config
		optional, fits bool
	}{
		"request over the quota": {quota: quota.Config{Storage: 2<<20 - 1}},
		"request over the limit": {quota: quota.Config{Keystone: limitsOf(1)}, fits: true},
		"rule within the quota":  {quota: quota.Config{Storage: 2 << 20}, optional: true, fits: true},
		"rule over the quota":    {quota: quota.Config{Storage: 2<<20 - 1}, optional: true},
		"rule over the limit":    {quota: quota.Config{Keystone: limitsOf(1)}, optional: true},
	} {
		p := newPair(t, func(s *settings) {
			c.quota.Registry = &lateUsage{Quotas: s.Registry, asked: !c.optional}
			s.Quotas = quota.New(c.quota)
		})
		m := p.inHeavy(make([]byte, 1<<20))
		begun := errors.New("the copy has begun")
		err := p.Copier.CopyImport(t.Context(), Upload{Image: m, Store: "light"}, CopyOptions{Optional: c.optional, Wait: func([]byte) error { return begun }})
		if errors.Is(err, begun) != c.fits || (image.KindOf(err) == image.TooLarge) == c.fits {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// inHeavy creates an image without a hash.
func (p *pair) inHeavy(data []byte) image.Image {
	return origintest.AddGlanceImage(p.t, p.reg, p.heavy.Store, data, func(m *image.Image) {
		m.Locations = []image.Location{origintest.Location("heavy", m.ID)}
	})
}

// cutCache ends each read after 100 bytes with the error of cut.
type cutCache struct {
	*fakeCache
	cut     func() error
	offsets []int64
	open    int
}

type cutBody struct {
	chunk.Body
	cache *cutCache
	data  []byte
}

func (c *cutCache) Open(ctx context.Context, o chunk.Object, off, n int64) (chunk.Body, error) {
	data, err := origintest.ReadObject(ctx, c.Source, o, off, n)
	if err != nil {
		return nil, err
	}
	c.offsets = append(c.offsets, off)
	c.open++
	return cutBody{cache: c, data: data}, nil
}

func (b cutBody) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(b.data[:min(100, len(b.data))])
	if err == nil && n < len(b.data) {
		err = b.cache.cut()
	}
	return int64(n), err
}

func (b cutBody) Close() error {
	b.cache.open--
	return nil
}

func TestCopyBetweenZonesContinuesOnlyWithTheSameData(t *testing.T) {
	data, cut := backendtest.MakeData(250), io.ErrUnexpectedEOF
	for name, c := range map[string]struct {
		cut           error
		then          func(*pair)
		writeErr      error
		want          error
		wantedOffsets []int64
	}{
		"short cuts":   {cut: cut, wantedOffsets: []int64{0, 100, 200}},
		"long cut":     {cut: cut, then: func(*pair) { time.Sleep(2 * maxInterruption) }, want: backends.ErrUnavailable, wantedOffsets: []int64{0}},
		"damaged data": {cut: origin.ErrBadData, want: origin.ErrBadData, wantedOffsets: []int64{0}},
		"target fails": {cut: cut, writeErr: backends.ErrUnavailable, want: backends.ErrUnavailable, wantedOffsets: []int64{0}},
		"other location": {
			cut: cut, then: func(p *pair) { p.heavy.OpenErr = backends.ErrUnavailable }, want: backends.ErrUnavailable, wantedOffsets: []int64{0, 100},
		},
		"no location": {
			cut: cut, then: func(p *pair) { p.heavy.OpenErr, p.light.OpenErr = io.ErrClosedPipe, io.ErrClosedPipe },
			want: io.ErrClosedPipe, wantedOffsets: []int64{0},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newPair(t, nil)
				cache := &cutCache{fakeCache: p.cache, cut: func() error {
					if c.then != nil {
						c.then(p)
					}
					return c.cut
				}}
				p.Copier.cache = cache
				ctx, cancel := context.WithTimeout(t.Context(), 3*maxInterruption)
				defer cancel()
				source, err := p.Copier.openCopySource(ctx, p.twice(data, false), &origin.Store{Zone: "site"})
				testkit.Must(t, err)
				var got bytes.Buffer
				err = source.writeTo(ctx, io.MultiWriter(&got, waitingWriter(func([]byte) error { return c.writeErr })))
				source.close()
				if !errors.Is(err, c.want) || bytes.Equal(got.Bytes(), data) != (err == nil) || !slices.Equal(cache.offsets, c.wantedOffsets) || cache.open != 0 {
					t.Errorf("%d bytes from the offsets %v, %d open reads: %v", got.Len(), cache.offsets, cache.open, err)
				}
			})
		})
	}
}

func TestCopyReadsOnlyNearStoreItself(t *testing.T) {
	p := newPair(t, func(c *settings) { c.Near = func(zone string) bool { return zone != "far" } })
	for _, c := range []struct {
		from, to, data string
		cached         bool
	}{{"", "", "data", false}, {"own", "far", "data", false}, {"", "own", "data", true}, {"far", "", "data", true}, {"far", "", "", false}} {
		p.stores.ByID("heavy").Zone = c.from
		source, err := p.Copier.openCopySource(t.Context(), p.inHeavy([]byte(c.data)), &origin.Store{Zone: c.to})
		testkit.Must(t, err)
		if (source.body != nil) != c.cached {
			t.Errorf("%+v: the copy takes the other way", c)
		}
		source.close()
	}
	p.heavy.StatErr = context.DeadlineExceeded
	if err := p.Copier.Copy(t.Context(), p.inHeavy([]byte("data")), "light", nil); !origin.IsOutage(err) {
		t.Errorf("a silent source: %v", err)
	}
}

// noPeers lets a node take itself for a part of a cluster.
type noPeers struct{ origin.Peers }

func (noPeers) Readers(chunk.Object, int, int) []string { return nil }

func TestCopyContinuesThroughCacheOnlyAfterFaultOfThisNode(t *testing.T) {
	denied := errors.New("access denied")
	for name, c := range map[string]struct {
		readErr, writeErr, want error
		failures                int
	}{
		"this node":    {readErr: denied, failures: 1},
		"all nodes":    {readErr: denied, want: denied},
		"changed data": {readErr: backends.ErrChanged, failures: 1, want: backends.ErrChanged},
		"target":       {writeErr: backends.ErrFull, want: backends.ErrFull},
		"both":         {readErr: denied, failures: 1, writeErr: backends.ErrFull, want: backends.ErrFull},
	} {
		p := newPair(t, nil)
		p.origin.SetPeers(noPeers{})
		p.heavy.OpenErr, p.heavy.OpenFailures = c.readErr, c.failures
		failOnce := func([]byte) (err error) { err, c.writeErr = c.writeErr, nil; return err }
		err := p.Copier.CopyImport(t.Context(), Upload{Image: p.inHeavy(backendtest.MakeData(250)), Store: "light"}, CopyOptions{Wait: failOnce})
		if !errors.Is(err, c.want) || (p.light.Len() == 1) != (c.want == nil) {
			t.Errorf("%s: %d objects, %v", name, p.light.Len(), err)
		}
	}
}

func TestCopyKeepsFileAndReadersOfDeactivatedImage(t *testing.T) {
	target := &accounts{Store: mem.New("other")}
	b := newBench(t, func(c *settings) {
		c.Stores, c.Limits.Locations = append(c.Stores, origin.Store{ID: "other", Backend: target, StoreRaw: true}), -1
	})
	m, _ := uploadQcow2(t, b, []byte("disk"))
	importing := m
	importing.Status = image.Importing
	if err := b.Copier.Copy(t.Context(), importing, "other", nil); image.KindOf(err) != image.Conflict || !strings.Contains(err.Error(), "not active") {
		t.Errorf("during an import: %v", err)
	}
	m, err := b.reg.Update(t.Context(), m.ID, func(m *image.Image) error { return m.SetStatus(image.Deactivated) })
	testkit.Must(t, err)
	testkit.Must(t, b.Copier.Copy(t.Context(), m, "other", nil))
	if m = b.record(m.ID); *m.DiskFormat != "qcow2" || m.Properties[image.NotConvertedProperty] != "" || len(target.lists) != 1 {
		t.Errorf("%s with %v and the access rights %q", *m.DiskFormat, m.Properties, target.lists)
	}
	if err := b.Copier.Copy(t.Context(), m, "other", func(int) { t.Error("a second copy is written") }); !errors.Is(err, ErrHasIt) {
		t.Errorf("the second time: %v", err)
	}
}
