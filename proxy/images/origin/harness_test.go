package origin

import (
	"context"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"io"
	"testing"
	"time"

	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/cachestore/blake3"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// geometry is small, so that a few hundred bytes are several chunks.
var geometry = chunk.Geometry{ChunkSize: 64, ChunksPerExtent: 2}

// bench has the Parts with a registry on SQLite and a store in memory.
type bench struct {
	*Parts
	t     *testing.T
	reg   *sqltest.Store
	store *mem.Store
}

// settings are the configurations of the Parts and of the stores.
type settings struct {
	Config
	Stores []Store
}

func newBench(t *testing.T, change func(*settings)) *bench {
	t.Helper()
	b := &bench{t: t, reg: sqltest.New(t, time.Minute), store: mem.New("m")}
	c := settings{
		Registry: b.reg, Images: b.reg, Secret: []byte("secret"), Share: "verified", Geometry: geometry, NodeID: "n1",
		Stores: []Store{{ID: "main", Type: "mem", Backend: b.store}},
	}
	if change != nil {
		change(&c)
	}
	var err error
	if c.Config.Stores, err = NewStores(c.Stores, c.Stores[0].ID, false); err != nil {
		t.Fatal(err)
	}
	b.Parts = New(c.Config)
	t.Cleanup(func() {
		if err := b.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return b
}

func (b *bench) foreign(data []byte, change func(*image.Image)) image.Image {
	b.t.Helper()
	return origintest.AddGlanceImage(b.t, b.reg, b.store, data, change)
}

// hash saves the hash and the manifest of the first location, as an upload does.
func (b *bench) hash(m image.Image, data []byte) {
	b.t.Helper()
	if _, err := b.Resolver.ResolveLocation(b.t.Context(), m, m.Locations[0]); err != nil { // pins the location
		b.t.Fatal(err)
	}
	count := geometry.ChunkCount(int64(len(data)))
	manifest := chunk.NewSegment(count)
	for i := range count {
		c := data[geometry.ChunkOffset(i):][:geometry.ChunkLen(i, int64(len(data)))]
		if chunk.IsZero(c) {
			manifest.SetZero(i)
		} else {
			manifest.SetDigest(i, blake3.Sum256(c))
		}
	}
	c := registry.VerifiedContent{LocationID: m.Locations[0].ID, Algo: "sha512", Hash: sha(data), Size: int64(len(data))}
	c.Key = string(chunk.ContentKey(c.Algo, c.Hash, c.Size, ""))
	testkit.Must(b.t, b.reg.SaveContent(b.t.Context(), c, [][]byte{manifest.AppendChecksum()}))
	b.Resolver.ContentSaved(c)
}

// read reads an image as a download does, but without a cache.
func (b *bench) read(m image.Image) ([]byte, error) {
	c, err := b.Resolver.FindCopies(b.t.Context(), m)
	for err == nil {
		data, readErr := b.stream(c.Object, 0, -1)
		if readErr == nil {
			return data, nil
		}
		err = c.Next(b.t.Context(), readErr)
	}
	return nil, err
}

func (b *bench) stream(o chunk.Object, off, n int64) (data []byte, err error) {
	s, err := b.Reader.OpenRange(b.t.Context(), o, off, n)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	for {
		p, err := s.Next()
		if errors.Is(err, io.EOF) {
			return data, nil
		}
		if err != nil {
			return data, err
		}
		data = append(data, p.Data...)
	}
}

func (b *bench) record(id string) image.Image {
	b.t.Helper()
	m, err := b.reg.Get(b.t.Context(), id)
	testkit.Must(b.t, err)
	return m
}

// pair has the Parts with two stores. It prefers the heavy one.
type pair struct {
	*bench
	heavy, light *origintest.FlakyStore
}

func newPair(t *testing.T, change func(*settings)) *pair {
	p := &pair{heavy: &origintest.FlakyStore{Store: mem.New("heavy")}, light: &origintest.FlakyStore{Store: mem.New("light")}}
	p.bench = newBench(t, func(c *settings) {
		c.Stores = []Store{
			{ID: "light", Type: "mem", Schemes: []string{"mem"}, Backend: p.light},
			{ID: "heavy", Type: "mem", Schemes: []string{"mem"}, Weight: 10, Backend: p.heavy},
		}
		if change != nil {
			change(c)
		}
	})
	return p
}

// twice creates an image that is in both stores. Without a manifest, Glimpse has not hashed it.
func (p *pair) twice(data []byte, manifest bool) image.Image {
	p.t.Helper()
	m := origintest.AddGlanceImage(p.t, p.reg, p.heavy.Store, data, func(m *image.Image) {
		m.Locations = []image.Location{origintest.Location("heavy", m.ID)}
	})
	if manifest {
		p.hash(m, data)
	}
	return origintest.AddLocation(p.t, p.reg, m, "light", p.light.Store, data)
}

func sha(b []byte) string {
	s := sha512.Sum512(b)
	return hex.EncodeToString(s[:])
}
