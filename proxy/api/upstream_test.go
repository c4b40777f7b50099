package api

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/sending/clientconn"
	"glimpse/proxy/upstream"
)

// newForwardingNode returns a node in front of another Image service. tempDir is its folder for files.
func newForwardingNode(t *testing.T, tempDir string, other http.HandlerFunc, change ...func(*Config)) *node {
	t.Helper()
	srv := httptest.NewServer(other)
	t.Cleanup(srv.Close)
	up, err := upstream.New(upstream.Config{URL: srv.URL, Transport: &http.Transport{DisableCompression: true}, NodeID: "n1", MaxStaleness: time.Minute, Geometry: smallGeometry, Folder: tempDir})
	testkit.Must(t, err)
	t.Cleanup(up.Close)
	n := newNode(t, func(c *Config) {
		c.Upstream = up
		for _, fn := range change {
			fn(c)
		}
	})
	up.Cached.Bind(clientCache{n.cache, n.cache.NewLevel("client", up.Readers)})
	return n
}

// send sends a request with a token, and returns the response and its body.
func send(t *testing.T, n *node, method, path string, body io.Reader, headers ...string) (*http.Response, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.addr+path, body)
	testkit.Must(t, err)
	r.Header.Set("X-Auth-Token", "u:p:member")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	tr := &http.Transport{DisableCompression: true}
	defer tr.CloseIdleConnections()
	resp, err := tr.RoundTrip(r)
	testkit.Must(t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	testkit.Must(t, err)
	return resp, string(b)
}

func TestRequestsAreForwardedUnchanged(t *testing.T) {
	long := strings.Repeat("0123456789", 100<<10)
	n := newForwardingNode(t, t.TempDir(), func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		w.Header().Set("X-Target", r.Method+" "+r.RequestURI)
		w.Header().Set("X-Content-Type", r.Header.Get("Content-Type"))
		w.Header().Set("X-Via", r.Header.Get("Via"))
		w.Header().Set("X-Got-Hop", r.Header.Get("X-Hop")+r.Header.Get("Te")+r.Header.Get("Connection")+r.Header.Get("Transfer_Encoding"))
		w.Header().Add("X-Several", "a")
		w.Header().Add("X-Several", "b")
		switch r.URL.Path {
		case "/v2/long":
			_, _ = io.WriteString(w, long) // without a length
		case "/v2/refused":
			w.WriteHeader(http.StatusTeapot)
		}
		_, _ = w.Write(b)
	})
	for name, c := range map[string]struct {
		method, path, body string
		status             int
	}{
		"escapes":            {"GET", "/v2/images/a%2Fb//c?x=%20&y", "", 200},
		"a minor version":    {"GET", "/v2.7/images", "", 200},
		"a long response":    {"GET", "/v2/long", "", 200},
		"no body":            {"POST", "/v2/images/x/actions/deactivate", "", 200},
		"a small body":       {"PATCH", "/v2/images/x", "[]", 200},
		"a large body":       {"PUT", "/v2/later", long, 200},
		"an error with body": {"PUT", "/v2/refused", "text", 418},
		"HEAD":               {"HEAD", "/v2/images/x/file", "", 200},
	} {
		resp, body := send(t, n, c.method, c.path, strings.NewReader(c.body), "Content-Type", "a/b")
		want := c.body
		if c.path == "/v2/long" {
			want = long
		}
		if resp.StatusCode != c.status || body != want || resp.Header.Get("X-Target") != c.method+" "+c.path || resp.Header.Get("X-Content-Type") != "a/b" || len(resp.Header.Values("X-Several")) != 2 {
			t.Errorf("%s: %s, %d bytes, %v", name, resp.Status, len(body), resp.Header)
		}
	}
	resp, _ := send(t, n, "GET", "/v2/images", nil, "Connection", "X-Hop", "X-Hop", "a", "Te", "trailers", "Transfer_Encoding", "chunked")
	if got := resp.Header.Get("X-Got-Hop"); got != "" {
		t.Errorf("headers of the connection were forwarded: %s", got)
	}
	if resp, _ := send(t, n, "GET", "/v2/images", nil, "Via", resp.Header.Get("X-Via")); resp.StatusCode != 508 {
		t.Errorf("a loop: %s", resp.Status)
	}
	if resp, body := send(t, n, "GET", "/healthcheck", nil); resp.StatusCode != 200 || body != "OK" {
		t.Errorf("health: %s %s", resp.Status, body)
	}
}

