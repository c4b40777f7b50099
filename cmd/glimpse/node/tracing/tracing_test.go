package tracing

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"runtime/pprof"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"glimpse/backends"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A node continues while the collector hangs, and ends within seconds.
func TestRequestsDoNotWaitForCollector(t *testing.T) {
	called, released := make(chan struct{}, 10), make(chan struct{})
	s := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { called <- struct{}{}; <-released }))
	defer s.Close()
	defer close(released)
	tracer, err := New(t.Context(), Config{Endpoint: s.URL, Ratio: 1, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	start := tracer.StartRequest()
	for range 10_000 { // more than the queue holds
		_, end := start(t.Context(), "GET /v2/images", func(string) string { return "" })
		end([]slog.Attr{slog.Int("status", 200)})
	}
	<-called
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := tracer.Close(ctx); err != nil {
		t.Error(err)
	}
	var stacks strings.Builder
	if err := pprof.Lookup("goroutine").WriteTo(&stacks, 1); err != nil || strings.Contains(stacks.String(), "UploadTraces") {
		t.Errorf("the tracer still sends after Close: %v\n%s", err, &stacks)
	}
}

// One invalid text would otherwise make the collector lose a whole batch.
func TestSpanOfPathWithInvalidTextIsSent(t *testing.T) {
	var got atomic.Int32
	s := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { got.Add(1) }))
	defer s.Close()
	tracer, err := New(t.Context(), Config{Endpoint: s.URL, Ratio: 1, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	_, end := tracer.StartRequest()(t.Context(), "GET /v2/images/{id}", func(string) string { return "\xff" })
	end([]slog.Attr{slog.String("path", "/v2/images/\xff"), slog.String("error", "\xff")})
	if err := tracer.Close(t.Context()); err != nil || got.Load() != 1 {
		t.Errorf("%d requests, %v", got.Load(), err)
	}
}

func TestLogTellsOnceThatCollectorIsAway(t *testing.T) {
	var status atomic.Int32
	status.Store(http.StatusServiceUnavailable)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(int(status.Load())) }))
	defer s.Close()
	var log bytes.Buffer
	c := newCollector(s.URL, slog.New(slog.NewTextHandler(&log, nil)))
	defer c.http.CloseIdleConnections()
	for _, next := range []int32{503, 503, 200, 200} {
		status.Store(next)
		if err := c.UploadTraces(t.Context(), nil); err != nil {
			t.Error(err)
		}
	}
	if text := log.String(); strings.Count(text, "\n") != 2 || !strings.Contains(text, "the server answers 503") || !strings.Contains(text, "accepts traces again") {
		t.Error(text)
	}
}

func TestNothingIsWrappedWithoutCollector(t *testing.T) {
	none, err := New(t.Context(), Config{})
	if err != nil {
		t.Fatal(err)
	}
	if none.StartRequest() != nil || none.FetchContext() != nil || none.Store("s", nil) != nil || none.Peers(nil) != nil || none.LocalCache(nil) != nil || none.Images(nil) != nil || none.Authenticator(nil) != nil {
		t.Error("tracing costs time although it is off")
	}
	if err := none.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

// brokenStore counts the attempts to read from it.
type brokenStore struct {
	backends.Store
	calls int
}

func (s *brokenStore) Open(context.Context, backends.Locator, string, int64, int64) (io.ReadCloser, error) {
	s.calls++
	return nil, backends.ErrUnavailable
}

// A reader with another copy doesn't wait for the retries of a broken store.
func TestTracedStoreCanSkipRetries(t *testing.T) {
	broken := &brokenStore{}
	s := backends.WithoutRetries((&Tracer{}).Store("s", backends.Retry(broken, backends.Retries{Max: 1, Initial: time.Millisecond})))
	if _, err := s.Open(t.Context(), backends.Locator{}, "", 0, -1); err == nil || broken.calls != 1 {
		t.Errorf("%d attempts, %v", broken.calls, err)
	}
}
