package pull

import (
	"bytes"
	"context"
	"crypto/sha512"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"

	"lukechampine.com/blake3"
)

func TestMain(m *testing.M) { testenv.Main(m) }

const chunkSize = 64 << 10

// testImage is an image that test servers serve, each with its own fault.
type testImage struct {
	t        *testing.T
	data     []byte
	image    imageapi.Image
	manifest *imageapi.Manifest
}

// newTestImage creates an image that contains ranges of zeros.
func newTestImage(t *testing.T, size int, seed uint64) *testImage {
	t.Helper()
	data := make([]byte, size)
	r := rand.NewChaCha8([32]byte{byte(seed)})
	r.Read(data)
	for from := 0; from < size; from += 11 * chunkSize {
		clear(data[min(size, from+3*chunkSize+100):min(size, from+6*chunkSize+50)])
	}
	sum := sha512.Sum512(data)
	algo, value, n := "sha512", hex.EncodeToString(sum[:]), int64(size)
	o := &testImage{t: t, data: data, image: imageapi.Image{ID: fmt.Sprintf("0000000%d-0000-0000-0000-000000000000", seed), Size: &n, HashAlgo: &algo, HashValue: &value}}
	o.manifest = &imageapi.Manifest{Size: n, ChunkSize: chunkSize, ImageHash: algo + ":" + value}
	for at := 0; at < size; at += chunkSize {
		b := data[at:min(size, at+chunkSize)]
		d := imageapi.Digest(blake3.Sum256(b))
		if len(bytes.Trim(b, "\x00")) == 0 {
			d = imageapi.Digest{}
		}
		o.manifest.Digests = append(o.manifest.Digests, d)
	}
	return o
}

// nonZeroBytes returns the total size of the chunks that are not all zeros.
func (o *testImage) nonZeroBytes() (n int64) {
	for i := range o.manifest.Digests {
		if _, k := o.manifest.ChunkRange(i); !o.manifest.IsZero(i) {
			n += k
		}
	}
	return n
}

// server simulates a node.
type server struct {
	*httptest.Server
	sent     atomic.Int64 // bytes of image data
	faults   atomic.Int64 // number of faults so far
	requests atomic.Int64 // for blocks
}

// fault changes the answer of a server. It returns false to request the correct answer.
type fault func(s *server, w http.ResponseWriter, r *http.Request, data []byte) (done bool)

func (o *testImage) serve(f fault) *server {
	o.t.Helper()
	s := &server{}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f == nil || !f(s, w, r, o.data) {
			http.ServeContent(&countingWriter{w, &s.sent}, r, "", time.Time{}, bytes.NewReader(o.data))
		}
	}))
	o.t.Cleanup(s.Close)
	return s
}

type countingWriter struct {
	http.ResponseWriter
	sent *atomic.Int64
}

func (c *countingWriter) Write(b []byte) (int, error) {
	n, err := c.ResponseWriter.Write(b)
	c.sent.Add(int64(n))
	return n, err
}

// config returns a download from these servers. The first server is the nearest. On a busy machine, a short
// StallTimeout could also end the transfer from a good server.
func (o *testImage) config(servers ...*server) (c Config, done *atomic.Int64) {
	o.t.Helper()
	s, err := imageapi.Open(o.t.Context(), imageapi.Login{Endpoint: servers[0].URL})
	testkit.Must(o.t, err)
	o.t.Cleanup(s.Close)
	done = &atomic.Int64{}
	c = Config{Session: s, Image: o.image, Manifest: o.manifest, Streams: 4, MaxNodes: 3, StallTimeout: time.Hour, GiveUpTimeout: 30 * time.Second, Progress: func(n int64) { done.Add(n) }}
	for i, s := range servers {
		c.Nodes = append(c.Nodes, imageapi.Node{URL: s.URL, SameZone: true, RTT: time.Duration(i) * time.Millisecond})
	}
	return c, done
}

// checkFile checks the content of the file, and that no other file is left beside it.
func (o *testImage) checkFile(name string) {
	o.t.Helper()
	got, err := os.ReadFile(name)
	testkit.Must(o.t, err)
	if !bytes.Equal(got, o.data) {
		o.t.Errorf("the file has %d bytes and differs from the image of %d bytes", len(got), len(o.data))
	}
	left, err := filepath.Glob(name + "?*")
	testkit.Must(o.t, err)
	if len(left) > 0 {
		o.t.Errorf("left behind: %v", left)
	}
}

