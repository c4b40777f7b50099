//go:build servers

package s3

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"

	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// startProxy starts a proxy for a real server. If fault returns true, it has answered the
// request itself.
func startProxy(t *testing.T, c Config, fault func(w http.ResponseWriter, r *http.Request, real http.Handler) bool) Config {
	t.Helper()
	u, err := url.Parse(c.Endpoint)
	testkit.Must(t, err)
	real := httputil.NewSingleHostReverseProxy(u)
	transport := &http.Transport{}
	real.Transport, real.ErrorLog = transport, log.New(io.Discard, "", 0)
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !fault(w, r, real) {
			real.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(func() {
		srv.Close()
		transport.CloseIdleConnections()
	})
	c.Endpoint = srv.URL
	return c
}

// countUploads returns the number of unfinished uploads on the server, without the driver.
func countUploads(t *testing.T, c Config) int {
	t.Helper()
	out, err := openStore(t, c).client().ListMultipartUploads(t.Context(), &s3.ListMultipartUploadsInput{Bucket: &c.Bucket})
	testkit.Must(t, err)
	return len(out.Uploads)
}

// Every request of an upload fails twice in each of these ways. The object must be correct
// anyway.
func TestUploadSurvivesServerFaults(t *testing.T) {
	data := backendtest.MakeData(2*MinPart + 1000)
	lost := func(w http.ResponseWriter, r *http.Request, real http.Handler) { // the server executes the request, but the response is lost
		real.ServeHTTP(httptest.NewRecorder(), r)
		panic(http.ErrAbortHandler)
	}
	for name, fault := range map[string]func(http.ResponseWriter, *http.Request, http.Handler){
		"500":        func(w http.ResponseWriter, r *http.Request, _ http.Handler) { answerStatus(500, "InternalError")(w, r) },
		"503":        func(w http.ResponseWriter, r *http.Request, _ http.Handler) { answerStatus(503, "SlowDown")(w, r) },
		"cut":        func(http.ResponseWriter, *http.Request, http.Handler) { panic(http.ErrAbortHandler) },
		"in the 200": func(w http.ResponseWriter, r *http.Request, _ http.Handler) { answerStatus(200, "InternalError")(w, r) },
		"lost":       lost,
	} {
		t.Run(name, func(t *testing.T) {
			var parts, ends atomic.Int64
			base := startGateway(t)
			c := startProxy(t, base, func(w http.ResponseWriter, r *http.Request, real http.Handler) bool {
				q := r.URL.Query()
				var n *atomic.Int64
				switch {
				case q.Get("partNumber") == "2":
					n = &parts
				case r.Method == http.MethodPost && q.Has("uploadId"):
					n = &ends
				}
				if n == nil || n.Load() == 2 {
					return false
				}
				n.Add(1)
				fault(w, r, real)
				return true
			})
			s := openStore(t, c)
			w := createObject(t, t.Context(), s, "k", int64(len(data)))
			for _, part := range [][][]byte{
				{data[:1000], data[1000:MinPart]},
				{data[MinPart : 2*MinPart-1], data[2*MinPart-1 : 2*MinPart]},
				{data[2*MinPart:]},
			} {
				testkit.Must(t, w.StartPart(part...)())
			}
			at, err := w.Commit(t.Context())
			testkit.Must(t, err)
			got, err := read(t.Context(), s, at, "", 0, -1)
			if err != nil || !bytes.Equal(got, data) {
				t.Errorf("%d bytes, %v", len(got), err)
			}
			// If the last response was lost, the upload finds its complete object.
			wanted := int64(2)
			if name == "lost" {
				wanted = 1
			}
			if parts.Load() < 1 || ends.Load() != wanted || countUploads(t, base) != 0 {
				t.Errorf("%d and %d faults occurred, %d uploads remain", parts.Load(), ends.Load(), countUploads(t, base))
			}
			t.Logf("%d parts and %d ends failed", parts.Load(), ends.Load())
		})
	}
}

// The upload is cancelled during the transfer of a part. The server must have no upload
// afterwards.
func TestCancelledUploadLeavesNothing(t *testing.T) {
	base := startGateway(t)
	var late atomic.Int64
	ctx, cancel := context.WithCancel(t.Context())
	c := startProxy(t, base, func(w http.ResponseWriter, r *http.Request, real http.Handler) bool {
		if r.URL.Query().Get("partNumber") == "2" {
			late.Add(1)
			cancel() // the client disconnects, but the part still arrives
			real.ServeHTTP(httptest.NewRecorder(), r.WithContext(context.WithoutCancel(r.Context())))
			return true
		}
		return false
	})
	s := openStore(t, c)
	w := createObject(t, ctx, s, "k", -1)
	part := make([]byte, MinPart)
	testkit.Must(t, w.StartPart(part)())
	if countUploads(t, base) != 1 {
		t.Fatal("no upload is running")
	}
	if err := w.StartPart(part)(); !errors.Is(err, context.Canceled) {
		t.Errorf("the part ends with %v", err)
	}
	if err := w.Cancel(); err != nil {
		t.Error(err)
	}
	if n := countUploads(t, base); n != 0 || late.Load() != 1 {
		t.Errorf("%d uploads remain, %d faults", n, late.Load())
	}
}

// The store repeats an abort that the server loses or ignores.
func TestAbortIsRepeatedUntilUploadIsGone(t *testing.T) {
	base := startGateway(t)
	var n atomic.Int64
	c := startProxy(t, base, func(w http.ResponseWriter, r *http.Request, _ http.Handler) bool {
		if r.Method != http.MethodDelete || n.Load() == 2 {
			return false
		}
		if n.Add(1) == 1 {
			w.WriteHeader(http.StatusInternalServerError)
		} else {
			w.WriteHeader(http.StatusNoContent) // the server keeps the upload
		}
		return true
	})
	w := createObject(t, t.Context(), openStore(t, c), "k", -1)
	testkit.Must(t, w.StartPart(make([]byte, 10))())
	if err := w.Cancel(); err != nil {
		t.Error(err)
	}
	if countUploads(t, base) != 0 || n.Load() != 2 {
		t.Errorf("%d uploads remain, %d faults", countUploads(t, base), n.Load())
	}
}

// The writer refuses invalid parts, and all calls after its end.
func TestInvalidPartsAreRefused(t *testing.T) {
	s := openStore(t, startGateway(t))
	for name, sizes := range map[string][]int{
		"larger":         {MinPart + 1},
		"after the last": {10, 10},
		"too many bytes": {MinPart, MinPart, MinPart},
	} {
		size := int64(-1)
		if name == "too many bytes" {
			size = 2*MinPart + 5
		}
		w := createObject(t, t.Context(), s, "k", size)
		var err error
		for _, n := range sizes {
			if err == nil {
				err = w.StartPart(make([]byte, n))()
			}
		}
		if err == nil {
			t.Errorf("%s: accepted", name)
		}
		if _, err := w.Commit(t.Context()); err == nil {
			t.Errorf("%s: committed", name)
		}
		if err := w.Cancel(); err != nil {
			t.Error(err)
		}
		if err := w.StartPart([]byte("x"))(); err == nil {
			t.Errorf("%s: written after its end", name)
		}
	}
	for _, key := range []string{"", ".", "..", "a/b", "a b", "a@b", "a:b", "é", strings.Repeat("k", 201)} {
		if _, err := s.Create(t.Context(), key, 1); err == nil {
			t.Errorf("the key %q is accepted", key)
		}
	}
}

// An empty object must respect an abort by another node and must not replace an object.
func TestEmptyObjectReplacesNothing(t *testing.T) {
	s := openStore(t, startGateway(t))
	one, two, three := createObject(t, t.Context(), s, "k", 0), createObject(t, t.Context(), s, "k", -1), createObject(t, t.Context(), s, "other", -1)
	for _, w := range []backends.PartWriter{one, two, three} {
		if _, err := w.Write(nil); err != nil {
			t.Fatal(err)
		}
	}
	n := 0
	if err := s.Pending(t.Context(), func(_ backends.Locator, at time.Time) error {
		n++
		if d := time.Since(at); d < -time.Minute || d > time.Minute {
			t.Errorf("it began at %s", at)
		}
		return nil
	}); err != nil || n != 3 {
		t.Errorf("%d uploads pending, %v", n, err)
	}
	if _, err := one.Commit(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := two.Commit(t.Context()); !errors.Is(err, backends.ErrExists) {
		t.Errorf("the second is committed: %v", err)
	}
	if err := s.Abort(t.Context(), three.Locator()); err != nil {
		t.Error(err)
	}
	if _, err := three.Commit(t.Context()); err == nil {
		t.Error("an aborted upload was committed")
	}
	for _, w := range []backends.PartWriter{one, two, three} {
		if err := w.Cancel(); err != nil {
			t.Error(err)
		}
	}
}

// A missing bucket is an error of the configuration. It does not mean that the image is
// deleted.
func TestMissingBucketIsNoMissingImage(t *testing.T) {
	c := startGateway(t)
	c.CreateBucket = false
	s := openStore(t, c)
	_, serr := s.Stat(t.Context(), s.locator("k"))
	_, oerr := s.Open(t.Context(), s.locator("k"), "", 0, 1)
	_, werr := createObject(t, t.Context(), s, "k", 1).Write([]byte("x"))
	for op, err := range map[string]error{
		"Stat": serr, "Open": oerr, "Write": werr, "Delete": s.Delete(t.Context(), s.locator("k")),
		"Pending": s.Pending(t.Context(), func(backends.Locator, time.Time) error { return nil }),
	} {
		if !errors.Is(err, backends.ErrUnavailable) || !strings.Contains(err.Error(), "bucket does not exist") {
			t.Errorf("%s: %v", op, err)
		}
	}
	c.CreateBucket = true
	s = openStore(t, c)
	for range 2 { // the second time, the bucket exists
		if err := s.createBucket(t.Context()); err != nil {
			t.Error(err)
		}
	}
	if _, err := s.Stat(t.Context(), s.locator("k")); !errors.Is(err, backends.ErrNotFound) {
		t.Error(err)
	}
}

// The store must use the credentials in the location of a user, even if its own access key
// is the same.
func TestUserLocationIsReadWithItsOwnCredentials(t *testing.T) {
	c := startGateway(t)
	s := openStore(t, c)
	at := backendtest.PutObject(t, s, "k", []byte("x"), 1)
	bare := backends.NewLocator("s3://" + s.host + "/" + c.Bucket + "/k")
	if got, err := read(t.Context(), s, bare, "", 0, -1); err == nil {
		t.Errorf("a location without credentials gives %q", got)
	}
	wrong := backends.NewLocator(strings.Replace(at.Reveal(), c.SecretKey.Reveal(), "hush", 1))
	_, err := read(t.Context(), s, wrong, "", 0, -1)
	if err == nil || errors.Is(err, backends.ErrNotFound) || strings.Contains(err.Error(), "hush") || !strings.Contains(err.Error(), "SignatureDoesNotMatch") {
		t.Errorf("with wrong credentials: %v", err)
	}
}

// After a change of the secret key, the store can read and delete older objects, whose
// locations contain the former key. A running upload completes too.
func TestNewSecretOpensOlderObjects(t *testing.T) {
	c := startGateway(t)
	former := c
	former.SecretKey = "former"
	s := openStore(t, former)
	older := s.locator("older")
	if _, err := s.Stat(t.Context(), older); err == nil || errors.Is(err, backends.ErrNotFound) {
		t.Fatalf("the server accepts the former secret: %v", err)
	}
	w, err := s.Create(t.Context(), "older", 3)
	testkit.Must(t, err)
	testkit.Must(t, s.SetKeys(c.AccessKey, c.SecretKey))
	if _, err := w.Write([]byte("old")); err != nil {
		t.Fatal(err)
	}
	if at, err := w.Commit(t.Context()); err != nil || at != older {
		t.Fatalf("the upload: %v", err)
	}
	if got, err := read(t.Context(), s, older, "", 0, -1); err != nil || string(got) != "old" {
		t.Errorf("read: %q, %v", got, err)
	}
	if err := s.Delete(t.Context(), older); err != nil {
		t.Errorf("delete: %v", err)
	}
}

const withBoto = `
import boto3, os, sys
from botocore.client import Config
s3 = boto3.client("s3", endpoint_url=os.environ["URL"], region_name="us-east-1", aws_access_key_id=os.environ["ACCESS"],
                  aws_secret_access_key=os.environ["SECRET"], config=Config(s3={"addressing_style": "auto"}))
s3.download_file(os.environ["BUCKET"], "k", os.environ["OUT"])
s3.upload_file(os.environ["OUT"], os.environ["BUCKET"], "from-boto")
`

// Boto3 reads objects of the driver, and the driver reads objects of Boto3.
func TestBoto3ReadsTheSame(t *testing.T) {
	testenv.NeedFile(t, "/usr/lib/python3/dist-packages/boto3/__init__.py")
	c := startGateway(t)
	s := openStore(t, c)
	data := backendtest.MakeData(2*MinPart + 12345)
	backendtest.PutObject(t, s, "k", data, -1)
	out := filepath.Join(t.TempDir(), "out")
	testenv.Run(t, []string{
		"URL=" + c.Endpoint, "ACCESS=" + c.AccessKey.Reveal(), "SECRET=" + c.SecretKey.Reveal(), "BUCKET=" + c.Bucket, "OUT=" + out,
	}, "/usr/bin/python3", "-c", withBoto)
	got, err := os.ReadFile(out)
	if err != nil || !bytes.Equal(got, data) {
		t.Errorf("boto3 reads %d bytes, %v", len(got), err)
	}
	got, err = read(t.Context(), s, s.locator("from-boto"), "", 0, -1)
	if err != nil || !bytes.Equal(got, data) {
		t.Errorf("object of boto3: %d bytes, %v", len(got), err)
	}
}
