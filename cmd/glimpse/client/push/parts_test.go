package push

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
)

// receiveFirstPart waits for the other parts of an image, and stores it.
func (s *service) receiveFirstPart(w http.ResponseWriter, r *http.Request) {
	if s.part == nil {
		w.WriteHeader(http.StatusNotFound)
		return
	}
	id := r.PathValue("id")
	data, err := io.ReadAll(r.Body)
	size, _ := strconv.Atoi(r.Header.Get("X-Glimpse-Image-Size"))
	for i := 1; err == nil && len(data) < size; {
		s.mu.Lock()
		b := s.parts[fmt.Sprint(id, "/", i)]
		s.mu.Unlock()
		if b != nil {
			data = append(data, b...)
			i++
			continue
		}
		select {
		case <-r.Context().Done():
			return
		case <-time.After(time.Millisecond):
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.data[id] = data
	w.WriteHeader(http.StatusNoContent)
}

func (s *service) receivePart(w http.ResponseWriter, r *http.Request) {
	part := r.PathValue("part")
	s.mu.Lock()
	try := s.tries[part]
	s.tries[part]++
	s.mu.Unlock()
	if s.part(w, r, part, try) {
		return
	}
	if b, err := io.ReadAll(r.Body); err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.parts[r.PathValue("id")+"/"+part] = b
		w.WriteHeader(http.StatusNoContent)
	}
}

// newPartsPush returns a push over 4 connections, and a function that returns its progress.
func (s *service) newPartsPush(t *testing.T) (p Config, data []byte, progress *atomic.Int64) {
	t.Helper()
	data = make([]byte, 6*imageapi.UploadPartSize+123)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(data)
	p, progress = s.newPush(t, data, false), new(atomic.Int64)
	p.Streams, p.Progress = 4, func(n int64) { progress.Add(n) }
	return p, data, progress
}

func TestBrokenPartIsSentAgain(t *testing.T) {
	s := newService(t, nil, func(b []byte) []byte { return b })
	s.part = func(w http.ResponseWriter, r *http.Request, part string, try int) bool {
		if try > 0 {
			return false
		}
		switch part {
		case "2": // the connection breaks in the middle
			_, _ = io.CopyN(io.Discard, r.Body, imageapi.UploadPartSize/2)
			dropConnection(w)
		case "3": // the response is lost
			_, _ = io.Copy(io.Discard, r.Body)
			dropConnection(w)
		case "4":
			_, _ = io.Copy(io.Discard, r.Body)
			w.WriteHeader(http.StatusServiceUnavailable)
		default:
			return false
		}
		return true
	}
	p, data, progress := s.newPartsPush(t)
	m, hash, err := p.Run(t.Context())
	if err != nil || hash != "sha512" || !bytes.Equal(s.data[m.ID], data) || progress.Load() != int64(len(data)) {
		t.Errorf("%v, hash %q, %d bytes stored, progress %d", err, hash, len(s.data[m.ID]), progress.Load())
	}
	if len(s.created) != 1 || s.calls[1] != 0 || s.tries["2"] != 2 || s.tries["3"] != 2 || s.tries["4"] != 2 || s.tries["5"] != 1 {
		t.Errorf("created %v, %d ordinary uploads, requests for each part %v", s.created, s.calls[1], s.tries)
	}
}

// A load balancer can send the parts to a node that does not know the upload.
func TestPushSendsOneRequestAfterPartsWereRefused(t *testing.T) {
	defer func(d time.Duration) { endTimeout = d }(endTimeout)
	endTimeout = 20 * time.Millisecond
	s := newService(t, nil, func(b []byte) []byte { return b })
	s.part = func(w http.ResponseWriter, r *http.Request, _ string, _ int) bool {
		_, _ = io.Copy(io.Discard, r.Body)
		w.WriteHeader(http.StatusConflict)
		return true
	}
	s.show = func(w http.ResponseWriter, _ *http.Request, try int) bool {
		if try == 1 { // the node has not yet noticed the end of the first request
			fmt.Fprint(w, `{"id": "own", "status": "saving"}`)
		}
		return try == 1
	}
	p, data, progress := s.newPartsPush(t)
	p.Attributes = map[string]any{"id": "own"}
	m, _, err := p.Run(t.Context())
	if err != nil || !bytes.Equal(s.data[m.ID], data) || progress.Load() != int64(len(data)) {
		t.Errorf("%v, %d bytes stored, progress %d", err, len(s.data[m.ID]), progress.Load())
	}
	if left := s.remainingImages(); len(s.created) != 1 || len(left) != 1 || s.calls[1] != 1 {
		t.Errorf("created %v, remaining %v, %d ordinary uploads", s.created, left, s.calls[1])
	}
}

// Behind a proxy that hides the end of a connection, the first image stays in the status saving.
func TestPushWithoutIDDoesNotWaitForItsFirstImage(t *testing.T) {
	s := newService(t, nil, func(b []byte) []byte { return b })
	s.show = func(http.ResponseWriter, *http.Request, int) bool {
		t.Error("the push waits for the image")
		return false
	}
	p, _, _ := s.newPartsPush(t)
	if (&partsUpload{Config: p, id: "first"}).acceptsPlainUpload(t.Context(), errPartsSpread) {
		t.Error("the push keeps the image")
	}
}

// The load balancer sends each request to the node with the fewest open requests. The second node has other clients.
func TestPartsGoOnlyToAddressOfOneNode(t *testing.T) {
	for name, c := range map[string]struct {
		otherClients       int64
		reachesNode, parts bool
	}{
		"idle nodes":          {0, false, false},
		"one busy node":       {4, false, false},
		"always the same one": {1000, false, true},
		"reachable node":      {0, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newService(t, nil, func(b []byte) []byte { return b })
			var open atomic.Int64
			s.Config.Handler.(*http.ServeMux).HandleFunc("/healthcheck", func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("X-Glimpse-Node", fmt.Sprint(open.Add(1) > c.otherClients+1))
				defer open.Add(-1)
				_, _ = io.Copy(io.Discard, r.Body)
			})
			node := httptest.NewServer(s.Config.Handler)
			defer node.Close()
			s.part = func(_ http.ResponseWriter, r *http.Request, _ string, _ int) bool {
				if c.reachesNode != ("http://"+r.Host == node.URL) {
					t.Errorf("a part went to %s", r.Host)
				}
				return false
			}
			p, data, _ := s.newPartsPush(t)
			if c.reachesNode {
				p.Nodes = append(p.Nodes, imageapi.Node{URL: node.URL})
			}
			warned := false
			p.Warn = func(string) { warned = true }
			m, _, err := p.Run(t.Context())
			if err != nil || !bytes.Equal(s.data[m.ID], data) || len(s.created) != 1 {
				t.Fatalf("%v, created %v", err, s.created)
			}
			if c.parts != (len(s.tries) > 0) || c.parts != (s.calls[1] == 0) || c.parts == warned {
				t.Errorf("parts %v, %d ordinary uploads, warning: %v", s.tries, s.calls[1], warned)
			}
		})
	}
}

func TestCancelledPushInPartsDeletesImage(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	s := newService(t, nil, func(b []byte) []byte { return b })
	s.part = func(_ http.ResponseWriter, _ *http.Request, part string, _ int) bool {
		if part == "5" {
			cancel()
		}
		return false
	}
	p, _, progress := s.newPartsPush(t)
	if _, _, err := p.Run(ctx); err == nil {
		t.Error("no error")
	}
	if left := s.remainingImages(); len(s.created) != 1 || len(left) != 0 || progress.Load() != 0 {
		t.Errorf("created %v, remaining %v, progress %d", s.created, left, progress.Load())
	}
}
