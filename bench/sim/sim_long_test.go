//go:build long

package sim

import (
	"bytes"
	"os"
	"testing"

	"glimpse/bench/testkit"
)

// checkAgainstLRU replays a trace with a cache of a tenth of the trace's footprint. A
// twentieth of the cache is in memory.
func checkAgainstLRU(t *testing.T, trace Trace) {
	t.Helper()
	foot := trace.Footprint()
	size := foot / 10
	memory := memorySize(size)
	got := replayStore(t, trace, memory, size-memory)
	lru := replay(trace, newLRUCache(size))
	t.Logf("%s: %d reads of %d chunks, footprint %d, cache %d of which %d in memory", trace.Name, len(trace.Requests), got.Served, foot, size, memory)
	t.Logf("Glimpse: %v", got)
	t.Logf("LRU: hits %.3f, %.2f points less", lru.Hits, 100*(got.Hits()-lru.Hits))
	// The hashes in the cache are random, which changes the hit ratio by up to 0.2 points. On changing
	// images, the mean lead is 8 points. So the limit is lower, and a low hit ratio counts only if the
	// mean of three replays is also low.
	const lead = 0.078
	hits := got.Hits()
	if hits < lru.Hits+lead {
		hits = (hits + replayStore(t, trace, memory, size-memory).Hits() + replayStore(t, trace, memory, size-memory).Hits()) / 3
	}
	if hits < lru.Hits+lead {
		t.Errorf("the hit ratio is only %.2f points higher than with LRU, want %.1f", 100*(hits-lru.Hits), 100*lead)
	}
	if got.Written > got.Missed {
		t.Errorf("%d chunks were written to disk, but only %d fetched", got.Written, got.Missed)
	}
}

func TestCacheBeatsLRUOnPopularImages(t *testing.T) { checkAgainstLRU(t, Popularity(1, 2500)) }

func TestCacheBeatsLRUInBootStorms(t *testing.T) { checkAgainstLRU(t, Storms(2, 60)) }

func TestCacheBeatsLRUOnChangingImages(t *testing.T) { checkAgainstLRU(t, Churn(3, 4000)) }

func TestCacheBeatsLRUOnAccessLog(t *testing.T) {
	log := sampleLog()
	if name := os.Getenv("GLIMPSE_SIM_LOG"); name != "" {
		var err error
		log, err = os.ReadFile(name)
		testkit.Must(t, err)
	}
	trace, err := ReadLog("access log", bytes.NewReader(log), extentSize)
	testkit.Must(t, err)
	checkAgainstLRU(t, trace)
}
