package push

import (
	"bytes"
	"context"
	"crypto/sha512"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
)

// service simulates an Image API.
type service struct {
	*httptest.Server
	mu               sync.Mutex
	created, deleted []string
	data             map[string][]byte

	// Each function can answer a request instead of the service and then returns true. try
	// is the number of earlier requests of the same kind. The mutex is not locked during the
	// call.
	create, put, show, remove func(w http.ResponseWriter, r *http.Request, try int) bool
	calls                     [4]int

	// part does the same for each part of an upload after the first one. nil: the service does not
	// know uploads in parts.
	part  func(w http.ResponseWriter, r *http.Request, part string, try int) bool
	parts map[string][]byte // by image id and part
	tries map[string]int    // by part
}

// newService returns a service that answers the uploads with these statuses, and all further
// uploads with success. corrupt changes the data that the service stores.
func newService(t *testing.T, statuses []int, corrupt func([]byte) []byte) *service {
	t.Helper()
	s := &service{data: map[string][]byte{}, parts: map[string][]byte{}, tries: map[string]int{}}
	own := func(which int, answer *func(http.ResponseWriter, *http.Request, int) bool, h http.HandlerFunc) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			s.mu.Lock()
			try := s.calls[which]
			s.calls[which]++
			s.mu.Unlock()
			if *answer == nil || !(*answer)(w, r, try) {
				h(w, r)
			}
		}
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /v2/images", own(0, &s.create, func(w http.ResponseWriter, r *http.Request) {
		id, fresh := s.createRecord(r)
		if !fresh {
			w.WriteHeader(http.StatusConflict)
			return
		}
		w.WriteHeader(http.StatusCreated)
		fmt.Fprintf(w, `{"id": %q, "status": "queued"}`, id)
	}))
	mux.HandleFunc("PUT /v2/images/{id}/file", own(1, &s.put, func(w http.ResponseWriter, r *http.Request) {
		b, err := io.ReadAll(r.Body)
		s.mu.Lock()
		defer s.mu.Unlock()
		status := http.StatusNoContent
		if n := len(s.created) - 1; n < len(statuses) {
			status = statuses[n]
		}
		if err == nil && status == http.StatusNoContent {
			s.data[r.PathValue("id")] = corrupt(b)
		}
		w.WriteHeader(status)
	}))
	mux.HandleFunc("GET /v2/images/{id}", own(2, &s.show, func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		id := r.PathValue("id")
		b, there := s.data[id]
		switch {
		case there:
			sum := sha512.Sum512(b)
			_ = json.NewEncoder(w).Encode(map[string]any{"id": id, "status": "active", "size": len(b), "os_hash_algo": "sha512", "os_hash_value": hex.EncodeToString(sum[:])})
		case slices.Contains(s.created, id) && !slices.Contains(s.deleted, id):
			fmt.Fprintf(w, `{"id": %q, "status": "queued"}`, id)
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	mux.HandleFunc("DELETE /v2/images/{id}", own(3, &s.remove, func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		id := r.PathValue("id")
		if !slices.Contains(s.created, id) || slices.Contains(s.deleted, id) {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		s.deleted = append(s.deleted, id)
		w.WriteHeader(http.StatusNoContent)
	}))
	mux.HandleFunc("PUT /glimpse/v1/images/{id}/parts", s.receiveFirstPart)
	mux.HandleFunc("PUT /glimpse/v1/images/{id}/parts/{part}", s.receivePart)
	s.Server = httptest.NewServer(mux)
	t.Cleanup(s.Close)
	return s
}

// createRecord creates the requested image. It returns false if its id was used before.
func (s *service) createRecord(r *http.Request) (id string, fresh bool) {
	var a struct{ ID string }
	_ = json.NewDecoder(r.Body).Decode(&a)
	s.mu.Lock()
	defer s.mu.Unlock()
	if a.ID == "" {
		a.ID = fmt.Sprint("image-", len(s.created))
	}
	if slices.Contains(s.created, a.ID) {
		return a.ID, false
	}
	s.created = append(s.created, a.ID)
	return a.ID, true
}

// remainingImages returns the ids of the images that were not deleted.
func (s *service) remainingImages() (ids []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range s.created {
		if !slices.Contains(s.deleted, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// dropConnection closes the connection without a response.
func dropConnection(w http.ResponseWriter) {
	c, _, err := w.(http.Hijacker).Hijack()
	if err == nil {
		c.Close()
	}
}

// newPush returns a push of the data, as a stream or as a file.
func (s *service) newPush(t *testing.T, data []byte, stream bool) Config {
	t.Helper()
	session, err := imageapi.Open(t.Context(), imageapi.Login{Endpoint: s.URL})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(session.Close)
	p := Config{Session: session, Nodes: []imageapi.Node{{URL: s.URL}}, Attributes: map[string]any{}, StallTimeout: time.Minute, Progress: func(int64) {}}
	if stream {
		p.Stream = bytes.NewReader(data)
	} else {
		p.File, p.Size = bytes.NewReader(data), int64(len(data))
	}
	return p
}

// A failed push deletes its image. It tries again only if the service was unavailable.
func TestFailedPushDeletesImage(t *testing.T) {
	same := func(b []byte) []byte { return b }
	for name, c := range map[string]struct {
		statuses []int
		corrupt  func([]byte) []byte
		stream   bool
		code     imageapi.Code
		made     int
	}{
		"success":                   {nil, same, false, 0, 1},
		"success with a stream":     {nil, same, true, 0, 1},
		"unavailable at first":      {[]int{503}, same, false, 0, 2},
		"unavailable":               {[]int{503, 503, 503, 503}, same, false, imageapi.Unreachable, 3},
		"unavailable with a stream": {[]int{503}, same, true, imageapi.Unreachable, 1},
		"refused":                   {[]int{415}, same, false, imageapi.Failed, 1},
		"access denied":             {[]int{403}, same, false, imageapi.NotAllowed, 1},
		"other data stored":         {nil, func(b []byte) []byte { b[0] ^= 1; return b }, false, imageapi.WrongData, 1},
		"less data stored":          {nil, func(b []byte) []byte { return b[1:] }, false, imageapi.WrongData, 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := newService(t, c.statuses, c.corrupt)
			data := bytes.Repeat([]byte("data"), 100_000)
			p := s.newPush(t, data, c.stream)
			m, proof, err := p.Run(t.Context())
			if imageapi.CodeOf(err) != c.code || (err == nil) != (c.code == 0) {
				t.Errorf("%v", err)
			}
			if err == nil && (proof != "sha512" || !bytes.Equal(s.data[m.ID], data)) {
				t.Errorf("hash %q, %d bytes stored", proof, len(s.data[m.ID]))
			}
			left := len(s.created) - len(s.deleted)
			if len(s.created) != c.made || (left == 1) != (err == nil) || left > 1 {
				t.Errorf("created %v, deleted %v", s.created, s.deleted)
			}
		})
	}
}

// The simulated service does not know the requests for parts.
func TestFileIsSentInOneRequestToOtherServices(t *testing.T) {
	s := newService(t, nil, func(b []byte) []byte { return b })
	data := bytes.Repeat([]byte("data"), 5<<20)
	p := s.newPush(t, data, false)
	p.Streams = 4
	var progress atomic.Int64
	p.Progress = func(n int64) { progress.Add(n) }
	m, proof, err := p.Run(t.Context())
	if err != nil || proof != "sha512" || !bytes.Equal(s.data[m.ID], data) {
		t.Errorf("%v, hash %q, %d bytes stored", err, proof, len(s.data[m.ID]))
	}
	if progress.Load() != int64(len(data)) {
		t.Errorf("progress %d, want %d", progress.Load(), len(data))
	}
}

// If the file becomes shorter during the push, the error is local and the push is not
// repeated.
func TestTruncatedFileIsNotRetried(t *testing.T) {
	s := newService(t, nil, func(b []byte) []byte { return b })
	p := s.newPush(t, make([]byte, 1000), false)
	p.Size = 2000
	_, _, err := p.Run(t.Context())
	if imageapi.CodeOf(err) != imageapi.Failed || err.Error() != "can't read the file: it has become shorter" || len(s.created) != 1 || len(s.deleted) != 1 {
		t.Errorf("%v; created %v, deleted %v", err, s.created, s.deleted)
	}
}

// A service with store_as: raw stores the raw disk in the file. The record then has the hash of the file as a property.
func TestPushComparesHashOfUploadedFile(t *testing.T) {
	c := Config{Attributes: map[string]any{"disk_format": "qcow2"}}
	sum := sha512.Sum512([]byte("data"))
	raw, size := "raw", int64(100)
	m := imageapi.Image{DiskFormat: &raw, Size: &size, UploadedHash: "sha512:" + hex.EncodeToString(sum[:])}
	if algo, err := c.verifyHash(t.Context(), m, 4, sum[:]); algo != "sha512" || err != nil {
		t.Errorf("%q, %v", algo, err)
	}
	if _, err := c.verifyHash(t.Context(), m, 4, make([]byte, 64)); imageapi.CodeOf(err) != imageapi.WrongData {
		t.Errorf("another hash: %v", err)
	}
	m.UploadedHash = "" // with hash_after_upload
	if algo, err := c.verifyHash(t.Context(), m, 4, sum[:]); algo != "" || err != nil {
		t.Errorf("without a hash: %q, %v", algo, err)
	}
}

// A service can need hours to convert a large disk.
func TestPushWaitsWhileTheServiceStoresTheData(t *testing.T) {
	defer func(d time.Duration) { answerTimeout = d }(answerTimeout)
	answerTimeout = time.Millisecond
	s := newService(t, nil, bytes.Clone)
	s.show = func(w http.ResponseWriter, _ *http.Request, try int) bool {
		fmt.Fprintf(w, `{"status": %q}`, []string{"saving", "saving", "queued"}[try])
		return true
	}
	p := s.newPush(t, nil, false)
	p.StallTimeout = time.Millisecond
	ctx, cancel := context.WithCancelCause(t.Context())
	p.newStallTimer(ctx, "x", func() bool { return true }, cancel)
	<-ctx.Done()
	if s.calls[2] != 3 || !errors.Is(context.Cause(ctx), errStalled) {
		t.Errorf("%d requests, %v", s.calls[2], context.Cause(ctx))
	}
}
