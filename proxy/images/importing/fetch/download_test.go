package fetch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

const mib = 1 << 20

func TestDownloadContinuesAfterBrokenConnection(t *testing.T) {
	s := serve(t, 3*mib, func(s *fileServer, w http.ResponseWriter, r *http.Request, n int) {
		w.Header().Set("ETag", `"a"`)
		if n%2 == 0 {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		s.send(w, r, mib/4)
	})
	got, err := read(t, newClient(t, Limits{}), s.URL)
	if err != nil || !bytes.Equal(got, s.data) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
	if n := s.requests(); n != 23 { // 12 with data
		t.Errorf("%d requests", n)
	}
}

// A server may send less than the requested range. Such a response ends without an error.
func TestShorterRangesAreContinued(t *testing.T) {
	const part = 100_000
	s := serve(t, mib, func(s *fileServer, w http.ResponseWriter, r *http.Request, n int) {
		w.Header().Set("ETag", `"a"`)
		if n == 1 {
			s.send(w, r, part)
			return
		}
		first, _ := strconv.Atoi(strings.TrimSuffix(strings.TrimPrefix(r.Header.Get("Range"), "bytes="), "-"))
		end := min(first+part, len(s.data))
		w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", first, end-1, len(s.data)))
		w.WriteHeader(http.StatusPartialContent)
		_, _ = w.Write(s.data[first:end])
	})
	got, err := read(t, newClient(t, Limits{}), s.URL)
	if err != nil || !bytes.Equal(got, s.data) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

func TestDownloadContinuesAtOldURLAfterExpiredRedirect(t *testing.T) {
	s := serve(t, mib, func(s *fileServer, w http.ResponseWriter, r *http.Request, n int) {
		switch {
		case r.URL.Path == "/":
			http.Redirect(w, r, "/signed", http.StatusFound)
		case n == 3:
			w.WriteHeader(http.StatusForbidden)
		default:
			w.Header().Set("ETag", `"a"`)
			s.send(w, r, mib/2)
		}
	})
	got, err := read(t, newClient(t, Limits{}), s.URL)
	if err != nil || !bytes.Equal(got, s.data) || s.requests() != 5 {
		t.Errorf("%d bytes after %d requests, %v", len(got), s.requests(), err)
	}
}

// The data of an image has a hash in its record, so it needs no ETag.
func TestTrustedDownloadContinuesWithoutETag(t *testing.T) {
	s := serve(t, mib, func(s *fileServer, w http.ResponseWriter, r *http.Request, _ int) { s.send(w, r, mib/2) })
	c := NewTrusted(s.Client().Transport, Limits{RetryDelay: 1})
	got, err := read(t, c, s.URL)
	if err != nil || !bytes.Equal(got, s.data) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

func TestIncompleteFileIsNeverAccepted(t *testing.T) {
	tagged := func(tag func(n int) string, cut int) func(*fileServer, http.ResponseWriter, *http.Request, int) {
		return func(s *fileServer, w http.ResponseWriter, r *http.Request, n int) {
			w.Header().Set("ETag", tag(n))
			s.send(w, r, cut)
		}
	}
	always := func(int) string { return `"a"` }
	for name, c := range map[string]struct {
		answer func(s *fileServer, w http.ResponseWriter, r *http.Request, n int)
		want   string
	}{
		"no ETag":  {func(s *fileServer, w http.ResponseWriter, r *http.Request, _ int) { s.send(w, r, mib/2) }, "neither an ETag nor a modification time"},
		"weak tag": {tagged(func(int) string { return `W/"a"` }, mib/2), "neither an ETag"},
		"no ranges": {func(s *fileServer, w http.ResponseWriter, r *http.Request, _ int) {
			r.Header.Del("Range")
			w.Header().Set("ETag", `"a"`)
			s.send(w, r, mib/2)
		}, "can't continue a download"},
		"another version":  {tagged(func(n int) string { return `"` + strings.Repeat("a", n) + `"` }, mib/2), "has changed"},
		"always too early": {tagged(always, 100), "again and again"},
		"shorter than announced": {func(s *fileServer, w http.ResponseWriter, r *http.Request, n int) {
			w.Header().Set("ETag", `"a"`)
			if n > 1 {
				w.WriteHeader(http.StatusRequestedRangeNotSatisfiable)
				return
			}
			s.send(w, r, mib/2)
		}, "has changed"},
		"another range": {func(s *fileServer, w http.ResponseWriter, r *http.Request, n int) {
			w.Header().Set("ETag", `"a"`)
			if n > 1 {
				r.Header.Set("Range", "bytes=5-")
			}
			s.send(w, r, mib/2)
		}, "another part"},
		"another size": {func(s *fileServer, w http.ResponseWriter, r *http.Request, n int) {
			w.Header().Set("ETag", `"a"`)
			(&fileServer{data: make([]byte, mib+n)}).send(w, r, mib/2)
		}, "has changed"},
		"no end": {func(s *fileServer, w http.ResponseWriter, _ *http.Request, _ int) {
			c, _, err := http.NewResponseController(w).Hijack()
			if err == nil {
				_, _ = c.Write([]byte("HTTP/1.0 200 OK\r\n\r\nthe first half"))
				c.Close()
			}
		}, "neither the size nor the end"},
		"not found": {func(_ *fileServer, w http.ResponseWriter, _ *http.Request, _ int) {
			http.Error(w, "sesame", http.StatusNotFound)
		}, "404 Not Found"},
		"no HTTP": {func(_ *fileServer, w http.ResponseWriter, _ *http.Request, _ int) {
			c, _, err := http.NewResponseController(w).Hijack()
			if err == nil {
				_, _ = c.Write([]byte("sesame\r\n\r\n"))
				c.Close()
			}
		}, "can't be reached"},
	} {
		s := serve(t, mib, c.answer)
		got, err := read(t, newClient(t, Limits{}), secretURL(s.URL))
		if problem := checkError(err, c.want); problem != "" {
			t.Errorf("%s: %s after %d bytes", name, problem, len(got))
		}
	}
}

// The server sends the range, but of another version.
func TestChangedFileIsNeverCombined(t *testing.T) {
	s := serve(t, mib, func(s *fileServer, w http.ResponseWriter, r *http.Request, n int) {
		w.Header().Set("ETag", `"`+strings.Repeat("a", n)+`"`)
		r.Header.Del("If-Range")
		s.send(w, r, mib/2)
	})
	_, err := read(t, newClient(t, Limits{}), s.URL)
	if problem := checkError(err, "has changed"); problem != "" {
		t.Error(problem)
	}
}

func TestSizeLimitEndsDownload(t *testing.T) {
	announced := serve(t, mib, func(s *fileServer, w http.ResponseWriter, r *http.Request, _ int) { s.send(w, r, -1) })
	endless := serve(t, mib, func(s *fileServer, w http.ResponseWriter, r *http.Request, _ int) {
		for r.Context().Err() == nil {
			_, _ = w.Write(s.data)
		}
	})
	for _, s := range []*fileServer{announced, endless} {
		got, err := read(t, newClient(t, Limits{Size: mib - 1}), s.URL)
		if image.KindOf(err) != image.TooLarge || len(got) >= mib {
			t.Errorf("%d bytes, %v", len(got), err)
		}
	}
	if _, err := read(t, newClient(t, Limits{Size: mib}), announced.URL); err != nil {
		t.Error(err)
	}
}

func TestCancelledDownloadEnds(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	s := serve(t, mib, func(s *fileServer, w http.ResponseWriter, r *http.Request, _ int) {
		w.Header().Set("Content-Length", "9")
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})
	body, _, err := newClient(t, Limits{}).Open(ctx, s.URL, nil)
	testkit.Must(t, err)
	defer body.Close()
	reason := errors.New("the image was deleted")
	time.AfterFunc(time.Millisecond, func() { cancel(reason) })
	if _, err := io.ReadAll(body); !errors.Is(err, reason) {
		t.Error(err)
	}
}

// slowServer is a transport whose server sends a response in parts with pauses. It runs in
// virtual time.
type slowServer struct {
	part  int
	pause time.Duration
}

func (s slowServer) RoundTrip(r *http.Request) (*http.Response, error) {
	in, out := net.Pipe()
	go func() {
		defer out.Close()
		defer context.AfterFunc(r.Context(), func() { out.Close() })()
		for {
			if _, err := out.Write(make([]byte, s.part)); err != nil {
				return
			}
			select {
			case <-time.After(s.pause):
			case <-r.Context().Done():
				return
			}
		}
	}()
	return &http.Response{StatusCode: http.StatusOK, ContentLength: 1 << 40, Header: http.Header{"Etag": {`"a"`}}, Body: in, Request: r}, nil
}

func TestSlowServerEndsDownload(t *testing.T) {
	for name, c := range map[string]struct {
		server slowServer
		want   string // "": the download continues
	}{
		"one byte in ten seconds": {slowServer{1, 10 * time.Second}, "too slow"},
		"silent":                  {slowServer{100, time.Hour}, "can't continue"},
		"just fast enough":        {slowServer{20 << 10, time.Second}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				body, _, err := NewTrusted(c.server, Limits{}).Open(t.Context(), "http://server", nil)
				testkit.Must(t, err)
				defer body.Close()
				start := time.Now()
				_, err = io.CopyN(io.Discard, body, 5*mib)
				if c.want == "" && err != nil {
					t.Error(err)
				} else if c.want != "" {
					if problem := checkError(err, c.want); problem != "" || time.Since(start) > 12*time.Minute {
						t.Errorf("%s after %s", problem, time.Since(start))
					}
				}
			})
		})
	}
}

