package upstream

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"sync"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/proxy/reports/history"
	"glimpse/registry/base/vfs"
)

func TestSkippedStartCountsOnlyAsRead(t *testing.T) {
	g := newGlance(t, 1<<20)
	n, read, forwarded := newTestNode(t, g, "n1", nil), 0, 0
	n.cfg.OnRead, n.cfg.OnForward = func(k int) { read += k }, func(k int) { forwarded += k }
	f, _, err := n.file("good")
	testkit.Must(t, err)
	header := http.Header{"X-Auth-Token": {"good"}, "Range": {"bytes=1000-"}}
	q := Request{Method: "GET", Target: filePath(imageID), Header: header, File: &f, From: 1000}
	resp, err := n.Forwarder.Forward(t.Context(), q)
	testkit.Must(t, err)
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	if err != nil || string(got) != g.data[1000:] || read != len(g.data) || forwarded != len(got) {
		t.Errorf("%d bytes, %d read, %d forwarded: %v", len(got), read, forwarded, err)
	}
}

// The Glance refuses ranges, so it sends the whole file again for evicted data.
func TestHistoryCountsRepeatedReads(t *testing.T) {
	const size = 1 << 20
	h := history.New(history.Config{
		Size: 1 << 20, Age: history.Week, FS: vfs.OS{}, Dir: t.TempDir(),
		Log: slog.New(slog.DiscardHandler),
	})
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { h.Run(ctx) })
	defer running.Wait()
	defer stop()
	g := newGlance(t, size)
	n := newTestNode(t, g, "n1", nil)
	n.cfg.History = h
	for range 2 {
		_, err := n.read("good", 0, -1)
		testkit.Must(t, err)
		n.waitForIdleCopy()
		n.Copies.removeIdleCopies(0)
		n.Cached.RemoveCached(imageID)
	}
	found, err := h.Search(ctx, history.Query{Kind: history.Fetch, SumBy: history.ByImage})
	testkit.Must(t, err)
	if s := found.Sums[imageID]; s.Bytes != g.sent.Load() || s.NotCached != (history.NotCached{Evicted: size}) {
		t.Errorf("the history has %+v, and the Glance has sent %d bytes", s, g.sent.Load())
	}
}
