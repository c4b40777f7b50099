package push

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/sending/compression"
)

// zstdService is a service with compressed uploads.
type zstdService struct {
	*service
	isRunning     atomic.Bool
	wire, decoded atomic.Int64 // bytes of compressed uploads

	// Each function can answer instead of the service, and then returns true.
	upload, progress func(w http.ResponseWriter, r *http.Request) bool
}

type countedReader struct {
	io.Reader
	count *atomic.Int64
}

func (r countedReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.count.Add(int64(n))
	return n, err
}

func newZstdService(t *testing.T) *zstdService {
	t.Helper()
	s := &zstdService{service: newService(t, nil, func(b []byte) []byte { return b })}
	mux := s.Config.Handler.(*http.ServeMux)
	mux.HandleFunc("GET /glimpse/v1/uploads", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"codings": ["zstd"]}`)
	})
	mux.HandleFunc("GET /glimpse/v1/uploads/{key}", func(w http.ResponseWriter, r *http.Request) {
		switch {
		case s.progress != nil && s.progress(w, r):
		case s.isRunning.Load():
			fmt.Fprintf(w, `{"node": "n", "received": %d}`, s.decoded.Load())
		default:
			w.WriteHeader(http.StatusNoContent)
		}
	})
	mux.HandleFunc("PUT /glimpse/v1/images/{id}/file.zst", func(w http.ResponseWriter, r *http.Request) {
		if s.upload != nil && s.upload(w, r) {
			return
		}
		s.isRunning.Store(true)
		b, err := io.ReadAll(countedReader{compression.Decode(countedReader{r.Body, &s.wire}, -1, nil), &s.decoded})
		if err != nil {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.data[r.PathValue("id")] = b
		w.WriteHeader(http.StatusNoContent)
	})
	return s
}

// mustPush checks the stored data and the progress.
func (s *zstdService) mustPush(t *testing.T, p Config, data []byte) {
	t.Helper()
	var progress atomic.Int64
	report := p.Progress
	p.Progress = func(n int64) { progress.Add(n); report(n) }
	m, algo, err := p.Run(t.Context())
	testkit.Must(t, err)
	s.mu.Lock()
	defer s.mu.Unlock()
	if algo != "sha512" || !bytes.Equal(s.data[m.ID], data) || progress.Load() != int64(len(data)) || len(s.created) != 1 {
		t.Errorf("hash %q, %d bytes stored, progress %d, images %v", algo, len(s.data[m.ID]), progress.Load(), s.created)
	}
}

// diskWithText returns 12 MiB, of which 300 KiB don't shrink.
func diskWithText() []byte {
	return slices.Concat(bytes.Repeat([]byte("text"), 1<<20), make([]byte, 8<<20-300<<10), testkit.Bytes(300<<10))
}

func TestOnlyDataTravels(t *testing.T) {
	for _, isStream := range []bool{false, true} {
		s, data := newZstdService(t), diskWithText()
		s.mustPush(t, s.newPush(t, data, isStream), data)
		if s.wire.Load() > 320<<10 || s.calls[1] != 0 {
			t.Errorf("stream %v: %d compressed bytes, %d plain uploads", isStream, s.wire.Load(), s.calls[1])
		}
	}
}

func TestFileThatDoesNotShrinkIsSentPlain(t *testing.T) {
	withHeader := slices.Concat(make([]byte, 64<<10), testkit.Bytes(4<<20))
	for _, data := range [][]byte{withHeader, make([]byte, minCompressed-1)} {
		s := newZstdService(t)
		s.mustPush(t, s.newPush(t, data, false), data)
		if s.wire.Load() != 0 {
			t.Errorf("a file of %d bytes was compressed", len(data))
		}
	}
}

func TestRefusedCompressionContinuesWithPlainData(t *testing.T) {
	refuseAfter := func(n int64, status int) func(http.ResponseWriter, *http.Request) {
		return func(w http.ResponseWriter, r *http.Request) {
			_ = http.NewResponseController(w).EnableFullDuplex()
			_, _ = io.CopyN(io.Discard, r.Body, n)
			w.Header().Set("Connection", "close")
			w.WriteHeader(status)
		}
	}
	for name, refuse := range map[string]func(http.ResponseWriter, *http.Request){
		"Glance":                 refuseAfter(0, http.StatusMultipleChoices),
		"earlier release":        refuseAfter(100, http.StatusNotFound),
		"proxy that collects":    refuseAfter(1<<30, http.StatusMultipleChoices),
		"proxy without chunks":   refuseAfter(0, http.StatusLengthRequired),
		"proxy with a limit":     refuseAfter(100, http.StatusRequestEntityTooLarge),
		"node without memory":    refuseAfter(0, http.StatusTooManyRequests),
		"proxy that disconnects": func(w http.ResponseWriter, _ *http.Request) { dropConnection(w) },
	} {
		for _, isStream := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", isStream), func(t *testing.T) {
				t.Parallel()
				s, data := newZstdService(t), diskWithText()
				s.upload = func(w http.ResponseWriter, r *http.Request) bool { refuse(w, r); return true }
				s.mustPush(t, s.newPush(t, data, isStream), data)
			})
		}
	}
}

// A proxy may allow large bodies only for the paths of the Image API. It counts a chunked body while the node reads it.
func TestOnlySizeLimitOfProxyIsFollowedByPlainData(t *testing.T) {
	for _, requestID := range []string{"", "req-1"} {
		s, data := newZstdService(t), make([]byte, minLead+4<<20)
		s.progress = func(w http.ResponseWriter, _ *http.Request) bool {
			fmt.Fprintf(w, `{"node": "n", "received": %d}`, len(data))
			return true
		}
		s.upload = func(w http.ResponseWriter, r *http.Request) bool {
			_, _ = io.Copy(io.Discard, r.Body)
			w.Header().Set("X-Openstack-Request-Id", requestID)
			w.WriteHeader(http.StatusRequestEntityTooLarge)
			return true
		}
		p := s.newPush(t, data, false)
		if requestID == "" {
			s.mustPush(t, p, data)
		} else if _, _, err := p.Run(t.Context()); err == nil || s.calls[1] != 0 {
			t.Errorf("the limit of a node: %v after %d plain uploads", err, s.calls[1])
		}
	}
}

// The start of the stream is gone. A plain upload would make an image of the rest.
func TestConfirmedStreamIsNotSentAgain(t *testing.T) {
	s := newZstdService(t)
	s.upload = func(w http.ResponseWriter, r *http.Request) bool {
		s.isRunning.Store(true)
		_, _ = io.Copy(io.Discard, r.Body)
		w.WriteHeader(http.StatusBadGateway)
		return true
	}
	_, _, err := s.newPush(t, diskWithText(), true).Run(t.Context())
	if imageapi.StatusOf(err) != http.StatusBadGateway || s.calls[1] != 0 || len(s.remainingImages()) != 0 {
		t.Errorf("%v after %d plain uploads", err, s.calls[1])
	}
}

func TestFailedStreamEndsNoFrame(t *testing.T) {
	s := newZstdService(t)
	p := s.newPush(t, diskWithText(), true)
	cause := fmt.Errorf("the source does not answer: %w", io.EOF)
	p.Stream = io.MultiReader(p.Stream, iotest.ErrReader(cause))
	_, _, err := p.Run(t.Context())
	s.mu.Lock()
	defer s.mu.Unlock()
	if !errors.Is(err, cause) || len(s.data) != 0 {
		t.Errorf("%v, %d images with data", err, len(s.data))
	}
}

func TestZerosStayCloseToSlowNode(t *testing.T) {
	s, data := newZstdService(t), make([]byte, 2*minLead)
	p := s.newPush(t, data, false)
	var read, questions atomic.Int64
	p.Progress = func(n int64) { read.Add(n) }
	s.progress = func(w http.ResponseWriter, _ *http.Request) bool {
		if questions.Add(1) > 2 {
			return false
		}
		if n := read.Load(); n > minLead+2*blockSize {
			t.Errorf("the push has read %d bytes, and the node none", n)
		}
		fmt.Fprint(w, `{"node": "n", "received": 0}`)
		return true
	}
	s.mustPush(t, p, data)
	if questions.Load() <= 2 || s.wire.Load() > 10<<10 {
		t.Errorf("%d questions, %d bytes sent", questions.Load(), s.wire.Load())
	}
}

func TestZerosFillSocketsWithoutProgress(t *testing.T) {
	t.Parallel()
	s, data := newZstdService(t), make([]byte, minLead+8<<20)
	s.progress = func(w http.ResponseWriter, _ *http.Request) bool { w.WriteHeader(http.StatusNotFound); return true }
	s.mustPush(t, s.newPush(t, data, false), data)
	if n := s.wire.Load(); n < 8<<20 || n > 9<<20 {
		t.Errorf("%d bytes were sent", n)
	}
}

// The client hashes 1 GiB in a second. A load balancer allows 60 s of silence, also after the last byte.
func TestConnectionIsNeverSilentForLongWith200GiBOfZeros(t *testing.T) {
	const size, step, clientRate = 200 << 30, 8 << 20, 1 << 30
	for name, rates := range map[string][2]float64{
		"fast node": {2 << 30, 2 << 30}, "hashing node": {400e6, 400e6}, "slow store": {5e6, 5e6},
		"store becomes slow": {600e6, 5e6},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var sent, questions int64
				var received float64
				began, updated := time.Now(), time.Now()
				rate := func() float64 { return rates[min(1, 2*int64(received)/size)] }
				work := func() {
					received, updated = min(received+rate()*time.Since(updated).Seconds(), float64(sent)), time.Now()
				}
				w := window{began: began, moved: func() {}}
				w.ask = func(context.Context, imageapi.UploadProgress) (imageapi.UploadProgress, error) {
					questions++
					time.Sleep(20 * time.Millisecond)
					work()
					return imageapi.UploadProgress{Received: int64(received)}, nil
				}
				var silence time.Duration
				for ; sent < size; sent += step {
					last := time.Now()
					time.Sleep(time.Second * step / clientRate)
					if !w.admits(t.Context(), sent+step) {
						t.Fatal("the zeros are sent plain")
					}
					work()
					silence = max(silence, time.Since(last))
				}
				silence = max(silence, time.Duration((size-received)/rate())*time.Second)
				took := time.Since(began).Seconds()
				needed := size/2/min(rates[0], clientRate) + size/2/min(rates[1], clientRate)
				if silence > 10*time.Second || took > 1.15*needed || float64(questions) > 8*took {
					t.Errorf("silent for %s; %d questions in %.0f s; the work needs %.0f s", silence, questions, took, needed)
				}
			})
		})
	}
}

func TestPartsAreCompressedUnlessTheyGrow(t *testing.T) {
	s := newZstdService(t)
	data := slices.Concat(diskWithText(), testkit.Bytes(imageapi.UploadPartSize))
	s.part = func(http.ResponseWriter, *http.Request, string, int) bool { return false }
	var compressed atomic.Int64
	mux := s.Config.Handler
	s.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Content-Encoding") == "zstd" {
			compressed.Add(1)
			size, _ := strconv.ParseInt(r.Header.Get("X-Openstack-Image-Size"), 10, 64)
			r = r.Clone(r.Context())
			r.Body = io.NopCloser(compression.Decode(countedReader{r.Body, &s.wire}, size, nil))
		}
		mux.ServeHTTP(w, r)
	})
	p := s.newPush(t, data, false)
	p.Streams = 2
	s.mustPush(t, p, data)
	if compressed.Load() != 3 || s.wire.Load() > 320<<10 {
		t.Errorf("%d compressed parts with %d bytes", compressed.Load(), s.wire.Load())
	}
}

// A node in front of an earlier release passes the parts on, and decodes an upload in one request.
func TestRefusedCompressedPartIsFollowedByOneRequest(t *testing.T) {
	s, data := newZstdService(t), diskWithText()
	mux := s.Config.Handler
	s.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Content-Encoding") != "" {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		mux.ServeHTTP(w, r)
	})
	p := s.newPush(t, data, false)
	p.Streams = 2
	s.mustPush(t, p, data)
}
