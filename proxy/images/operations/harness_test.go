package operations

import (
	"bytes"
	"context"
	"errors"
	"io"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// geometry is small, so that a few hundred bytes are several chunks.
var geometry = chunk.Geometry{ChunkSize: 64, ChunksPerExtent: 2}

// bench is a Set with a registry on SQLite, and with a store and a cache in memory.
type bench struct {
	*Set
	cfg    Config
	stores *origin.Stores
	t      *testing.T
	reg    *faulty
	store  *mem.Store
	cache  *fakeCache
	origin *origin.Parts
}

// settings are the configurations of the Set, of the origin and of the stores.
type settings struct {
	Config
	Registry     registry.Registry // for all parts
	Images       origin.Images     // nil: Registry
	Stores       []origin.Store
	DefaultStore string
	SingleStore  bool
	Near         func(zone string) bool
	Clustered    bool
	Share        string
}

func newBench(t *testing.T, change func(*settings)) *bench {
	t.Helper()
	b := &bench{t: t, reg: &faulty{Registry: sqltest.New(t, time.Minute)}, store: mem.New("m"), cache: newFakeCache()}
	c := settings{
		Registry: b.reg,
		Cache:    b.cache, Geometry: geometry, Limits: image.DefaultLimits(), HashAlgo: "sha512",
		RequireFormatMatch: true, NodeID: "n1", LeaseRenew: 5 * time.Millisecond,
		Stores: []origin.Store{{ID: "main", Type: "mem", Backend: b.store}}, DefaultStore: "main", Share: "verified",
	}
	if change != nil {
		change(&c)
	}
	c.Config.Registry = c.Registry
	if c.Images == nil {
		c.Images = c.Registry
	}
	var err error
	if c.Config.Stores, err = origin.NewStores(c.Stores, c.DefaultStore, c.SingleStore); err != nil {
		t.Fatal(err)
	}
	b.origin = origin.New(origin.Config{
		Registry: c.Registry, Images: c.Images, Stores: c.Config.Stores, Near: c.Near, Clustered: c.Clustered, NodeID: c.NodeID,
		Secret: []byte("secret"), Share: c.Share, Geometry: geometry, Log: c.Log,
	})
	c.Resolver, c.Reader, b.cache.Source = b.origin.Resolver, b.origin.Reader, b.origin.Reader
	c.HashLimit = hashing.NewLimit(1)
	c.Hashing = hashing.New(hashing.Config{
		Registry: c.Registry, Resolver: c.Resolver, Reader: c.Reader,
		Stores: c.Config.Stores, Cache: b.cache, Limit: c.HashLimit, Geometry: geometry,
		HashAlgo: c.HashAlgo, Clustered: c.Clustered, LeaseTime: 3 * c.LeaseRenew, Log: c.Log,
	})
	b.cfg, b.stores = c.Config, c.Config.Stores
	if b.Set, err = New(c.Config); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(c.Hashing.Close(context.Background()), b.origin.Close(context.Background())); err != nil {
			t.Error(err)
		}
	})
	return b
}

// queued creates an image without data.
func (b *bench) queued(change func(*image.Image)) image.Image {
	b.t.Helper()
	return origintest.Queue(b.t, b.reg, change)
}

func (b *bench) upload(m image.Image, body io.Reader, announced int64) (image.Image, error) {
	return b.Uploader.Upload(b.t.Context(), Upload{Image: m, Body: body, Announced: announced})
}

// clean checks that a failed upload left no data, and that the image is queued.
func (b *bench) clean(id string) {
	b.t.Helper()
	if n := b.store.Len(); n != 0 {
		b.t.Errorf("%d objects left in the store", n)
	}
	if err := b.store.Pending(b.t.Context(), func(backends.Locator, time.Time) error { return errors.New("an unfinished object is left") }); err != nil {
		b.t.Error(err)
	}
	if n := b.cache.lent(); n != 0 {
		b.t.Errorf("%d buffers were not released", n)
	}
	m, err := b.reg.Get(b.t.Context(), id)
	if err == nil && m.Status != image.Queued {
		b.t.Errorf("the image is %s", m.Status)
	}
}

// foreign creates an active image in the same way as Glance.
func (b *bench) foreign(data []byte, change func(*image.Image)) image.Image {
	b.t.Helper()
	return origintest.AddGlanceImage(b.t, b.reg, b.store, data, change)
}

func (b *bench) read(m image.Image) ([]byte, error) {
	d, err := b.Downloader.Data(b.t.Context(), m)
	if err != nil {
		return nil, err
	}
	body, err := d.Open(b.t.Context(), 0, d.Size)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	var out bytes.Buffer
	_, err = body.WriteTo(&out)
	return out.Bytes(), err
}

func object(m image.Image) string { return path.Base(m.Locations[0].URL.Reveal()) }

// faulty is a registry with failing calls.
type faulty struct {
	registry.Registry
	before, after error // of CompleteUpload and CompleteCopy: instead of the call, or after it has succeeded
	outages       int   // number of calls of CompleteUpload that fail before before and after apply
	renewErr      error
	fired         atomic.Int32
	begun         chan string // receives the token of each upload; may be nil
	activated     func()      // called between an activation and its answer; may be nil
}

func (f *faulty) BeginUpload(ctx context.Context, imageID, store, node string) (registry.Upload, error) {
	up, err := f.Registry.BeginUpload(ctx, imageID, store, node)
	if err == nil && f.begun != nil {
		f.begun <- up.Token
	}
	return up, err
}

func (f *faulty) CompleteUpload(ctx context.Context, token string, a registry.Activation) (image.Image, error) {
	if f.outages > 0 {
		f.outages--
		return image.Image{}, image.Wrap(image.Unavailable, &registry.DatabaseOutage{Err: errors.New("connection refused")}, "away")
	}
	if f.before != nil {
		f.fired.Add(1)
		return image.Image{}, f.before
	}
	m, err := f.Registry.CompleteUpload(ctx, token, a)
	if err == nil && f.activated != nil {
		f.activated()
	}
	if err == nil && f.after != nil {
		f.fired.Add(1)
		return image.Image{}, f.after
	}
	return m, err
}

func (f *faulty) CompleteCopy(ctx context.Context, token, holder string, fn func(*image.Image) error) (image.Image, error) {
	if f.before != nil {
		f.fired.Add(1)
		return image.Image{}, f.before
	}
	m, err := f.Registry.CompleteCopy(ctx, token, holder, fn)
	if err == nil && f.after != nil {
		f.fired.Add(1)
		return image.Image{}, f.after
	}
	return m, err
}

func (f *faulty) RenewUpload(ctx context.Context, token string) error {
	if f.renewErr != nil {
		f.fired.Add(1)
		return f.renewErr
	}
	return f.Registry.RenewUpload(ctx, token)
}

// slowBody returns data and then waits until it is interrupted.
type slowBody struct {
	data io.Reader
	stop chan struct{}
}

func (s *slowBody) Read(p []byte) (int, error) {
	n, err := s.data.Read(p)
	if errors.Is(err, io.EOF) {
		<-s.stop
		return n, errors.New("connection reset")
	}
	return n, err
}

func hasSecret(err error, secret string) bool {
	return err != nil && strings.Contains(err.Error(), secret)
}

func locator(key string) backends.Locator { return backends.NewLocator("mem://m/" + key) }

func md5Of(b []byte) string {
	h := hashing.NewHash("md5")
	h.Write(b)
	return hashing.HexSum(h)
}
