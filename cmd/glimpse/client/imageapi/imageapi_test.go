package imageapi

import (
	"bytes"
	"encoding/binary"
	"encoding/pem"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/base/pause"
)

func TestMain(m *testing.M) { testenv.Main(m) }

// newTokenRecorder starts a server that counts the requests with a token.
func newTokenRecorder(t *testing.T, h http.HandlerFunc) (*httptest.Server, *atomic.Int64) {
	t.Helper()
	var shown atomic.Int64
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Auth-Token") != "" {
			shown.Add(1)
		}
		h(w, r)
	}))
	t.Cleanup(s.Close)
	return s, &shown
}

func openSession(t *testing.T, endpoint string) *Session {
	t.Helper()
	s, err := Open(t.Context(), Login{Endpoint: endpoint, Token: "secret"})
	testkit.Must(t, err)
	t.Cleanup(s.Close)
	return s
}

func TestTokenIsNotSentAfterRedirect(t *testing.T) {
	other, shown := newTokenRecorder(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"images": []}`) })
	front, own := newTokenRecorder(t, func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, other.URL+r.URL.Path, http.StatusTemporaryRedirect)
	})
	_, err := openSession(t, front.URL).FindImage(t.Context(), "x")
	if CodeOf(err) != Usage || !strings.Contains(err.Error(), "redirect") || shown.Load() > 0 || own.Load() == 0 {
		t.Errorf("%v; the other server received %d tokens", err, shown.Load())
	}
}

// ListNodes omits nodes that identify themselves with another id than the listed one. It
// sends no token while it measures round trips.
func TestListNodesSkipsNodesWithWrongID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		health := func(id string, wait time.Duration) http.HandlerFunc {
			return func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get("X-Auth-Token") != "" {
					t.Error("a health check contained a token")
				}
				_ = pause.For(r.Context(), wait)
				w.Header().Set("X-Glimpse-Node", id)
			}
		}
		s := openVirtualSession(t, map[string]http.HandlerFunc{
			"good:1": health("good", time.Millisecond), "stranger:1": health("else", time.Millisecond), "slow:1": health("slow", 300*time.Millisecond),
			"late:1": health("late", 2*measureTimeout),
			"front:1": func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/healthcheck" {
					time.Sleep(5 * time.Millisecond)
					return
				}
				w.Header().Set("Content-Type", "application/json; charset=UTF-8")
				fmt.Fprint(w, `{"self": {"id": "front", "zone": "z"}, "nodes": [{"id": "late", "zone": "z", "api": "late:1"},
					{"id": "slow", "zone": "z", "api": "slow:1"}, {"id": "good", "zone": "z", "api": "good:1"}, {"id": "stranger", "zone": "z", "api": "stranger:1"},
					{"id": "dead", "zone": "z", "api": "dead:1"}, {"id": "front", "zone": "z", "api": "other:1"}, {"id": "none", "zone": "z", "api": ""}, {"zone": "z", "api": "stranger:1"}]}`)
			},
		})
		s.Endpoint, s.token = "http://front:1", "secret"
		nodes, err := s.ListNodes(t.Context(), "")
		testkit.Must(t, err)
		var bases []string
		for _, n := range nodes {
			bases = append(bases, n.URL)
			if !n.SameZone || n.RTT <= 0 {
				t.Errorf("%+v", n)
			}
		}
		if want := "http://good:1 http://front:1 http://slow:1"; strings.Join(bases, " ") != want {
			t.Errorf("%v, want %v", bases, want)
		}
		if late := s.FindLateNodes(t.Context(), time.Minute); len(late) != 1 || late[0].URL != "http://late:1" {
			t.Errorf("the late nodes are %+v", late)
		}
		if nodes, err = s.ListNodes(t.Context(), "elsewhere"); err != nil || nodes[0].SameZone {
			t.Errorf("for another zone: %+v, %v", nodes, err)
		}
	})
}

// glimpse push uses the name of the file, which can be in Latin-1.
func TestImageCanHaveNameOfAnyFile(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusCreated)
		_, _ = io.Copy(w, r.Body)
	}))
	defer srv.Close()
	m, err := openSession(t, srv.URL).CreateImage(t.Context(), map[string]any{"id": "x", "name": "caf\xe9"})
	if err != nil || m.ID != "x" {
		t.Errorf("%+v, %v", m, err)
	}
}

func TestCertificateOptions(t *testing.T) {
	srv := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"id": "x", "size": 7, "Size": "a property of a user"}`)
	}))
	t.Cleanup(srv.Close)
	file := filepath.Join(t.TempDir(), "ca.pem")
	testkit.Must(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: srv.Certificate().Raw}), 0o600))
	for _, c := range []struct {
		name, value string
		code        Code
	}{{"OS_CACERT", file, 0}, {"OS_INSECURE", "true", 0}, {"OS_INSECURE", "", Unreachable}, {"OS_CACERT", "/none", Usage}} {
		t.Run(c.name+c.value, func(t *testing.T) {
			t.Setenv(c.name, c.value)
			s, err := Open(t.Context(), Login{Endpoint: srv.URL})
			if err == nil {
				defer s.Close()
				_, err = s.ShowImage(t.Context(), "x")
			}
			if CodeOf(err) != c.code {
				t.Errorf("%v", err)
			}
		})
	}
}

