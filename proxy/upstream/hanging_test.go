package upstream

import (
	"context"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

// simulateTwoNodes runs test with a reader and a second node. The first requests for the file get the given handlers.
func simulateTwoNodes(t *testing.T, first []http.HandlerFunc, test func(t *testing.T, l *line, reader, other *node)) {
	l := &line{glance: newGlance(t, 4<<20), firstDownloads: first}
	synctest.Test(t, func(t *testing.T) {
		nodes := new(sync.Map)
		reader, other := l.connect(t, "n1", testPeers{"n1", nodes}), l.connect(t, "n2", testPeers{"n2", nodes})
		nodes.Store("n1", reader)
		nodes.Store("n2", other)
		test(t, l, reader, other)
	})
}

func hang(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func hangAfterHeader(w http.ResponseWriter, r *http.Request) {
	w.(http.Flusher).Flush()
	hang(w, r)
}

// downloadAfter starts a download after a delay. The result waits for the download, and returns the time of its end.
func (n *node) downloadAfter(delay time.Duration, want string) func() time.Duration {
	began, ended := time.Now(), make(chan time.Duration, 1)
	time.AfterFunc(delay, func() {
		got, err := n.read("good", 0, -1)
		if err != nil || got != want {
			n.t.Errorf("the download after %s: %d bytes, %v", delay, len(got), err)
		}
		ended <- time.Since(began)
	})
	return func() time.Duration { return <-ended }
}

func TestLaterClientDoesNotWaitForHangingRequest(t *testing.T) {
	for _, fault := range []http.HandlerFunc{hang, hangAfterHeader} {
		for _, delay := range []time.Duration{5 * time.Second, 4 * time.Minute} {
			for i := range 2 {
				simulateTwoNodes(t, []http.HandlerFunc{fault}, func(t *testing.T, l *line, reader, other *node) {
					first := reader.downloadAfter(0, l.data)
					later := []*node{reader, other}[i].downloadAfter(delay, l.data)
					took := max(first(), later())
					if took > max(delay, 90*time.Second)+5*time.Second || l.downloads.Load() != 2 {
						t.Errorf("node %d after %s: %d requests in %s", i, delay, l.downloads.Load(), took)
					}
					if time.Sleep(time.Second); l.running.Load() > 0 {
						t.Error("the hanging request stays open")
					}
				})
			}
		}
	}
}

func TestSlowStoreKeepsFirstRequest(t *testing.T) {
	refuse := func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) }
	redirect := func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusFound) }
	reject := func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadRequest) }
	for name, c := range map[string]struct {
		firstByte, busy time.Duration
		handlers        []http.HandlerFunc
		requests        int64
	}{
		"65 s":          {firstByte: 65 * time.Second, requests: 1},
		"5 minutes":     {firstByte: 5 * time.Minute, requests: 2},
		"a busy Glance": {firstByte: 5 * time.Minute, busy: 4 * time.Minute, requests: 1},
		"answers without data": {
			firstByte: 4 * time.Minute, handlers: []http.HandlerFunc{nil, redirect, reject}, requests: 3,
		},
		"a volume for one": {firstByte: 4 * time.Minute, handlers: []http.HandlerFunc{nil, refuse, refuse}, requests: 3},
	} {
		simulateTwoNodes(t, c.handlers, func(t *testing.T, l *line, reader, other *node) {
			l.firstByte = c.firstByte
			time.AfterFunc(time.Minute+time.Second, func() { l.setBusy(c.busy) })
			clients := []func() time.Duration{reader.downloadAfter(0, l.data)}
			for delay := 10 * time.Second; delay < c.firstByte; delay += 10 * time.Second {
				clients = append(clients, other.downloadAfter(delay, l.data))
			}
			for _, wait := range clients {
				if took := wait(); took > c.firstByte+5*time.Second {
					t.Errorf("%s: a download has ended after %s", name, took)
				}
			}
			if l.downloads.Load() != c.requests || l.sent.Load() > int64(len(l.data))+16<<10 {
				t.Errorf("%s: %d requests with %d bytes", name, l.downloads.Load(), l.sent.Load())
			}
		})
	}
}

func TestResumedCopyRepeatsRequestThatStops(t *testing.T) {
	simulateLine(t, func(t *testing.T, l *line, n *node) {
		cached := n.cache.NewLevel("cached", n.Readers)
		n.cfg.OpenCached = func(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
			return cached.OpenResident(ctx, o, off, n, func(int) bool { return false })
		}
		l.ranges.Store(true)
		l.perPiece = time.Second
		_, err := n.read("good", 0, 3<<20)
		testkit.Must(t, err)
		n.loseCopy()
		time.Sleep(2 * time.Second)
		l.stopsRange.Store(true)
		if took := n.downloadAfter(0, l.data)(); took > 2*time.Minute || l.stopsRange.Load() {
			t.Errorf("the download took %s", took)
		}
	})
}

// stoppingWriter sends one piece, and then hangs.
type stoppingWriter struct {
	http.ResponseWriter
	r *http.Request
}

func (w stoppingWriter) Write(p []byte) (int, error) {
	n, _ := w.ResponseWriter.Write(p)
	hangAfterHeader(w.ResponseWriter, w.r)
	return n, w.r.Context().Err()
}
