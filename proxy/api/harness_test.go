package api

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/access/identity"
	"glimpse/proxy/access/policy"
	"glimpse/proxy/access/quota"
	"glimpse/proxy/api/jsonpatch"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/importing"
	"glimpse/proxy/images/importing/fetch"
	"glimpse/proxy/images/importing/plugins"
	"glimpse/proxy/images/operations"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/services/caching"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/periodic"
	"glimpse/registry/sqlstore/sqltest"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/valyala/fasthttp.updateServerDate.func1"),
		goleak.IgnoreAnyFunction("github.com/valyala/fasthttp.(*workerPool).Start.func2"))
}

// node is a server with in-memory stores and a real listener.
type node struct {
	t        *testing.T
	addr     string
	server   *Server
	registry *sqltest.Store
	store    *mem.Store
	origin   *blockableSource
	ops      *operations.Set
	stores   *origin.Stores
	quotas   *quota.Service
	hasher   *hashing.Service
	cache    *cachestore.Store
	caches   *nodeCaches
}

// tokenAuth accepts tokens of the form user:project:role,role.
type tokenAuth struct{}

func (tokenAuth) Challenge() string { return `Keystone uri="http://k/v3"` }
func (tokenAuth) Close() error      { return nil }
func (tokenAuth) Authenticate(_ context.Context, r identity.Request) (identity.Identity, error) {
	p := strings.Split(r.Token, ":")
	switch {
	case r.Token == "away":
		return identity.Identity{}, image.Errorf(image.Unavailable, "Keystone does not answer.")
	case len(p) != 3:
		return identity.Identity{}, image.Errorf(image.Unauthenticated, "The token is invalid.")
	}
	id := identity.Identity{UserID: p[0], ProjectID: p[1], Roles: strings.Split(p[2], ",")}
	if id.UserID == "system" {
		id.SystemScope = "all"
	}
	return id, nil
}

// blockableSource can block the reads from the origin.
type blockableSource struct {
	chunk.Source
	gate         atomic.Pointer[chan struct{}] // atomic, because work in the background can read at any time
	blockedReads atomic.Int64
	requested    atomic.Int64 // bytes
}

// block lets further reads wait until the test calls release.
func (g *blockableSource) block() (release func()) {
	gate := make(chan struct{})
	g.gate.Store(&gate)
	return func() { close(gate) }
}

