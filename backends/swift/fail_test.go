package swift

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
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
				s.config.Timeout = 100 * time.Millisecond
				s.transport.Template.ResponseHeaderTimeout = s.config.Timeout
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

func TestUploadOfTenantRepeatsCatalogAndLogin(t *testing.T) {
	var requests atomic.Int32
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1)%2 == 1 {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		url := "http://" + r.Host + "/v1/AUTH_x"
		w.Header().Set("X-Storage-Url", url)
		w.Header().Set("X-Auth-Token", "token")
		fmt.Fprintf(w, `{"catalog":[{"type":"object-store","endpoints":[{"interface":"public","url":%q}]}]}`, url)
	}))
	defer srv.Close()
	s := TenantStore{openStore(t, config(Credentials{AuthURL: srv.URL, Version: 1, User: "u", Key: secretText}))}
	defer s.Close()
	s.config.MultiTenant = true
	if _, err := s.CreateAsUser(t.Context(), "user", "id", 1); err != nil || requests.Load() != 4 {
		t.Errorf("%d requests: %v", requests.Load(), err)
	}
}