// corruptFirst flips a bit in each of the first n answers.
func corruptFirst(n int64) fault {
	return func(s *server, w http.ResponseWriter, r *http.Request, data []byte) bool {
		if s.faults.Add(1) > n {
			s.faults.Store(n)
			return false
		}
		bad := bytes.Clone(data)
		for at := 5; at < len(bad); at += chunkSize {
			bad[at] ^= 1
		}
		http.ServeContent(&countingWriter{w, &s.sent}, r, "", time.Time{}, bytes.NewReader(bad))
		return true
	}
}

// cutAfter closes the connection after n bytes of each answer.
func cutAfter(n int) fault {
	return func(s *server, w http.ResponseWriter, r *http.Request, data []byte) bool {
		http.ServeContent(&truncatingWriter{w, s, n}, r, "", time.Time{}, bytes.NewReader(data))
		return true
	}
}

type truncatingWriter struct {
	http.ResponseWriter
	server    *server
	remaining int
}

func (s *truncatingWriter) Write(b []byte) (int, error) {
	if len(b) > s.remaining {
		_, _ = s.ResponseWriter.Write(b[:s.remaining])
		s.server.faults.Add(1)
		panic(http.ErrAbortHandler)
	}
	s.remaining -= len(b)
	n, err := s.ResponseWriter.Write(b)
	s.server.sent.Add(int64(n))
	return n, err
}

// stall sends the beginning of each answer and then nothing more.
func stall(_ *server, w http.ResponseWriter, r *http.Request, data []byte) bool {
	http.ServeContent(&stallingWriter{ResponseWriter: w, ctx: r.Context()}, r, "", time.Time{}, bytes.NewReader(data))
	return true
}

type stallingWriter struct {
	http.ResponseWriter
	ctx context.Context
}

func (s *stallingWriter) Write(b []byte) (int, error) {
	_, _ = s.ResponseWriter.Write(b[:min(len(b), 1000)])
	s.ResponseWriter.(http.Flusher).Flush()
	<-s.ctx.Done()
	return 0, s.ctx.Err()
}

// trickle sends the beginning of each answer at full speed, and then single bytes with
// pauses.
func trickle(_ *server, w http.ResponseWriter, r *http.Request, data []byte) bool {
	http.ServeContent(&tricklingWriter{ResponseWriter: w, ctx: r.Context()}, r, "", time.Time{}, bytes.NewReader(data))
	return true
}

type tricklingWriter struct {
	http.ResponseWriter
	ctx context.Context
}

func (d *tricklingWriter) Write(b []byte) (int, error) {
	n, err := d.ResponseWriter.Write(b[:min(len(b), 1000)])
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for ; n < len(b) && err == nil; n++ {
		d.ResponseWriter.(http.Flusher).Flush()
		select {
		case <-d.ctx.Done():
			return n, d.ctx.Err()
		case <-tick.C:
			_, err = d.ResponseWriter.Write(b[n : n+1])
		}
	}
	return n, err
}

// resize serves an image that is longer by this number of bytes, or shorter if it is
// negative.
func resize(by int) fault {
	return func(s *server, w http.ResponseWriter, r *http.Request, data []byte) bool {
		s.faults.Add(1)
		other := append(bytes.Clone(data), make([]byte, max(by, 0))...)
		http.ServeContent(&countingWriter{w, &s.sent}, r, "", time.Time{}, bytes.NewReader(other[:len(data)+by]))
		return true
	}
}

// sendTwice sends the image twice, without a Content-Length.
func sendTwice(s *server, w http.ResponseWriter, _ *http.Request, data []byte) bool {
	s.faults.Add(1)
	for range 2 {
		_, _ = w.Write(data)
		w.(http.Flusher).Flush()
	}
	return true
}

// refuse answers each request with a status.
func refuse(status int) fault {
	return func(s *server, w http.ResponseWriter, _ *http.Request, _ []byte) bool {
		s.faults.Add(1)
		w.WriteHeader(status)
		return true
	}
}

// ignoreRanges always sends the whole image.
func ignoreRanges(s *server, w http.ResponseWriter, r *http.Request, data []byte) bool {
	r.Header.Del("Range")
	http.ServeContent(&countingWriter{w, &s.sent}, r, "", time.Time{}, bytes.NewReader(data))
	return true
}
