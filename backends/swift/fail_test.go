package swift

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

const secretText = "hush-secret"

// startFaultyServer starts a Swift server that accepts all logins and counts them. The
// handler answers the requests for objects.
func startFaultyServer(t *testing.T, handler http.HandlerFunc) (*Store, *atomic.Int32) {
	t.Helper()
	var logins atomic.Int32
	mux := http.NewServeMux()
	mux.HandleFunc("/auth", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Storage-Url", "http://"+r.Host+"/v1/AUTH_x")
		w.Header().Set("X-Auth-Token", fmt.Sprintf("%s-token-%d", secretText, logins.Add(1)))
	})
	mux.HandleFunc("/v1/", handler)
	srv := httptest.NewServer(mux)
	t.Cleanup(srv.Close)
	c := config(Credentials{AuthURL: srv.URL + "/auth", Version: 1, User: "u", Key: secretText})
	c.Retries, c.NoReplace = 2, false
	s := openStore(t, c)
	t.Cleanup(func() { _ = s.Close() })
	return s, &logins
}

func checkNoSecret(t *testing.T, err error) {
	t.Helper()
	if err != nil && (strings.Contains(err.Error(), secretText) || strings.Contains(err.Error(), "127.0.0.1") && strings.Contains(err.Error(), "/v1/")) {
		t.Errorf("the error contains a secret: %v", err)
	}
}

// Every wrong response must cause an error, never wrong data.
func TestFaultyServers(t *testing.T) {
	data := backendtest.MakeData(1000)
	var fired atomic.Int32
	status := func(code int) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if !strings.HasSuffix(r.URL.Path, "/id") { // the container exists
				_, _ = io.WriteString(w, "[]")
				return
			}
			fired.Add(1)
			w.Header().Set("Retry-After", "7")
			http.Error(w, secretText, code)
		}
	}
	partial := func(span string, length int, body []byte) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			fired.Add(1)
			w.Header().Set("Content-Range", span)
			w.Header().Set("Content-Length", fmt.Sprint(length))
			w.WriteHeader(http.StatusPartialContent)
			_, _ = w.Write(body)
		}
	}
	errAny := errors.New("any")
	for name, c := range map[string]struct {
		h    http.HandlerFunc
		want error
		wait time.Duration
	}{
		"404":          {status(404), backends.ErrNotFound, 0},
		"412":          {status(412), backends.ErrChanged, 0},
		"413":          {status(413), backends.ErrFull, 0},
		"416":          {status(416), io.ErrUnexpectedEOF, 0},
		"507":          {status(507), backends.ErrFull, 0},
		"429":          {status(429), backends.ErrUnavailable, 7 * time.Second},
		"498":          {status(498), backends.ErrUnavailable, 7 * time.Second},
		"503":          {status(503), backends.ErrUnavailable, 7 * time.Second},
		"500":          {status(500), backends.ErrUnavailable, 0},
		"408":          {status(408), backends.ErrUnavailable, 0},
		"401":          {status(401), errAny, 0},
		"403":          {status(403), errAny, 0},
		"409":          {status(409), errAny, 0},
		"204":          {status(204), errAny, 0},
		"200 for 206":  {func(w http.ResponseWriter, _ *http.Request) { fired.Add(1); _, _ = w.Write(data[100:200]) }, errAny, 0},
		"another span": {partial("bytes 200-299/1000", 100, data[200:300]), errAny, 0},
		"no span":      {partial("", 100, data[100:200]), errAny, 0},
		"a short span": {partial("bytes 100-149/150", 50, data[100:150]), io.ErrUnexpectedEOF, 0},
		"truncated":    {partial("bytes 100-199/1000", 100, data[100:150]), io.ErrUnexpectedEOF, 0},
		"a redirect": {func(w http.ResponseWriter, r *http.Request) {
			fired.Add(1)
			http.Redirect(w, r, "/auth?"+secretText, http.StatusFound)
		}, errAny, 0},
		"silent": {func(_ http.ResponseWriter, r *http.Request) { fired.Add(1); <-r.Context().Done() }, backends.ErrUnavailable, 0},
		"silent in the middle": {func(w http.ResponseWriter, r *http.Request) {
			partial("bytes 100-199/1000", 100, data[100:150])(w, r)
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		}, backends.ErrUnavailable, 0},
		"not HTTP": {func(w http.ResponseWriter, _ *http.Request) {
			fired.Add(1)
			conn, _, err := w.(http.Hijacker).Hijack()
			if err == nil {
				_, _ = io.WriteString(conn, secretText+"\r\n\r\n")
				conn.Close()
			}
		}, backends.ErrUnavailable, 0},
		"a whole that is shorter than its owner said": {func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set(metaSize, "2000")
			partial("bytes 100-199/1000", 100, data[100:200])(w, r)
		}, backends.ErrUnavailable, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := startFaultyServer(t, c.h)
			if strings.HasPrefix(name, "silent") {
				s.config.Timeout, s.transport.ResponseHeaderTimeout = 100*time.Millisecond, 100*time.Millisecond
			}
			// On a busy machine, a short timeout can end the request before the server receives it.
			for before := fired.Load(); fired.Load() == before; {
				got, err := readAll(t, s, s.locatorFor(objectRef{container: "glance"}, "id"), "", 100, 100)
				if err == nil || !errors.Is(c.want, errAny) && !errors.Is(err, c.want) || backends.RetryDelay(err) != c.wait {
					t.Fatalf("%d bytes, %v, retry delay %s", len(got), err, backends.RetryDelay(err))
				}
				if c.wait > 0 && !strings.Contains(err.Error(), "status "+name) { // a rate limit is no outage
					t.Errorf("%v", err)
				}
				checkNoSecret(t, err)
			}
		})
	}
}

