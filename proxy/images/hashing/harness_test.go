package hashing

import (
	"context"
	"errors"
	"testing"
	"time"

	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// geometry is small, so that a few hundred bytes are several chunks.
var geometry = chunk.Geometry{ChunkSize: 64, ChunksPerExtent: 2}

// bench is a Service with a registry on SQLite, and with a store and a cache in memory.
type bench struct {
	*Service
	t      *testing.T
	reg    registry.Registry
	store  *mem.Store
	source *origin.Parts
	cache  *origintest.Cache
}

// settings are the configurations of a Service, of its origin.Parts and of the stores.
type settings struct {
	Config
	Registry     registry.Registry
	Stores       []origin.Store
	DefaultStore string
	Near         func(zone string) bool
	HasNodes     func(context.Context, *origin.Store) (bool, error)
	NodeID       string
}

func newBench(t *testing.T, change func(*settings)) *bench {
	t.Helper()
	b := &bench{t: t, reg: sqltest.New(t, time.Minute), store: mem.New("m"), cache: &origintest.Cache{}}
	c := settings{
		Cache: b.cache, Limit: NewLimit(1), Geometry: geometry, HashAlgo: "sha512", LeaseTime: 15 * time.Millisecond,
		Registry: b.reg, Stores: []origin.Store{{ID: "main", Type: "mem", Backend: b.store}}, DefaultStore: "main", NodeID: "n1",
	}
	if change != nil {
		change(&c)
	}
	var err error
	if c.Config.Stores, err = origin.NewStores(c.Stores, c.DefaultStore, false); err != nil {
		t.Fatal(err)
	}
	b.source = origin.New(origin.Config{
		Registry: c.Registry, Images: c.Registry, Stores: c.Config.Stores, Near: c.Near, Clustered: c.Clustered, NodeID: c.NodeID,
		Secret: []byte("secret"), Share: "verified", Geometry: geometry, HasNodes: c.HasNodes,
	})
	b.cache.Source = b.source.Reader
	c.Config.Registry, c.Resolver, c.Reader = c.Registry, b.source.Resolver, b.source.Reader
	b.Service = New(c.Config)
	t.Cleanup(func() {
		if err := errors.Join(b.Close(context.Background()), b.source.Close(context.Background())); err != nil {
			t.Error(err)
		}
	})
	return b
}

// foreign creates an active image in the same way as Glance.
func (b *bench) foreign(data []byte, change func(*image.Image)) image.Image {
	b.t.Helper()
	return origintest.AddGlanceImage(b.t, b.reg, b.store, data, change)
}

// importing adds a location and an entry in the queue to an image. With a claim, the image waits until
// its hash is verified.
func (b *bench) importing(data []byte, claim string) image.Image {
	b.t.Helper()
	m := origintest.Queue(b.t, b.reg, nil)
	b.store.Replace(m.ID, data)
	h, err := b.Request(b.t.Context(), m.ID)
	testkit.Must(b.t, err)
	m, err = b.reg.Update(b.t.Context(), m.ID, func(m *image.Image) error {
		m.Size = new(int64(len(data)))
		m.Locations = []image.Location{{URL: secret.Text("mem://m/" + m.ID), Metadata: map[string]string{"store": "main"}, Status: "active"}}
		if claim == "" {
			return m.SetStatus(image.Active)
		}
		m.HashAlgo, m.HashValue = new("sha512"), &claim
		return m.SetStatus(image.Importing)
	})
	testkit.Must(b.t, err)
	b.Release(b.t.Context(), h)
	return m
}

func (b *bench) read(m image.Image) ([]byte, error) {
	c, err := b.source.Resolver.FindCopies(b.t.Context(), m)
	if err != nil {
		return nil, err
	}
	return origintest.ReadObject(b.t.Context(), b.source.Reader, c.Object, 0, -1)
}

func md5Of(b []byte) string {
	h := NewHash("md5")
	h.Write(b)
	return HexSum(h)
}

func (b *bench) pass() (seen, done, kept int) {
	b.t.Helper()
	r, err := b.HashQueued(b.t.Context())
	testkit.Must(b.t, err)
	return r.Seen, r.Done, r.Kept
}

func (b *bench) record(id string) image.Image {
	b.t.Helper()
	m, err := b.reg.Get(b.t.Context(), id)
	testkit.Must(b.t, err)
	return m
}

func sha512Of(b []byte) string {
	h := NewHash("sha512")
	h.Write(b)
	return HexSum(h)
}