// slowReader is a body that never ends.
type slowReader struct{ sent int }

func (s *slowReader) Read(p []byte) (int, error) {
	s.sent += len(p)
	time.Sleep(time.Millisecond)
	clear(p)
	return len(p), nil
}

func TestRefusedUploadGetsResponseOfUpstream(t *testing.T) {
	n := newForwardingNode(t, t.TempDir(), func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.CopyN(io.Discard, r.Body, 1<<20)
		w.WriteHeader(http.StatusConflict)
		_, _ = io.WriteString(w, "no")
	})
	if resp, body := send(t, n, "PUT", "/v2/images/x/file", &slowReader{}); resp.StatusCode != 409 || body != "no" {
		t.Errorf("%s %s", resp.Status, body)
	}
}

// A Glance under uWSGI closes the connection without reading the body of a refused upload.
func TestRefusedUploadGetsResponseOfUWSGI(t *testing.T) {
	n := newForwardingNode(t, t.TempDir(), func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		_, _ = io.WriteString(conn, "HTTP/1.1 409 Conflict\r\nConnection: close\r\n\r\nno")
		conn.Close()
	})
	for range 10 {
		if resp, body := send(t, n, "PUT", "/v2/images/x/file", bytes.NewReader(make([]byte, 8<<20))); resp.StatusCode != 409 || body != "no" {
			t.Errorf("%s %s", resp.Status, body)
		}
	}
}

// uWSGI resets the connection if a Glance has not read the body of the request. A response without a length then has no proper end.
func TestResponseCanEndWithReset(t *testing.T) {
	for name, c := range map[string]struct {
		status            int
		contentType, body string
		passes            bool
	}{
		"a redirect":               {302, "text/plain", "", true},
		"a part of an error":       {409, "application/json", `{"message": "n`, true},
		"a document":               {200, "application/json", `{"versions": []}`, true},
		"all choices":              {300, "application/json", `{"versions": []}`, true},
		"a part of a document":     {200, "application/json", `{"versions": [`, false},
		"a part of the choices":    {300, "application/json", `{"versions": [`, false},
		"nothing of a document":    {200, "application/json", "", false},
		"data that resembles JSON": {200, "application/octet-stream", "{}", false},
	} {
		t.Run(name, func(t *testing.T) {
			n := newForwardingNode(t, t.TempDir(), func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body) // so that the node always meets the reset while it reads
				conn, _, err := http.NewResponseController(w).Hijack()
				if err != nil {
					t.Error(err)
					return
				}
				_, _ = fmt.Fprintf(conn, "HTTP/1.1 %d Text\r\nContent-Type: %s\r\nLocation: /v2/\r\n\r\n%s", c.status, c.contentType, c.body)
				_ = conn.(*net.TCPConn).SetLinger(0)
				conn.Close()
			})
			resp, body := send(t, n, "GET", "/v2", strings.NewReader("a body"))
			passed := resp.StatusCode == c.status && body == c.body && resp.Header.Get("Location") == "/v2/"
			refused := resp.StatusCode == 503 && resp.Header.Get("Location") == ""
			if c.passes && !passed || !c.passes && !refused {
				t.Errorf("%s %v %s", resp.Status, resp.Header, body)
			}
		})
	}
}

func TestStalledResponseEnds(t *testing.T) {
	stall := func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, "part")
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}
	// The timeout also limits the read of the request and the write of the answer.
	n := newForwardingNode(t, t.TempDir(), stall, func(c *Config) { c.StallTimeout = time.Second })
	if resp, body := send(t, n, "POST", "/v2/images", strings.NewReader("{}")); resp.StatusCode != 503 {
		t.Errorf("a change: %s %s", resp.Status, body)
	}
	ended := make(chan bool)
	n = newForwardingNode(t, t.TempDir(), func(w http.ResponseWriter, r *http.Request) {
		stall(w, r)
		ended <- true
	})
	c, r := n.sendRaw(formatRequest("GET", "/v2/images", memberToken))
	if _, err := r.ReadString('p'); err != nil {
		t.Fatal(err)
	}
	testkit.Must(t, c.(*net.TCPConn).SetLinger(0))
	c.Close()
	<-ended
}

// lateEnd ends an hour after its last byte.
type lateEnd struct{ io.Reader }

func (r lateEnd) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err != nil {
		time.Sleep(time.Hour)
	}
	return n, err
}