func TestNodeURLUsesSchemeOfEndpoint(t *testing.T) {
	for _, c := range [][3]string{
		{"http://10.0.0.1:9292", "10.0.0.2:9292", "http://10.0.0.2:9292"},
		{"https://images.example.org/image", "10.0.0.2:9393", "https://10.0.0.2:9393"},
		{"http://10.0.0.1:9292", "127.0.0.1:9292", ""},
		{"http://10.0.0.1:9292", "0.0.0.0:9292", ""},
		{"http://127.0.0.1:9292", "127.0.0.1:9393", "http://127.0.0.1:9393"},
		{"http://10.0.0.1:9292", "[2001:db8::7]:9292", "http://[2001:db8::7]:9292"},
		{"http://10.0.0.1:9292", ":9292", ""},
		{"http://10.0.0.1:9292", "nonsense", ""},
	} {
		s := &Session{Endpoint: c[0]}
		if got := strings.Join(s.nodeURLs(nodeInfo{API: c[1]}), " "); got != c[2] {
			t.Errorf("%s of %s: %q, want %q", c[1], c[0], got, c[2])
		}
	}
}

func TestNormalizeEndpoint(t *testing.T) {
	for text, want := range map[string]string{
		"http://a:9292": "http://a:9292", "http://a:9292/": "http://a:9292", "https://a/image/v2/": "https://a/image", "http://a/v2": "http://a",
		"a:9292": "", "ftp://a": "", "http://u:p@a": "", "http://a?x": "", "": "",
	} {
		if got, err := normalizeEndpoint(text); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
}

// encodeManifest returns the binary form of a manifest.
func encodeManifest(size int64, chunk uint32, digests ...Digest) []byte {
	b := append([]byte("GLIMPSE\x01"), binary.BigEndian.AppendUint64(nil, uint64(size))...)
	b = binary.BigEndian.AppendUint32(b, chunk)
	b = binary.BigEndian.AppendUint32(b, uint32(len(digests)))
	for _, d := range digests {
		b = append(b, d[:]...)
	}
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
}

func TestDamagedManifestIsRejected(t *testing.T) {
	good := encodeManifest(10_000, 8192, Digest{1}, Digest{})
	m, err := readManifest(bytes.NewReader(good), 10_000)
	testkit.Must(t, err)
	if off, n := m.ChunkRange(1); m.IsZero(0) || !m.IsZero(1) || off != 8192 || n != 10_000-8192 {
		t.Errorf("%+v", m)
	}
	for cut := range good {
		if _, err := readManifest(bytes.NewReader(good[:cut]), 10_000); err == nil {
			t.Errorf("a manifest of %d bytes was accepted", cut)
		}
		bad := bytes.Clone(good)
		bad[cut] ^= 4
		if _, err := readManifest(bytes.NewReader(bad), 10_000); err == nil {
			t.Errorf("a wrong bit in byte %d was accepted", cut)
		}
	}
	for name, b := range map[string][]byte{
		"wrong size":                     encodeManifest(10_001, 8192, Digest{1}, Digest{}),
		"too few chunks":                 encodeManifest(10_000, 8192, Digest{1}),
		"chunk size is not a power of 2": encodeManifest(10_000, 8193, Digest{1}, Digest{}),
		"tiny chunks":                    encodeManifest(10_000, 1, make([]Digest, 10_000)...),
		"no chunk size":                  encodeManifest(10_000, 0),
	} {
		if _, err := readManifest(bytes.NewReader(b), 10_000); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

// A server can't make the client read an unlimited number of digests.
func TestManifestSizeIsBounded(t *testing.T) {
	const size = (maxChunks + 1) * minChunkSize
	b := encodeManifest(size, minChunkSize)
	binary.BigEndian.PutUint32(b[20:], maxChunks+1)
	rest := bytes.NewReader(make([]byte, 1<<20))
	if _, err := readManifest(io.MultiReader(bytes.NewReader(b[:manifestHeaderSize]), rest), size); err == nil || rest.Len() < 1<<20 {
		t.Errorf("%v, and %d bytes were not read", err, rest.Len())
	}
}

func FuzzManifest(f *testing.F) {
	f.Add(encodeManifest(10_000, 8192, Digest{1}, Digest{}), int64(10_000))
	f.Fuzz(func(t *testing.T, b []byte, size int64) {
		m, err := readManifest(bytes.NewReader(b), size)
		if err == nil && (m.Size != size || int64(len(m.Digests))*m.ChunkSize < size || len(b) < 28+32*len(m.Digests)) {
			t.Errorf("%+v", m)
		}
	})
}

func TestErrorTextHasNoMarkup(t *testing.T) {
	html := "<html>\n <head>\n  <title>404 Not Found</title>\n </head>\n <body>\n  <h1>404 Not Found</h1>\n  No image found with ID x\x1b[31m<br /><br />\n\n\n\n </body>\n</html>"
	if got := plainText([]byte(html)); got != "No image found with ID x [31m" {
		t.Errorf("%q", got)
	}
	if got := plainText(bytes.Repeat([]byte("ä"), 1000)); len(got) > 310 {
		t.Errorf("%d bytes", len(got))
	}
}

// With a named cloud, the client ignores the token and the endpoint in the environment. They
// may belong to another cloud.
func TestNamedCloudIgnoresEnvironment(t *testing.T) {
	var shown atomic.Value
	keystone, _ := newTokenRecorder(t, func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		if r.Method == http.MethodPost {
			shown.Store(string(b) + r.Header.Get("X-Auth-Token"))
		}
		w.WriteHeader(http.StatusUnauthorized)
	})
	dir := t.TempDir()
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "clouds.yaml"), fmt.Appendf(nil, "clouds: {b: {auth: {auth_url: %q, username: u, password: p, project_name: x, user_domain_name: d, project_domain_name: d}}}", keystone.URL+"/v3"), 0o600))
	t.Setenv("OS_CLIENT_CONFIG_FILE", filepath.Join(dir, "clouds.yaml"))
	t.Setenv("OS_TOKEN", "of-cloud-a")
	for _, endpoint := range []string{"", "http://a.example.org"} {
		t.Setenv("OS_IMAGE_ENDPOINT", endpoint)
		shown.Store("")
		s, err := Open(t.Context(), Login{Cloud: "b"})
		if CodeOf(err) != NotAllowed {
			t.Errorf("%+v, %v", s, err)
		}
		if got := shown.Load().(string); got == "" || strings.Contains(got, "of-cloud-a") {
			t.Errorf("endpoint %q: Keystone received %q", endpoint, got)
		}
	}
}

