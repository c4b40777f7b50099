package routing

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cluster/placement"
)

func TestOnlyValidReportsOfReadsCount(t *testing.T) {
	for report, want := range map[string]chunk.Reads{
		`[{"key": "k", "index": 1, "reads": 7, "later": true}]`:      7,
		`[{"key": "k", "index": -1, "reads": 7}]`:                    0,
		`[{"key": "k", "reads": 70000}]`:                             0,
		`[{"key": "` + strings.Repeat("k", 2000) + `", "reads": 7}]`: 0,
		`{`: 0,
	} {
		var got chunk.Reads
		err := New(Config{}).ReceiveReport([]byte(report), func(_ chunk.Key, _ int, v chunk.Visit) { got += v.Reads })
		if got != want || (err == nil) != (want > 0) {
			t.Errorf("%.60s: %d reads, %v", report, got, err)
		}
	}
}

// A read on any node reaches the owner in its zone and the home owner once, also if the reader is one of them.
func TestReadsAreReportedToOtherOwners(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := settle(t, int(small.ChunkSize), members(4, "a", "b")...)
		defer w.close()
		var mu sync.Mutex
		var told []string
		var senders sync.WaitGroup
		defer senders.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		deliver := func(_ context.Context, to placement.Node, report []byte) error {
			return w.nodes[to.ID].r.ReceiveReport(report, func(chunk.Key, int, chunk.Visit) {
				mu.Lock()
				defer mu.Unlock()
				told = append(told, to.ID)
			})
		}
		for _, n := range w.nodes {
			senders.Go(func() { n.r.SendReports(ctx, deliver) })
		}
		for id, n := range w.nodes {
			n.r.ReportReads(w.object(), 0, chunk.Visit{Reads: chunk.OneRead, Began: time.Now(), Ended: time.Now()})
			time.Sleep(10 * reportInterval)
			zone, home := n.r.ownersOf(w.object(), 0)
			want := slices.DeleteFunc(slices.Compact([]string{zone, home}), func(o string) bool { return o == id })
			mu.Lock()
			if !slices.Equal(told, want) {
				t.Errorf("a read on %s is reported to %v, want %v", id, told, want)
			}
			told = nil
			mu.Unlock()
		}
	})
}