// The last HTTP chunk follows then.
func TestResponseWithoutLengthCanEndLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, client := net.Pipe()
		defer client.Close()
		go func() { _, _ = io.Copy(io.Discard, client) }()
		d := &responseStream{
			body: upstreamBody{io.NopCloser(lateEnd{strings.NewReader("x")}), true}, size: -1,
			out: clientconn.NewBodies(clientconn.PauseLimits{
				PauseAfter: time.Minute, MinRate: 1024, MaxPause: 15 * time.Minute, MaxPaused: 1,
			}).NewWriter(server, "p", nil, nil),
		}
		_, err := d.WriteTo(nil)
		testkit.Must(t, err)
		_, err = io.WriteString(server, "0\r\n\r\n")
		testkit.Must(t, err)
	})
}

// They don't know the chunked encoding.
func TestClientsOfHTTP10GetLength(t *testing.T) {
	n := newForwardingNode(t, t.TempDir(), func(w http.ResponseWriter, _ *http.Request) {
		_ = http.NewResponseController(w).Flush() // so that the response has no length
		_, _ = io.WriteString(w, "text")
	})
	_, r := n.sendRaw(strings.Replace(formatRequest("GET", "/v2/images", memberToken), "HTTP/1.1", "HTTP/1.0", 1))
	if got, err := io.ReadAll(r); err != nil || !strings.HasSuffix(string(got), "\r\n\r\ntext") {
		t.Errorf("%q, %v", got, err)
	}
}

// A Glance under uWSGI sends no Content-Length.
func TestVersionsWithoutLengthLeadToNode(t *testing.T) {
	n := newForwardingNode(t, t.TempDir(), func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = fmt.Fprintf(w, `{"href": "http://%s/v2/"}`, r.Host)
		_ = http.NewResponseController(w).Flush()
	})
	if _, body := send(t, n, "GET", "/", nil); body != `{"href": "http://`+n.addr+`/v2/"}` {
		t.Errorf("%s", body)
	}
}

// Most clients ask for the versions before each download.
func TestVersionsSurviveOutageOfUpstream(t *testing.T) {
	var away atomic.Bool
	n := newForwardingNode(t, t.TempDir(), func(w http.ResponseWriter, r *http.Request) {
		switch {
		case away.Load():
			w.WriteHeader(http.StatusBadGateway)
		case r.URL.Path == "/":
			w.WriteHeader(http.StatusMultipleChoices)
			fallthrough
		default:
			_, _ = fmt.Fprintf(w, `{"href": "http://%s/v2/"}`, cmp.Or(r.Header.Get("X-Forwarded-Host"), r.Host))
		}
	})
	for _, outage := range []bool{false, true} {
		away.Store(outage)
		for path, code := range map[string]int{"/": 300, "/versions": 200} {
			// A client can't change the links that others get.
			for host, want := range map[string]string{"other": "other", "": n.addr} {
				if resp, body := send(t, n, "GET", path, nil, "X-Auth-Token", fmt.Sprint("invalid", outage), "X-Forwarded-Host", host); resp.StatusCode != code || body != `{"href": "http://`+want+`/v2/"}` {
					t.Errorf("%s for host %q, outage %v: %s %s", path, host, outage, resp.Status, body)
				}
			}
		}
	}
}

func TestClientGetsFileWithoutCache(t *testing.T) {
	const id = "11111111-1111-4111-8111-111111111111"
	data := bytes.Repeat([]byte("glimpse"), 50_000)
	n := newForwardingNode(t, filepath.Join(t.TempDir(), "missing"), func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/file") {
			_, _ = io.WriteString(w, `{"id": "`+id+`", "status": "active", "size": 350000}`)
			return
		}
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(data))
	})
	resp, body := send(t, n, "GET", "/v2/images/"+id+"/file", nil)
	if resp.StatusCode != 200 || body != string(data) || resp.Header.Get("Etag") != "" {
		t.Errorf("%s, %d bytes, %v", resp.Status, len(body), resp.Header)
	}
	// glimpse pull then reads the whole file.
	if resp, body := send(t, n, "GET", "/glimpse/v1/images/"+id+"/manifest", nil); resp.StatusCode != 404 {
		t.Errorf("the manifest: %s %s", resp.Status, body)
	}
}