// A missing container does not mean that the image is deleted.
func TestMissingContainerIsNoMissingImage(t *testing.T) {
	srv := testenv.Swift(t)
	c := config(v1(srv))
	c.CreateContainer = false
	s := openStore(t, c)
	defer s.Close()
	at := s.locatorFor(objectRef{container: c.Container}, "id")
	_, serr := s.Stat(t.Context(), at)
	_, oerr := readAll(t, s, at, "", 0, -1)
	for op, err := range map[string]error{"Stat": serr, "Open": oerr, "Delete": s.Delete(t.Context(), at)} {
		if errors.Is(err, backends.ErrNotFound) || !errors.Is(err, backends.ErrUnavailable) || !strings.Contains(err.Error(), c.Container) {
			t.Errorf("%s: %v", op, err)
		}
	}
	w, err := s.Create(t.Context(), "id", 1)
	testkit.Must(t, err)
	if _, err := w.Write([]byte("x")); err == nil || !strings.Contains(err.Error(), "create_container_on_put") {
		t.Error(err)
	}
	if err := w.Cancel(); err != nil {
		t.Error(err)
	}
	s.config.CreateContainer = true
	if got, err := readAll(t, s, backendtest.PutObject(t, s, "id", []byte("x"), 1), "", 0, -1); err != nil || string(got) != "x" {
		t.Errorf("%q, %v", got, err)
	}
}

// The store sends a segment again after each error. The object must be complete.
func TestSegmentsAreRetried(t *testing.T) {
	srv := testenv.Swift(t)
	var faults atomic.Int32
	s := openStoreWithContainer(t, config(v1(srv)))
	base := s.client.Transport
	s.client.Transport = roundTrip(func(r *http.Request) (*http.Response, error) {
		if r.Method != http.MethodPut || r.ContentLength < part || faults.Load() >= 3 {
			return base.RoundTrip(r)
		}
		switch faults.Add(1) {
		case 1: // the connection breaks in the middle of the body
			r.Body = struct {
				io.Reader
				io.Closer
			}{io.MultiReader(io.LimitReader(r.Body, 1000), iotest.ErrReader(io.ErrClosedPipe)), r.Body}
			return base.RoundTrip(r)
		case 2:
			return &http.Response{StatusCode: 503, Header: http.Header{"Retry-After": {"1"}}, Body: http.NoBody, Request: r}, nil
		default: // the server stores the segment, but the response is lost
			resp, err := base.RoundTrip(r)
			if err == nil {
				resp.Body.Close()
			}
			return nil, io.ErrUnexpectedEOF
		}
	})
	data := backendtest.MakeData(2*part + 5)
	checkReadable(t, s, backendtest.PutObject(t, s, "again", data, -1), data)
	if faults.Load() != 3 {
		t.Errorf("%d faults occurred, want 3", faults.Load())
	}
}