// With two clouds, the region in the environment would apply to both.
func TestNamedCloudIgnoresRegionOfEnvironment(t *testing.T) {
	file := filepath.Join(t.TempDir(), "clouds.yaml")
	testkit.Must(t, os.WriteFile(file, []byte("clouds: {b: {region_name: two, interface: internal, auth: {auth_url: x}}, a: {}}"), 0o600))
	t.Setenv("OS_CLIENT_CONFIG_FILE", file)
	t.Setenv("OS_REGION_NAME", "one")
	t.Setenv("OS_INTERFACE", "admin")
	a, err := (Login{Cloud: "b"}).findAccess()
	if err != nil || a.where.region != "two" || a.where.interfaces[0] != "internal" {
		t.Errorf("%+v, %v", a.where, err)
	}
	if names := CloudNames(); strings.Join(names, " ") != "a b" {
		t.Errorf("%v", names)
	}
	testkit.Must(t, os.WriteFile(file, []byte("clouds: {b: {auth: {auth_url: x, auth_url: y}}}"), 0o600))
	if _, err := (Login{Cloud: "b"}).findAccess(); err == nil || !strings.Contains(err.Error(), "auth_url: the key is already set") {
		t.Error(err)
	}
}

// The client does not wait for the rest of an incomplete error response.
func TestUnfinishedErrorResponseTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := 0
		s := openVirtualSession(t, map[string]http.HandlerFunc{"node:1": func(w http.ResponseWriter, r *http.Request) {
			asked++
			w.Header().Set("Content-Length", "100")
			w.WriteHeader(http.StatusServiceUnavailable)
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		}})
		begun := time.Now()
		_, err := s.OpenRange(t.Context(), "http://node:1", "x", 0, 1, 1, time.Minute)
		if took := time.Since(begun); CodeOf(err) != Unreachable || asked != 1 || took != time.Minute {
			t.Errorf("%v after %s and %d requests", err, took, asked)
		}
	})
}
