package s3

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
	"glimpse/bench/testkit"
)

// startFaultyServer starts a server with the handler. It returns a store on this server, and the
// number of requests.
func startFaultyServer(t *testing.T, handler http.HandlerFunc) (*Store, *atomic.Int64) {
	t.Helper()
	fired := &atomic.Int64{}
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fired.Add(1)
		handler(w, r)
	}))
	t.Cleanup(srv.Close)
	c := config(srv.URL, "AKHUSH", "hush")
	c.Timeout = testkit.WaitLimit
	s := openStore(t, c)
	return s, fired
}

func answerStatus(code int, name string, headers ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		for i := 0; i < len(headers); i += 2 {
			w.Header().Set(headers[i], headers[i+1])
		}
		w.WriteHeader(code)
		if name != "" && r.Method != http.MethodHead {
			fmt.Fprintf(w, "<Error><Code>%s</Code><Message>hush</Message></Error>", name)
		}
	}
}

// answerObject answers a read with the given body. A HEAD request finds an object
// of 1000 bytes.
func answerObject(code int, body []byte, headers ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"e"`)
		for i := 0; i < len(headers); i += 2 {
			w.Header().Set(headers[i], headers[i+1])
		}
		if r.Method == http.MethodHead {
			w.Header().Set("Content-Length", "1000")
			return
		}
		w.WriteHeader(code)
		_, _ = w.Write(body)
	}
}

// Every wrong response must cause an error, never wrong data.
func TestFaultyServerWhileReading(t *testing.T) {
	data := backendtest.MakeData(1000)
	const validator = `e1000 "e"`
	for name, c := range map[string]struct {
		h    http.HandlerFunc
		want error // nil: any error
		text string
	}{
		"no key":       {answerStatus(404, "NoSuchKey"), backends.ErrNotFound, ""},
		"no bucket":    {answerStatus(404, "NoSuchBucket"), errNoBucket, "bucket does not exist"},
		"not S3":       {answerStatus(404, ""), errNoBucket, ""},
		"500":          {answerStatus(500, "InternalError"), backends.ErrUnavailable, ""},
		"503":          {answerStatus(503, "SlowDown", "Retry-After", "7"), backends.ErrUnavailable, ""},
		"429":          {answerStatus(429, "", "Retry-After", "7"), backends.ErrUnavailable, ""},
		"denied":       {answerStatus(403, "AccessDenied"), nil, "AccessDenied"},
		"expired":      {answerStatus(400, "ExpiredToken"), nil, "ExpiredToken"},
		"unknown key":  {answerStatus(403, "InvalidAccessKeyId"), nil, "refuses the credentials"},
		"archived":     {answerStatus(403, "InvalidObjectState"), errArchived, "is archived"},
		"clocks":       {answerStatus(403, "RequestTimeTooSkewed"), errClockSkew, "clocks"},
		"region":       {answerStatus(301, "PermanentRedirect", "Location", "http://127.0.0.2/"), nil, "region"},
		"redirect":     {answerStatus(307, "", "Location", "http://127.0.0.2/"), nil, "307"},
		"a wild name":  {answerStatus(418, "hush <&hush"), nil, "418"},
		"changed":      {answerStatus(412, "PreconditionFailed"), backends.ErrChanged, ""},
		"past its end": {answerStatus(416, "InvalidRange"), io.ErrUnexpectedEOF, ""},
		"another ETag": {answerObject(206, data[100:200], "Content-Range", "bytes 100-199/1000", "ETag", `"f"`), backends.ErrChanged, ""},
		"another size": {answerObject(206, data[100:200], "Content-Range", "bytes 100-199/1001"), backends.ErrChanged, ""},
		"another span": {answerObject(206, data[200:300], "Content-Range", "bytes 200-299/1000"), errRange, ""},
		"no span":      {answerObject(206, data[100:200]), errRange, ""},
		"200 for 206":  {answerObject(200, data), errRange, ""},
		"a short span": {answerObject(206, data[100:150], "Content-Range", "bytes 100-149/1000"), io.ErrUnexpectedEOF, ""},
		"truncated":    {answerObject(206, data[100:150], "Content-Range", "bytes 100-199/1000", "Content-Length", "100"), io.ErrUnexpectedEOF, ""},
		"nothing":      {func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, backends.ErrUnavailable, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s, fired := startFaultyServer(t, c.h)
			got, err := read(t.Context(), s, s.locator("k"), validator, 100, 100)
			if err == nil || c.want != nil && !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.text) {
				t.Errorf("%d bytes, %v", len(got), err)
			}
			if err != nil && strings.Contains(strings.ToLower(err.Error()), "hush") {
				t.Errorf("the error contains a secret: %v", err)
			}
			if strings.HasPrefix(name, "503") || strings.HasPrefix(name, "429") {
				if backends.RetryDelay(err) != 7*time.Second {
					t.Errorf("busy for %s", backends.RetryDelay(err))
				}
			}
			if fired.Load() == 0 {
				t.Error("no fault occurred")
			}
		})
	}
}

// The store limits the size of a response, also if its header contains a smaller one.
func TestResponseSizeIsLimited(t *testing.T) {
	for _, code := range []int{200, 400, 500} {
		var sent atomic.Int64
		s, _ := startFaultyServer(t, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(code)
			for sent.Load() < 16*maxResponse {
				n, err := w.Write([]byte("<Error>" + strings.Repeat("x", 64<<10)))
				if err != nil {
					return
				}
				sent.Add(int64(n))
			}
		})
		err := s.Pending(t.Context(), func(backends.Locator, time.Time) error { return nil })
		if err == nil || sent.Load() >= 16*maxResponse || sent.Load() == 0 {
			t.Errorf("status %d: read %d bytes, %v", code, sent.Load(), err)
		}
	}
}

// Objects get another version id when the versioning of the bucket is switched on, or in a copy of the bucket.
func TestVersionIDsAreNotCompared(t *testing.T) {
	data := backendtest.MakeData(1000)
	s, _ := startFaultyServer(t, answerObject(206, data[:100], "Content-Range", "bytes 0-99/1000", "X-Amz-Version-Id", "null"))
	for _, validator := range []string{`e1000 "e"`, `e1000 "e" null`, `e1000 "e" 3sL4kqtJlcpXroDTDmJ`} {
		if got, err := read(t.Context(), s, s.locator("k"), validator, 0, 100); err != nil || len(got) != 100 {
			t.Errorf("%s: %d bytes, %v", validator, len(got), err)
		}
	}
}

// The object changes after the beginning of the response, so If-Match can't detect it.
func TestReadFailsWhenObjectChanges(t *testing.T) {
	data := backendtest.MakeData(1000)
	s, fired := startFaultyServer(t, func(w http.ResponseWriter, r *http.Request) {
		etag := `"e"`
		if r.Method == http.MethodHead {
			etag = `"f"`
		}
		answerObject(206, data[:100], "Content-Range", "bytes 0-99/1000", "ETag", etag)(w, r)
	})
	got, err := read(t.Context(), s, s.locator("k"), `e1000 "e"`, 0, 100)
	if !errors.Is(err, backends.ErrChanged) || len(got) == 100 || fired.Load() != 2 {
		t.Errorf("%d bytes, %v, %d responses", len(got), err, fired.Load())
	}
}

// The server stops before its response or in the middle of it.
func TestSilentServerTimesOut(t *testing.T) {
	for name, headers := range map[string]bool{"before its answer": false, "in the middle": true} {
		release := make(chan struct{})
		s, fired := startFaultyServer(t, func(w http.ResponseWriter, r *http.Request) {
			if headers && r.Method == http.MethodGet {
				w.Header().Set("Content-Length", "1000")
				_, _ = w.Write(make([]byte, 10))
				w.(http.Flusher).Flush()
			}
			<-release
		})
		t.Cleanup(func() { close(release) })
		s.config.Timeout, s.config.Retries = 50*time.Millisecond, 0
		calls := int64(0)
		for op, call := range map[string]func() error{
			"read": func() error { _, err := read(t.Context(), s, s.locator("k"), "", 0, -1); return err },
			"stat": func() error { _, err := s.Stat(t.Context(), s.locator("k")); return err },
			"part": func() error {
				u := &upload{s: s, key: "k", id: "i"}
				_, err := u.sendPartOnce(t.Context(), 1, [][]byte{make([]byte, 1000)}, protection{})
				return err
			},
		} {
			// On a busy machine, the timeout can end the request before the server receives it.
			for before := fired.Load(); fired.Load() == before; {
				calls++
				if err := call(); !errors.Is(err, backends.ErrUnavailable) {
					t.Fatalf("%s: %s ends with %v", name, op, err)
				}
			}
		}
		if n := fired.Load(); n > calls {
			t.Errorf("%s: %d requests for %d calls", name, n, calls)
		}
	}
}

// The errors of a full server and of a missing bucket must be distinct.
func TestFaultyServerWhileWriting(t *testing.T) {
	for name, c := range map[string]struct {
		h    http.HandlerFunc
		want error
	}{
		"quota":     {answerStatus(403, "QuotaExceeded"), backends.ErrFull},
		"too large": {answerStatus(400, "EntityTooLarge"), backends.ErrOverLimit},
		"MinIO":     {answerStatus(400, "XMinioAdminBucketQuotaExceeded"), backends.ErrFull},
		"507":       {answerStatus(507, ""), backends.ErrFull},
		"no bucket": {answerStatus(404, "NoSuchBucket"), errNoBucket},
		"denied":    {answerStatus(403, "AccessDenied"), backends.ErrNotWritable},
		"busy":      {answerStatus(503, "SlowDown", "Retry-After", "3600"), backends.ErrUnavailable},
		"clocks":    {answerStatus(403, "RequestTimeTooSkewed"), errClockSkew},
		"not XML":   {answerObject(200, []byte("hush")), nil},
		"disk":      {answerObject(500, []byte("<Error><Code>InternalError</Code><Message>hush: no space left</Message></Error>")), backends.ErrFull},
		"no name":   {answerObject(200, []byte("<InitiateMultipartUploadResult/>")), nil},
	} {
		t.Run(name, func(t *testing.T) {
			s, fired := startFaultyServer(t, func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodHead {
					w.WriteHeader(http.StatusNotFound)
					return
				}
				c.h(w, r)
			})
			s.config.CreateBucket, s.config.Retries = false, 1
			w, err := s.Create(t.Context(), "k", -1)
			testkit.Must(t, err)
			_, err = w.Write(nil)
			if err == nil || c.want != nil && !errors.Is(err, c.want) || strings.Contains(strings.ToLower(err.Error()), "hush") {
				t.Errorf("the first Write ends with %v", err)
			}
			if _, cerr := w.Commit(t.Context()); cerr == nil {
				t.Error("committed")
			}
			if err := w.Cancel(); err != nil {
				t.Error(err)
			}
			if fired.Load() < 2 {
				t.Errorf("%d responses", fired.Load())
			}
		})
	}
}
