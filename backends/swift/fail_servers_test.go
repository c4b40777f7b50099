//go:build servers

package swift

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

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

// Swift accepts a manifest without its segments. A second container stands for the server at the new address. That
// server has a copy of the marker, but not of the first segment.
func TestUploadThatSpansTwoServersFails(t *testing.T) {
	c := config(v1(testenv.Swift(t)))
	c.Retries = 0
	s, current := openStoreWithContainer(t, c), c.Container
	c.Container += "-old"
	openStoreWithContainer(t, c)
	base := s.client.Transport
	var hasMoved atomic.Bool
	s.client.Transport = roundTrip(func(r *http.Request) (*http.Response, error) {
		if r.Method == http.MethodPut && r.ContentLength == part && !hasMoved.Swap(true) {
			r.URL.Path, r.URL.RawPath = strings.Replace(r.URL.Path, "/"+current+"/", "/"+c.Container+"/", 1), ""
		}
		return base.RoundTrip(r)
	})
	w, err := s.Create(t.Context(), "moved", -1)
	testkit.Must(t, err)
	_, err = w.Write(backendtest.MakeData(2*part + 5))
	testkit.Must(t, err)
	if _, err := w.Commit(t.Context()); !errors.Is(err, errIncompleteListing) {
		t.Errorf("got %v, want %v", err, errIncompleteListing)
	}
	testkit.Must(t, w.Cancel())
	if left := listNames(t, s, current); len(left) > 0 {
		t.Errorf("the new server keeps %v", left)
	}
}

type roundTrip func(*http.Request) (*http.Response, error)

func (f roundTrip) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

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
