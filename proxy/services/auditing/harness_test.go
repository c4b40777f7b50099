package auditing

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/operations"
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

// peers is the cache of all nodes. It has only the chunks that a test adds.
type peers struct{ origintest.Cache }

func (c *peers) Open(ctx context.Context, o chunk.Object, off, n int64) (chunk.Body, error) {
	var b bytes.Buffer
	found, _ := c.Peek(ctx, o, geometry.ChunkIndex(off), func(data []byte) error { b.Write(data); return nil })
	if !found || int64(b.Len()) != n {
		return nil, errors.New("no node has the chunk")
	}
	return body{&b}, nil
}

type body struct{ *bytes.Buffer }

func (body) Close() error { return nil }

// bench is an Auditor with a registry on SQLite and two stores in memory.
type bench struct {
	*Auditor
	t            *testing.T
	reg          database
	main, second *mem.Store
	source       *origin.Parts
	operations   *operations.Set
	cache        *peers
	log          bytes.Buffer
}

// database has the parts that the services of a bench use.
type database interface {
	registry.Registry
	registry.LocationAudits
}

// settings are the parts of a bench that a test can replace.
type settings struct {
	Config
	Registry  database
	Stores    []origin.Store
	Clustered bool
	Near      func(zone string) bool
	HasNodes  func(context.Context, *origin.Store) (bool, error)
}

func newBench(t *testing.T, change func(*settings)) *bench {
	t.Helper()
	b := &bench{t: t, main: mem.New("m"), second: mem.New("second"), cache: &peers{}}
	c := settings{
		Cache: b.cache, Geometry: geometry, NodeID: "n1", Period: time.Microsecond, HashLimit: hashing.NewLimit(1), Log: slog.New(slog.NewTextHandler(&b.log, nil)),
		Stores: []origin.Store{{ID: "main", Type: "mem", Schemes: []string{"mem"}, Backend: b.main}, {ID: "second", Type: "mem", Schemes: []string{"mem"}, Backend: b.second}},
	}
	c.Registry = sqltest.New(t, time.Minute)
	if change != nil {
		change(&c)
	}
	b.reg = c.Registry
	var err error
	c.Config.Stores, err = origin.NewStores(c.Stores, "main", false)
	testkit.Must(t, err)
	b.source = origin.New(origin.Config{Registry: b.reg, Images: b.reg, Stores: c.Config.Stores, Clustered: c.Clustered, NodeID: c.NodeID, Secret: []byte("secret"), Share: "verified", Geometry: geometry, OnMissing: func(imageID string, locationID int64) {
		b.ReportMissing(imageID, locationID)
	}, Near: c.Near, HasNodes: c.HasNodes})
	b.cache.Source = b.source.Reader
	c.Hashing = hashing.New(hashing.Config{
		Registry: b.reg, Resolver: b.source.Resolver, Reader: b.source.Reader,
		Stores: c.Config.Stores, Cache: &b.cache.Cache, Limit: c.HashLimit, Geometry: geometry, HashAlgo: "sha512",
	})
	b.operations, err = operations.New(operations.Config{
		Registry: b.reg, Resolver: b.source.Resolver, Reader: b.source.Reader,
		Stores: c.Config.Stores, Hashing: c.Hashing, HashLimit: c.HashLimit, Geometry: geometry,
		Limits: image.DefaultLimits(), HashAlgo: "sha512", NodeID: c.NodeID,
	})
	testkit.Must(t, err)
	c.Resolver, c.Reader = b.source.Resolver, b.source.Reader
	c.Config.Registry, c.Audits, c.Copier = b.reg, b.reg, b.operations.Copier
	b.Auditor = New(c.Config)
	t.Cleanup(func() {
		testkit.Must(t, errors.Join(c.Hashing.Close(context.Background()), b.source.Close(context.Background())))
	})
	return b
}

// add creates an image with a checksum. Its first audit stores the manifest.
func (b *bench) add(data []byte) image.Image {
	b.t.Helper()
	h := hashing.NewHash("md5")
	h.Write(data)
	sum := hashing.HexSum(h)
	return origintest.AddGlanceImage(b.t, b.reg, b.main, data, func(m *image.Image) { m.Checksum = &sum })
}

// run audits everything, and checks the report.
func (b *bench) run(correct, damaged int) {
	b.t.Helper()
	time.Sleep(time.Millisecond) // longer than the period
	r, err := b.RunOnce(b.t.Context())
	if want := (registry.Report{Seen: correct + damaged, Done: correct, Kept: damaged}); err != nil || r != want {
		b.t.Fatalf("got %+v, %v; want %+v\n%s", r, err, want, b.log.String())
	}
}

func (b *bench) record(m image.Image) image.Image {
	b.t.Helper()
	m, err := b.reg.Get(b.t.Context(), m.ID)
	testkit.Must(b.t, err)
	return m
}

// read reads a location without a cache.
func (b *bench) read(m image.Image, location int) ([]byte, error) {
	var w bytes.Buffer
	m = b.record(m)
	r, err := b.source.Resolver.ResolveLocation(b.t.Context(), m, m.Locations[location])
	if err == nil {
		_, err = b.source.Reader.ReadAll(b.t.Context(), r, &w)
	}
	return w.Bytes(), err
}

func (b *bench) checkLocations(m image.Image, data []byte, n int) {
	b.t.Helper()
	if got := len(b.record(m).Locations); got != n {
		b.t.Fatalf("%d locations, want %d", got, n)
	}
	for i := range n {
		if got, err := b.read(m, i); err != nil || !bytes.Equal(got, data) {
			b.t.Errorf("location %d has wrong data, error %v", i, err)
		}
	}
}

// cacheChunks adds chunks of an image to the cache.
func (b *bench) cacheChunks(m image.Image, indexes ...int) {
	b.t.Helper()
	r, err := b.source.Resolver.ResolveForAudit(b.t.Context(), m, m.Locations[0])
	testkit.Must(b.t, err)
	for _, i := range indexes {
		b.cache.AddChunk(r.Object.Key, i, data[i*64:min(len(data), (i+1)*64)])
	}
}

// reap runs the reaper now and some days later, and checks how many objects are left in the store main.
func (b *bench) reap(objects int) {
	b.t.Helper()
	b.reapAll()
	if n := b.main.Len(); n != objects {
		b.t.Errorf("%d objects are left, want %d", n, objects)
	}
}

func (b *bench) reapAll() {
	b.t.Helper()
	r := registry.Reaper{Uploads: b.reg, Deleter: b.operations.Deleter, Log: slog.New(slog.DiscardHandler)}
	for range 2 {
		if _, err := r.RunOnce(b.t.Context()); err != nil {
			b.t.Error(err)
		}
		if s, ok := b.reg.(*sqltest.Store); ok {
			s.PassDays()
		}
	}
	testkit.Must(b.t, b.main.Pending(b.t.Context(), func(backends.Locator, time.Time) error { return errors.New("an unfinished object is left") }))
}

// flip returns data with wrong bytes at some offsets.
func flip(data []byte, at ...int) []byte {
	data = bytes.Clone(data)
	for _, i := range at {
		data[i] ^= 4
	}
	return data
}

func (b *bench) errors() int { return strings.Count(b.log.String(), "level=ERROR") }

var data = backendtest.MakeData(300)