func TestWrongFileWithoutCacheIsCut(t *testing.T) {
	const id = "11111111-1111-4111-8111-111111111111"
	data := bytes.Repeat([]byte("glimpse"), 50_000)
	damaged := bytes.Clone(data)
	damaged[1000] ^= 1
	var served atomic.Pointer[[]byte]
	n := newForwardingNode(t, filepath.Join(t.TempDir(), "missing"), func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/file") {
			fmt.Fprintf(w, `{"id": %q, "status": "active", "size": 350000, "os_hash_algo": "sha256", "os_hash_value": "%x"}`, id, sha256.Sum256(data))
			return
		}
		if r.Header.Get("Accept-Encoding") != "" {
			t.Error("the upstream service may compress the file, and the node can't check it")
		}
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(*served.Load()))
	})
	served.Store(&data)
	if resp, body := send(t, n, "GET", "/v2/images/"+id+"/file", nil, "Accept-Encoding", "gzip"); resp.StatusCode != 200 || body != string(data) {
		t.Errorf("%s, %d bytes", resp.Status, len(body))
	}
	for name, wrong := range map[string][]byte{"a damaged file": damaged, "a file that is too long": append(data[:len(data):len(data)], 'x')} {
		served.Store(&wrong)
		r, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+n.addr+"/v2/images/"+id+"/file", nil)
		testkit.Must(t, err)
		r.Header.Set("X-Auth-Token", "u:p:member")
		resp, err := http.DefaultClient.Do(r)
		testkit.Must(t, err)
		if got, err := io.Copy(io.Discard, resp.Body); err == nil {
			t.Errorf("%s was served: %s, %d bytes", name, resp.Status, got)
		}
		resp.Body.Close()
	}
}

func TestEndOfFileWithoutCacheIsChecked(t *testing.T) {
	const id = "11111111-1111-4111-8111-111111111111"
	data := bytes.Repeat([]byte("glimpse"), 50_000)
	damaged := bytes.Clone(data)
	damaged[1000] ^= 1
	nodeWith := func(served []byte) *node {
		return newForwardingNode(t, filepath.Join(t.TempDir(), "missing"), func(w http.ResponseWriter, r *http.Request) {
			if !strings.HasSuffix(r.URL.Path, "/file") {
				fmt.Fprintf(w, `{"id": %q, "status": "active", "size": 350000, `, id)
				fmt.Fprintf(w, `"os_hash_algo": "sha256", "os_hash_value": "%x"}`, sha256.Sum256(data))
				return
			}
			r.Header.Del("If-Range") // as in Glance
			http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(served))
		})
	}
	n, path := nodeWith(data), "/v2/images/"+id+"/file"
	for part, c := range map[string]struct{ first, last int }{
		"bytes=100000-": {100_000, 349_999}, "bytes=-1": {349_999, 349_999},
		"bytes=0-99": {0, 99}, "bytes=0-": {0, 349_999},
	} {
		resp, body := send(t, n, "GET", path, nil, "Range", part)
		if resp.StatusCode != 206 || body != string(data[c.first:c.last+1]) ||
			resp.Header.Get("Content-Range") != fmt.Sprintf("bytes %d-%d/350000", c.first, c.last) {
			t.Errorf("%s: %s, %d bytes, %v", part, resp.Status, len(body), resp.Header)
		}
	}
	for _, h := range []http.Header{
		{"Range": {"bytes=100000-"}}, {"Range": {"bytes=-1"}}, {"Range": {"bytes=100000-"}, "If-Range": {`"other"`}},
	} {
		r, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+nodeWith(damaged).addr+path, nil)
		testkit.Must(t, err)
		r.Header = h
		h.Set("X-Auth-Token", "u:p:member")
		resp, err := http.DefaultClient.Do(r)
		testkit.Must(t, err)
		got, err := io.Copy(io.Discard, resp.Body)
		if resp.Body.Close(); err == nil && resp.StatusCode < 500 {
			t.Errorf("%v: the end of a damaged file was served: %s, %d bytes", h, resp.Status, got)
		}
	}
}

func TestLogNamesCallerOfForwardedRequest(t *testing.T) {
	log := &logRecorder{}
	n := newForwardingNode(t, t.TempDir(), func(http.ResponseWriter, *http.Request) {}, func(c *Config) { c.Log = slog.New(slog.NewJSONHandler(log, nil)) })
	send(t, n, "PUT", "/v2/images/x/file", strings.NewReader("data"), requestIDHeader, "upload")
	var lines []map[string]any
	for len(lines) == 0 {
		lines = log.linesOf(t, "upload")
	}
	if lines[0]["project"] != "p" || lines[0]["user"] != "u" {
		t.Errorf("%v", lines[0])
	}
}
