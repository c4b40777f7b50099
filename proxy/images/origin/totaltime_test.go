package origin

import (
	"context"
	"io"
	"os"
	"regexp"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/driver"
	"glimpse/backends/open"
	"glimpse/bench/testkit"
	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry/base/pause"
)

// lastMoment is an answer shortly before the timeout. Three such requests fit into the minute of Retries.Within.
const lastMoment = storeTimeout - 2*time.Second

// deadServer says how a server fails. The server never sends data.
type deadServer func(ctx context.Context, request int64) error

func failingWith(err error) deadServer { return func(context.Context, int64) error { return err } }

func onlyHeaders(context.Context, int64) error { return nil }

// lateHeaders uses up the retries of each request, and then the timeout for the body.
func lateHeaders(ctx context.Context, request int64) error {
	err := pause.For(ctx, lastMoment)
	if err == nil && request%3 != 0 {
		return backends.ErrUnavailable
	}
	return err
}

// deadServerViews has a server as the reading node and the other nodes see it.
type deadServerViews struct{ own, others deadServer }

func forAll(s deadServer) deadServerViews { return deadServerViews{s, s} }

// documentedFaults has the cases for each row of the table in backends/doc.go.
var documentedFaults = map[string][]deadServerViews{
	"refuses at once":         {forAll(failingWith(backends.ErrUnavailable)), forAll(refusal)},
	"asks for fewer requests": {forAll(failingWith(backends.ErrSlowDown))},
	"is silent":               {forAll(silence), {failingWith(backends.ErrUnavailable), silence}},
	"sends only headers":      {forAll(onlyHeaders)},
	"uses up each limit":      {forAll(lateHeaders), {failingWith(backends.ErrUnavailable), lateHeaders}},
}

// deadDriver is the driver of one node for a deadServer.
type deadDriver struct {
	driver.Driver
	store *deadStore
}

func (d deadDriver) Open(context.Context, string, driver.CommonConfig) (backends.Store, error) {
	return d.store, nil
}

type deadStore struct {
	backends.Store
	server   deadServer
	fallback *backends.Fallback
	requests atomic.Int64 // without probes
}

func (s *deadStore) Fallback() *backends.Fallback { return s.fallback }

func (s *deadStore) Open(ctx context.Context, _ backends.Locator, _ string, _, n int64) (io.ReadCloser, error) {
	request := int64(1)
	if !backends.IsProbe(ctx) && n > 1 {
		request = s.requests.Add(1)
	}
	if err := s.server(ctx, request); err != nil {
		return nil, err
	}
	return io.NopCloser(silentBody{ctx}), nil
}

type silentBody struct{ ctx context.Context }

func (b silentBody) Read([]byte) (int, error) { return 0, silence(b.ctx, 0) }

// timeToError reads an image through the cache, this package and the decorators of package open, until all give up.
// No Judge cuts the read short.
func timeToError(t *testing.T, o deadServerViews, locations int, isHashed bool) time.Duration {
	g := newGroup(t, nil)
	m := g.other
	if isHashed {
		m = g.image
	}
	if locations > 1 {
		m = origintest.AddLocation(t, g.reg, m, "second", g.second, g.data)
	}
	for _, s := range g.sources {
		server := o.others
		if s == g.Parts {
			server = o.own
		}
		for _, l := range m.Locations {
			st := s.Resolver.stores.Of(l)
			dead := &deadStore{Store: st.Backend, server: server}
			dead.fallback = backends.NewFallback(storeTimeout, func() {})
			extra, cancel := context.WithCancel(t.Context()) // a request of another transfer, which gives way
			defer cancel()
			context.AfterFunc(extra, dead.fallback.AddExtra(cancel))
			c := open.Config{Driver: deadDriver{store: dead}}
			c.Type, c.Timeout, c.Retries = "s3", storeTimeout, 3
			var err error
			st.Backend, err = open.Open(t.Context(), st.ID, c)
			testkit.Must(t, err)
		}
	}
	const chunkSize = 4 << 10
	cache, err := cachestore.Open(t.Context(), cachestore.Config{
		Geometry: chunk.Geometry{ChunkSize: chunkSize, ChunksPerExtent: 2}, Memory: 16 * chunkSize,
	})
	testkit.Must(t, err)
	defer cache.Close(context.Background())
	level, began := cache.NewLevel("home", g.Reader), time.Now()
	copies, err := g.Resolver.FindCopies(t.Context(), m)
	testkit.Must(t, err)
	for err == nil {
		_, err = level.Open(t.Context(), copies.Object, 0, copies.Object.Size)
		if err == nil {
			t.Fatal("a dead server has sent data")
		}
		err = copies.Next(t.Context(), err)
	}
	return time.Since(began)
}

func TestFailedReadEndsWithinDocumentedTime(t *testing.T) {
	doc, err := os.ReadFile("../../../backends/doc.go")
	testkit.Must(t, err)
	for name, cases := range documentedFaults {
		row := regexp.MustCompile(`//\t` + name + ` +(\w+) +(\w+)\n`).FindSubmatch(doc)
		if row == nil {
			t.Fatalf("backends/doc.go has no row %q", name)
		}
		for _, locations := range []int{1, 2} {
			limit, err := time.ParseDuration(string(row[locations]))
			testkit.Must(t, err)
			var longest time.Duration
			for _, o := range cases {
				for _, isHashed := range []bool{false, true}[:locations] { // a manifest only leads to other locations
					synctest.Test(t, func(t *testing.T) {
						longest = max(longest, timeToError(t, o, locations, isHashed))
					})
				}
			}
			t.Log(name, locations, longest)
			if longest > limit || longest < limit/3 {
				t.Errorf("the store %s, %d locations: %s, but backends/doc.go says %s", name, locations, longest, limit)
			}
		}
	}
}
