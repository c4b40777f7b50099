package sim

import (
	"strings"
	"testing"
	"testing/synctest"

	"glimpse/bench/testkit"
	"glimpse/cachestore/disk"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func replayStore(t *testing.T, trace Trace, memory, onDisk int) (r Result) {
	synctest.Test(t, func(t *testing.T) {
		var err error
		r, err = ReplayStore(t.Context(), trace, memory, onDisk)
		testkit.Must(t, err)
	})
	return r
}

// memorySize returns the part of a cache that is in memory, in chunks.
func memorySize(size int) int { return max(16, size/20) }

func TestStoreBeatsLRU(t *testing.T) {
	trace := Popularity(1, 600)
	size := trace.Footprint() / 10
	got, lru := replayStore(t, trace, memorySize(size), size-memorySize(size)), replay(trace, newLRUCache(size))
	if got.Hits() < lru.Hits+0.04 || got.Written > got.Missed*101/100 {
		t.Errorf("the store is no better than LRU with hits %.3f, or writes more than it fetches: %v", lru.Hits, got)
	}
}

// If the cache has space for all images, the origin sends each chunk once.
func TestLargeCacheReadsOriginOnce(t *testing.T) {
	trace := Popularity(4, 100)
	foot := trace.Footprint()
	trace.Requests = append(trace.Requests, trace.Requests...)
	got := replayStore(t, trace, 64, int(float64(foot)/disk.DefaultLowMark)+64)
	if got.Missed != foot {
		t.Errorf("the origin sent %d chunks, want %d", got.Missed, foot)
	}
}

func TestMalformedLogIsRefused(t *testing.T) {
	for _, line := range []string{"t i 0 1", "t i 5 6 10", "t i -1 1 10", "t i 0 0 10", "t i x 1 10"} {
		if _, err := ReadLog("log", strings.NewReader(line), 1); err == nil {
			t.Errorf("%q was accepted", line)
		}
	}
}
