package upstream

import (
	"bytes"
	"context"
	"crypto/sha512"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/access/identity"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var geometry = chunk.Geometry{ChunkSize: 64 << 10, ChunksPerExtent: 4}

const imageID = "11111111-1111-4111-8111-111111111111"

// glance answers like a Glance with one image, whose store refuses ranges. The tokens that begin with
// "good" may download it.
type glance struct {
	*httptest.Server
	data, hash string
	updated    string
	status     atomic.Pointer[string]
	away       atomic.Bool
	hanging    atomic.Bool  // no request gets a response
	broken     atomic.Bool  // all requests get 500, as without a database
	ranges     atomic.Bool  // the store supports ranges
	damage     atomic.Bool  // one byte in the middle is wrong
	badRanges  atomic.Bool  // the same, only in responses to ranges
	noRest     atomic.Bool  // ranges get 409, as from a Glimpse that has found a wrong hash
	cutAt      atomic.Int64 // the connection breaks once after this number of bytes
	sent       atomic.Int64
	small      atomic.Int64 // requests that return no image data
	gate       atomic.Pointer[chan struct{}]
	hold       atomic.Pointer[chan struct{}] // requests for image data wait for it
	held       atomic.Int64
}

func newGlance(t *testing.T, size int) *glance {
	t.Helper()
	b := make([]byte, size)
	r := rand.NewChaCha8([32]byte{1})
	_, _ = r.Read(b)
	clear(b[min(size, 70<<10):min(size, 200<<10)])
	sum := sha512.Sum512(b)
	g := &glance{data: string(b), hash: hex.EncodeToString(sum[:]), updated: "2026-01-02T03:04:05Z"}
	active := "active"
	g.status.Store(&active)
	g.Server = httptest.NewServer(g)
	t.Cleanup(g.Close)
	return g
}

func (g *glance) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	permitted := strings.HasPrefix(r.Header.Get("X-Auth-Token"), "good")
	switch {
	case g.hanging.Load():
		_, _ = io.Copy(io.Discard, r.Body) // else the server does not notice the end of the connection
		<-r.Context().Done()
	case g.away.Load():
		w.WriteHeader(http.StatusBadGateway)
	case r.Header.Get("X-Auth-Token") == "":
		w.WriteHeader(http.StatusUnauthorized)
	case g.broken.Load():
		w.WriteHeader(http.StatusInternalServerError)
	case !permitted:
		w.WriteHeader(http.StatusNotFound)
	case r.Method != http.MethodGet:
		_, _ = io.Copy(io.Discard, r.Body)
		w.WriteHeader(http.StatusNoContent)
	case r.URL.Path == "/v2/images/"+imageID:
		// Users can add properties with almost the same names.
		_ = json.NewEncoder(w).Encode(map[string]any{"Size": "20 GB", "id": imageID, "status": *g.status.Load(), "size": len(g.data), "os_hash_algo": "sha512", "os_hash_value": g.hash, "checksum": nil, "updated_at": g.updated})
	case r.URL.Path != filePath(imageID) || *g.status.Load() != "active":
		w.WriteHeader(http.StatusForbidden)
	default:
		g.serveFile(w, r)
		return
	}
	g.small.Add(1)
}

func (g *glance) serveFile(w http.ResponseWriter, r *http.Request) {
	if hold := g.hold.Load(); hold != nil {
		g.held.Add(1)
		<-*hold
	}
	off, end := 0, len(g.data)
	text, byRange := strings.CutPrefix(r.Header.Get("Range"), "bytes=")
	if byRange {
		first, last, _ := strings.Cut(text, "-")
		off, _ = strconv.Atoi(first)
		if last != "" {
			end, _ = strconv.Atoi(last)
			end++
		}
	}
	if byRange && off < len(g.data) && g.noRest.Load() {
		w.WriteHeader(http.StatusConflict)
		return
	}
	if off >= len(g.data) || byRange && !g.ranges.Load() {
		g.small.Add(1)
		w.WriteHeader(map[bool]int{true: http.StatusRequestedRangeNotSatisfiable, false: http.StatusBadRequest}[off >= len(g.data)])
		return
	}
	b := []byte(g.data[off:end])
	if g.damage.Load() || byRange && g.badRanges.Load() {
		b[len(b)/2] ^= 1
	}
	w.Header().Set("Content-Length", strconv.Itoa(len(b)))
	if byRange {
		w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", off, end-1, len(g.data)))
		w.WriteHeader(http.StatusPartialContent)
	}
	for len(b) > 0 {
		piece := b[:min(len(b), 16<<10)]
		sent := g.sent.Add(int64(len(piece))) // before a client has the last byte, because tests compare it then
		_, err := w.Write(piece)
		b = b[len(piece):]
		if at := g.cutAt.Load(); sent >= at && at > 0 {
			g.cutAt.Store(0)
			panic(http.ErrAbortHandler)
		}
		if err != nil {
			return
		}
		if gate := g.gate.Load(); gate != nil && !byRange && len(b) < len(g.data)/2 {
			select {
			case <-*gate:
			case <-r.Context().Done():
				return
			}
		}
	}
}