// chunkedServer sends the data of a slowServer as one chunk of HTTP/1.1.
type chunkedServer struct{ slowServer }

func (s chunkedServer) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := s.slowServer.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	resp.ContentLength, resp.TransferEncoding = -1, []string{"chunked"}
	// The end of the request closes the connection.
	resp.Body = io.NopCloser(httputil.NewChunkedReader(io.MultiReader(strings.NewReader("fffffff\r\n"), resp.Body)))
	return resp, nil
}

func TestSlowChunkIsNoSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewTrusted(chunkedServer{slowServer{17 << 10, time.Second}}, Limits{Patience: defaultSilence})
		body, _, err := c.Open(t.Context(), "http://server", nil)
		testkit.Must(t, err)
		defer body.Close()
		_, err = io.ReadFull(body, make([]byte, 4*mib))
		testkit.Must(t, err)
	})
}

func TestDownloadEndsAfterOneDay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		body, _, err := NewTrusted(slowServer{600 << 10, 29 * time.Second}, Limits{}).Open(t.Context(), "http://server", nil)
		testkit.Must(t, err)
		defer body.Close()
		start := time.Now()
		_, err = io.Copy(io.Discard, body)
		if problem := checkError(err, "24 hours"); problem != "" || time.Since(start) != 24*time.Hour {
			t.Errorf("%s after %s", problem, time.Since(start))
		}
	})
}

// The pauses of the reader don't count.
func TestSlowReaderIsNoSlowServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		body, _, err := NewTrusted(slowServer{100, time.Millisecond}, Limits{}).Open(t.Context(), "http://server", nil)
		testkit.Must(t, err)
		defer body.Close()
		for range 100 {
			if _, err := io.ReadFull(body, make([]byte, 100)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
		}
	})
}