func (g *blockableSource) OpenRange(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
	g.requested.Add(n)
	if gate := g.gate.Load(); gate != nil {
		g.blockedReads.Add(1)
		select {
		case <-*gate:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return g.Source.OpenRange(ctx, o, off, n)
}

type clientCache struct {
	*cachestore.Store
	client *cachestore.Level
}

func (f clientCache) Open(ctx context.Context, o chunk.Object, off, n int64) (chunk.Body, error) {
	return f.client.Open(ctx, o, off, n)
}

var smallGeometry = chunk.Geometry{ChunkSize: 64 << 10, ChunksPerExtent: 2}

func newNode(t *testing.T, change func(*Config)) *node { return newNodeWithStores(t, nil, change) }

func policyWith(t *testing.T, overrides map[string]string) func() *policy.Engine {
	t.Helper()
	e, err := policy.New(policy.Defaults(), overrides)
	testkit.Must(t, err)
	return func() *policy.Engine { return e }
}

// newNodeWithStores returns a node with additional stores.
func newNodeWithStores(t *testing.T, more []origin.Store, change func(*Config)) *node {
	t.Helper()
	return buildNode(t, more, quota.Config{}, change)
}

// newNodeWithQuotas returns a node with quotas. The Registry of c is set here.
func newNodeWithQuotas(t *testing.T, c quota.Config) *node {
	t.Helper()
	return buildNode(t, nil, c, nil)
}

func buildNode(t *testing.T, more []origin.Store, quotas quota.Config, change func(*Config)) *node {
	t.Helper()
	n := &node{t: t, registry: sqltest.New(t, time.Minute), store: mem.New("m"), origin: &blockableSource{}}
	n.caches = &nodeCaches{ImageCaches: n.registry}
	f := &clientCache{}
	stores, err := origin.NewStores(append([]origin.Store{{ID: "main", Type: "mem", Description: "first", Schemes: []string{"mem"}, UserSchemes: []string{"mem"}, Backend: n.store, MemoryOnly: true}}, more...), "main", false)
	testkit.Must(t, err)
	source := origin.New(origin.Config{Registry: n.registry, Images: registry.WithHeldImages(n.registry, n.registry), Stores: stores, Secret: []byte("s"), Share: "verified", Geometry: smallGeometry})
	limit := hashing.NewLimit(2)
	n.hasher = hashing.New(hashing.Config{
		Registry: n.registry, Resolver: source.Resolver, Reader: source.Reader,
		Stores: stores, Cache: f, Limit: limit, Geometry: smallGeometry, HashAlgo: "sha512",
	})
	quotas.Registry = n.registry
	n.stores, n.quotas = stores, quota.New(quotas)
	svc, err := operations.New(operations.Config{
		Quotas: n.quotas, Registry: n.registry, Resolver: source.Resolver, Reader: source.Reader,
		Stores: stores, Cache: f, Hashing: n.hasher, HashLimit: limit, Geometry: smallGeometry,
		Limits: image.DefaultLimits(), HashAlgo: "sha512", RequireFormatMatch: true,
	})
	testkit.Must(t, err)
	n.ops = svc
	cache, err := cachestore.Open(t.Context(), cachestore.Config{Geometry: smallGeometry, Memory: 64 * smallGeometry.ChunkSize, ReadAhead: 4, FetchStreams: 2, Manifests: source.Resolver, OnFetched: n.hasher.ChunkFetched})
	testkit.Must(t, err)
	n.origin.Source, n.cache = source.Reader, cache
	n.newCaching(caching.Config{Registry: n.registry, Images: n.registry, Cache: cache})
	f.Store, f.client = cache, cache.NewLevel("client", cache.NewLevel("zone", cache.NewLevel("home", n.origin)))
	c := Config{
		Images: n.registry, Tags: n.registry, Members: n.registry, Import: n.newImporter(), Tasks: n.registry,
		Auth: tokenAuth{}, Policy: policyWith(t, nil), LimitParamDefault: 25, APILimitMax: 1000,
		Limits: image.DefaultLimits(), HashAlgo: "sha512",
		MaxConnections: 1000, HeaderTimeout: testkit.WaitLimit, StallTimeout: testkit.WaitLimit, MinRate: 1024,
		Downloader: svc.Downloader, Uploader: svc.Uploader,
		Locations: svc.Locations, Deleter: svc.Deleter, Stores: stores, Quotas: n.quotas,
		Metadefs: n.registry, Caches: n.caches, Disks: n.registry,
	}
	if change != nil {
		change(&c)
	}
	n.server, err = New(c)
	testkit.Must(t, err)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	n.addr = ln.Addr().String()
	served := make(chan error, 1)
	go func() { served <- n.server.Serve(ln) }()
	t.Cleanup(func() {
		http.DefaultClient.CloseIdleConnections()
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
		defer cancel()
		if err := n.server.Drain(ctx); err != nil {
			t.Errorf("drain: %v", err)
		}
		testkit.Must(t, <-served)
		testkit.Must(t, n.hasher.Close(ctx))
		testkit.Must(t, source.Close(ctx))
		testkit.Must(t, cache.Close(ctx))
	})
	return n
}

// newImporter returns a running import service that downloads only from this machine.
func (n *node) newImporter() *importing.Service {
	n.t.Helper()
	web := fetch.New(fetch.Rules{AllowedHosts: []string{"127.0.0.1"}}, fetch.Limits{})
	pipeline, err := plugins.New(plugins.Config{})
	testkit.Must(n.t, err)
	s := importing.New(importing.Config{
		Registry: n.registry, Uploader: n.ops.Uploader, Copier: n.ops.Copier,
		Locations: n.ops.Locations, Deleter: n.ops.Deleter, Stores: n.stores, Quotas: n.quotas,
		Methods: []importing.Method{importing.GlanceDirect, importing.WebDownload, importing.CopyImage},
		Fetcher: web, Plugins: pipeline, Limits: image.DefaultLimits(), Poll: 10 * time.Millisecond,
	})
	ctx, stop := context.WithCancel(context.Background())
	stopped := make(chan struct{})
	run := s.Register(ctx, ctx, periodic.New(periodic.Config{}))
	go func() { defer close(stopped); run() }()
	n.t.Cleanup(func() { stop(); <-stopped; web.Close() })
	return s
}

const (
	adminToken  = "root:ops:admin,member,reader"
	memberToken = "ann:p:member,reader"
	readerToken = "ben:p:reader" // as in Glance, it can't download data
	otherToken  = "cat:q:member,reader"
)

// response is a complete HTTP response.
type response struct {
	code   int
	header http.Header
	body   []byte
}

func (r response) decodeJSON(t *testing.T) map[string]any {
	t.Helper()
	var v map[string]any
	if err := json.Unmarshal(r.body, &v); err != nil {
		t.Fatalf("%v in %s", err, r.body)
	}
	return v
}

// request sends a request. headers are pairs of name and value.
func (n *node) request(token, method, path, body string, headers ...string) response {
	n.t.Helper()
	var in io.Reader
	if body != "" {
		in = strings.NewReader(body)
	}
	r, err := http.NewRequestWithContext(n.t.Context(), method, "http://"+n.addr+path, in)
	testkit.Must(n.t, err)
	r.Header.Set("Accept", "application/json")
	if token != "" {
		r.Header.Set("X-Auth-Token", token)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	c := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	resp, err := c.Do(r)
	testkit.Must(n.t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	testkit.Must(n.t, err)
	return response{resp.StatusCode, resp.Header, b}
}

func (n *node) postImage(token, body string) response {
	n.t.Helper()
	return n.request(token, "POST", "/v2/images", body, "Content-Type", "application/json")
}

// newImage creates an image without data and returns its id.
func (n *node) newImage(token, extra string) string {
	n.t.Helper()
	body := `{"name": "x", "disk_format": "raw", "container_format": "bare"` + extra + `}`
	r := n.postImage(token, body)
	if r.code != 201 {
		n.t.Fatalf("create %s: %d %s", body, r.code, r.body)
	}
	return r.decodeJSON(n.t)["id"].(string)
}

// newActiveImage creates an image with data.
func (n *node) newActiveImage(token, extra string, data []byte) string {
	n.t.Helper()
	id := n.newImage(token, extra)
	if r := n.upload(token, id, data); r.code != 204 {
		n.t.Fatalf("upload: %d %s", r.code, r.body)
	}
	return id
}

func (n *node) upload(token, id string, data []byte, headers ...string) response {
	n.t.Helper()
	return n.request(token, "PUT", "/v2/images/"+id+"/file", string(data), append([]string{"Content-Type", "application/octet-stream"}, headers...)...)
}

func (n *node) patch(token, id, body string) response {
	n.t.Helper()
	return n.request(token, "PATCH", "/v2/images/"+id, body, "Content-Type", jsonpatch.MediaTypeV21)
}

func (n *node) get(token, path string, headers ...string) response {
	n.t.Helper()
	return n.request(token, "GET", path, "", headers...)
}

// setLocation activates an image with an object that exists in the store, like a Glance
// beside this node.
func (n *node) setLocation(id, url string, size int64) error {
	_, err := n.registry.Update(n.t.Context(), id, func(m *image.Image) error {
		m.Status, m.Size = image.Active, &size
		m.Locations = []image.Location{{URL: secret.Text(url), Metadata: map[string]string{"store": "main"}, Status: "active"}}
		return nil
	})
	return err
}

// beginDownload returns a download that does not end before the test reads its body, if the image has 16 MiB.
func (n *node) beginDownload(token, id string, headers ...string) *http.Response {
	n.t.Helper()
	c, r := n.sendRaw("")
	testkit.Must(n.t, c.(*net.TCPConn).SetReadBuffer(64<<10)) // otherwise the kernel may buffer the whole image
	_, err := io.WriteString(c, formatRequest("GET", "/v2/images/"+id+"/file", token, headers...))
	testkit.Must(n.t, err)
	resp, err := http.ReadResponse(r, nil)
	testkit.Must(n.t, err)
	n.t.Cleanup(func() { resp.Body.Close() })
	return resp
}