// node is a Service with a cache.
type node struct {
	*Service
	cfg   *settings
	t     *testing.T
	id    string
	cache *cachestore.Store
}

type clientCache struct {
	*cachestore.Store
	*cachestore.Level
}

func (c clientCache) Open(ctx context.Context, o chunk.Object, off, n int64) (chunk.Body, error) {
	return c.Level.Open(ctx, o, off, n)
}

func newTestNode(t *testing.T, g *glance, id string, peers Peers) *node {
	t.Helper()
	s, err := New(Config{
		URL: g.URL, Transport: &http.Transport{DisableCompression: true}, NodeID: id, MaxStaleness: time.Minute, OutageGrace: time.Minute,
		Geometry: geometry, Folder: t.TempDir(), Peers: peers,
	})
	testkit.Must(t, err)
	store, err := cachestore.Open(t.Context(), cachestore.Config{Geometry: geometry, Memory: 200 * geometry.ChunkSize, ReadAhead: 4, FetchStreams: 2})
	testkit.Must(t, err)
	s.Cached.Bind(clientCache{
		store, store.NewLevel("client", store.NewLevel("zone", store.NewLevel("home", s.Readers))),
	})
	n := &node{Service: s, cfg: s.Client.cfg, t: t, id: id, cache: store}
	t.Cleanup(func() {
		if err := store.Close(context.Background()); err != nil {
			t.Error(err)
		}
		s.Close()
	})
	return n
}

// file returns the image for the owner of a token.
func (n *node) file(token string) (File, bool, error) {
	return n.Downloads.File(n.t.Context(), Download{ImageID: imageID, Caller: identity.Identity{UserID: strings.TrimRight(token, "0123456789")}, Header: http.Header{"X-Auth-Token": {token}}})
}

// read downloads a range; n is -1 for all bytes from off.
func (n *node) read(token string, off, length int64) (string, error) {
	f, ok, err := n.file(token)
	if err != nil || !ok {
		return "", errors.Join(err, map[bool]error{false: errRefused}[ok])
	}
	if length < 0 {
		length = *f.Image.Size - off
	}
	b, err := f.OpenOrRefuse(n.t.Context(), off, length)
	if err != nil {
		return "", err
	}
	defer b.Close()
	var out bytes.Buffer
	_, err = b.WriteTo(&out)
	return out.String(), err
}

// testPeers connects the nodes of one process.
type testPeers struct {
	self  string
	nodes *sync.Map // of *node
}

func (p testPeers) Coordinators(string) []string { return []string{"n1", "n2"} }

func (p testPeers) Others() (ids []string) {
	p.nodes.Range(func(id, _ any) bool {
		if id != p.self {
			ids = append(ids, id.(string))
		}
		return true
	})
	return ids
}

func (p testPeers) get(id string) (*node, error) {
	if n, ok := p.nodes.Load(id); ok {
		return n.(*node), nil
	}
	return nil, chunk.ErrUnavailable
}

func (p testPeers) Ask(ctx context.Context, id string, question []byte) ([]byte, error) {
	n, err := p.get(id)
	if err != nil {
		return nil, err
	}
	return n.Answer(ctx, question)
}

func (p testPeers) OpenCopy(ctx context.Context, id string, o chunk.Object, off, length int64) (chunk.Stream, error) {
	n, err := p.get(id)
	if err != nil {
		return nil, err
	}
	st, err := n.Copies.OpenCopy(ctx, o, off, length)
	if err != nil {
		return nil, err
	}
	return peerStream{st, p, id}, nil
}

// peerStream breaks when its node is gone.
type peerStream struct {
	chunk.Stream
	p  testPeers
	id string
}

func (s peerStream) Next() (chunk.Piece, error) {
	if _, err := s.p.get(s.id); err != nil {
		return chunk.Piece{}, err
	}
	return s.Stream.Next()
}

func (p testPeers) Forget(_ context.Context, image string) {
	for _, id := range p.Others() {
		if n, err := p.get(id); err == nil {
			n.Cached.Forget(image)
		}
	}
}

func newTestCluster(t *testing.T, g *glance, ids ...string) (all []*node, nodes *sync.Map) {
	t.Helper()
	nodes = new(sync.Map)
	for _, id := range ids {
		n := newTestNode(t, g, id, testPeers{id, nodes})
		nodes.Store(id, n)
		all = append(all, n)
	}
	return all, nodes
}
