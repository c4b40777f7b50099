package upstream

import (
	"context"
	"log/slog"
	"sync"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cachestore/vfs"
	"glimpse/proxy/history"
)

// The Glance refuses ranges, so it sends the whole file again for evicted data.
func TestHistoryCountsRepeatedReads(t *testing.T) {
	const size = 1 << 20
	h := history.New(history.Config{
		Options: history.Options{Size: 1 << 20, Age: history.Week}, FS: vfs.OS{}, Dir: t.TempDir(),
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
		n.removeIdleCopies(0)
		n.RemoveCached(imageID)
	}
	found, err := h.Search(ctx, history.Query{Kind: history.Fetch, SumBy: history.ByImage})
	testkit.Must(t, err)
	if s := found.Sums[imageID]; s.Bytes != g.sent.Load() || s.NotCached != (history.NotCached{Evicted: size}) {
		t.Errorf("the history has %+v, and the Glance has sent %d bytes", s, g.sent.Load())
	}
}
