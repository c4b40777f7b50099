package sim

import (
	"math"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cachestore/disk"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func replayStore(t *testing.T, trace Trace, memory, onDisk int) (r Result) {
	testkit.Simulate(t, func(t *testing.T) {
		var err error
		r, err = ReplayStore(t.Context(), trace, memory, onDisk)
		testkit.Must(t, err)
	})
	return r
}

// The cache has a tenth of a trace's footprint.
func TestModelBeatsLRU(t *testing.T) {
	traces, err := Traces()
	testkit.Must(t, err)
	for _, trace := range traces {
		size := trace.Footprint() / 10
		if model, lru := replay(trace, newTwoTiers(size)), replay(trace, newLRUCache(size)); model.Hits < lru.Hits+0.07 {
			t.Errorf("%s: the hit ratio is %.3f, and %.3f with LRU", trace.Name, model.Hits, lru.Hits)
		}
	}
}

func TestStoreFollowsItsModel(t *testing.T) {
	trace := Popularity(1, 600)
	size := trace.Footprint() / 10
	got := replayStore(t, trace, memorySize(size), size-memorySize(size))
	model, lru := replay(trace, newTwoTiers(size)), replay(trace, newLRUCache(size))
	t.Logf("store: %v; model: hits %.3f; LRU: hits %.3f", got, model.Hits, lru.Hits)
	if math.Abs(got.Hits()-model.Hits) > 0.02 || got.Hits() < lru.Hits+0.04 || got.Writes() > 0.15 {
		t.Error("the store differs from its model, is no better than LRU, or writes too much")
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
