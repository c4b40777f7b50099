package fetch

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"glimpse/bench/testkit"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fileServer sends a file in a way that the test chooses.
type fileServer struct {
	*httptest.Server
	data    []byte
	answer  func(s *fileServer, w http.ResponseWriter, r *http.Request, request int)
	mu      sync.Mutex
	headers []http.Header // of all requests
}

func serve(t *testing.T, size int, answer func(s *fileServer, w http.ResponseWriter, r *http.Request, request int)) *fileServer {
	t.Helper()
	s := &fileServer{data: testkit.DataBytes(t, size), answer: answer}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		s.headers = append(s.headers, r.Header.Clone())
		n := len(s.headers)
		s.mu.Unlock()
		s.answer(s, w, r, n)
	}))
	t.Cleanup(s.Close)
	return s
}

func (s *fileServer) requests() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.headers)
}

// send sends the requested range and breaks the connection after n bytes; -1: never.
func (s *fileServer) send(w http.ResponseWriter, r *http.Request, n int) {
	first := 0
	if span := r.Header.Get("Range"); span != "" && (r.Header.Get("If-Range") == "" || r.Header.Get("If-Range") == w.Header().Get("ETag")) {
		first, _ = strconv.Atoi(strings.TrimSuffix(strings.TrimPrefix(span, "bytes="), "-"))
		w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", first, len(s.data)-1, len(s.data)))
	}
	rest := s.data[first:]
	w.Header().Set("Content-Length", strconv.Itoa(len(rest)))
	if first > 0 {
		w.WriteHeader(http.StatusPartialContent)
	}
	if n < 0 || n >= len(rest) {
		_, _ = w.Write(rest)
		return
	}
	_, _ = w.Write(rest[:n])
	breakConnection(w)
}

func breakConnection(w http.ResponseWriter) {
	_ = http.NewResponseController(w).Flush()
	c, _, err := http.NewResponseController(w).Hijack()
	if err == nil {
		c.Close()
	}
}

// secretURL adds credentials to the URL of a server.
func secretURL(base string) string {
	u, err := url.Parse(base)
	if err != nil {
		panic(err)
	}
	u.User, u.Path, u.RawQuery = url.UserPassword("sesame", "sesame"), "/sesame", "signature=sesame"
	return u.String()
}

// newClient returns a client that may use local servers.
func newClient(t *testing.T, l Limits) *Client {
	t.Helper()
	if l.RetryDelay == 0 {
		l.RetryDelay = time.Microsecond
	}
	c := New(Rules{AllowedHosts: []string{"127.0.0.1"}}, l)
	t.Cleanup(c.Close)
	return c
}

func read(t *testing.T, c *Client, uri string) ([]byte, error) {
	t.Helper()
	body, _, err := c.Open(t.Context(), uri, nil)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return io.ReadAll(body)
}

// checkError returns a problem of an error: it must be for users and contain no credentials.
func checkError(err error, part string) string {
	if err == nil {
		return "the download succeeds"
	}
	all := ""
	for e := err; e != nil; {
		all += e.Error() + fmt.Sprintf(" %+v ", e)
		u, ok := e.(interface{ Unwrap() error })
		if !ok {
			break
		}
		e = u.Unwrap()
	}
	switch {
	case strings.Contains(all, "sesame"):
		return "credentials in the error " + all
	case !strings.Contains(err.Error(), part):
		return fmt.Sprintf("the error is %q, without %q", err, part)
	}
	return ""
}