type roundTrip func(*http.Request) (*http.Response, error)

func (f roundTrip) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// If the response to the upload of the manifest is lost, the retry must not report that the
// key is taken.
func TestUploadSurvivesLostAnswerToManifest(t *testing.T) {
	srv := testenv.Swift(t)
	var faults atomic.Int32
	s := openStoreWithContainer(t, config(v1(srv)))
	base := s.client.Transport
	s.client.Transport = roundTrip(func(r *http.Request) (*http.Response, error) {
		resp, err := base.RoundTrip(r)
		if r.Header.Get(metaUpload) == "" || err != nil || faults.Add(1) > 1 {
			return resp, err
		}
		resp.Body.Close()
		return &http.Response{StatusCode: 500, Header: http.Header{}, Body: http.NoBody, Request: r}, nil
	})
	data := backendtest.MakeData(part + 5)
	checkReadable(t, s, backendtest.PutObject(t, s, "unheard", data, -1), data)
	if faults.Load() != 2 {
		t.Errorf("%d manifests were sent, want 2", faults.Load())
	}
}

// A token that expires during a read or an upload is replaced. Parallel requests share one
// login.
func TestExpiredTokenIsReplacedOnce(t *testing.T) {
	srv := testenv.Swift(t)
	c := config(v1(srv))
	c.PartSize = 1 << 20 // Swift sends one segment per second after the first ten
	s := openStoreWithContainer(t, c)
	data := backendtest.MakeData(8 << 20)
	w, err := s.Create(t.Context(), "long", -1)
	testkit.Must(t, err)
	for i, half := range [][]byte{data[:4<<20], data[4<<20:]} {
		if _, err := w.Write(half); err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			srv.InvalidateTokens(t)
		}
	}
	at, err := w.Commit(t.Context())
	testkit.Must(t, err)
	info, err := s.Stat(t.Context(), at)
	testkit.Must(t, err)
	r, err := backends.Retry(s, backends.Retries{Max: 3}).Open(t.Context(), at, info.Validator, 0, -1)
	testkit.Must(t, err)
	defer r.Close()
	got := make([]byte, 100)
	if _, err := io.ReadFull(r, got); err != nil {
		t.Fatal(err)
	}
	srv.InvalidateTokens(t)
	rest, err := io.ReadAll(r)
	if err != nil || !bytes.Equal(append(got, rest...), data) {
		t.Errorf("%d bytes, %v", len(rest), err)
	}
	before := s.ownAccount().mu.logins
	if before < 3 {
		t.Errorf("%d logins, but the token expired twice", before)
	}
	srv.InvalidateTokens(t)
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			if _, err := s.Stat(t.Context(), at); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if n := s.ownAccount().mu.logins - before; n != 1 {
		t.Errorf("%d logins for one token", n)
	}
}

func TestReadResumesAfterBrokenConnections(t *testing.T) {
	srv := testenv.Swift(t)
	c := config(v1(srv))
	s := openStoreWithContainer(t, c)
	data := backendtest.MakeData(4 << 20)
	at := backendtest.PutObject(t, s, "k", data, -1)
	g, err := s.ownAccount().getSession(t.Context())
	testkit.Must(t, err)
	u, err := url.Parse(g.storage)
	testkit.Must(t, err)
	u.Host = backendtest.StartCuttingProxy(t, u.Host, 1<<20)
	c.Endpoint = u.String()
	broken := openStore(t, c)
	defer broken.Close()
	backendtest.CheckReadResumes(t, broken, at, data)
}
