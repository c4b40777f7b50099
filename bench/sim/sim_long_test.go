//go:build long

package sim

import (
	"math"
	"os"
	"testing"
)

// checkAgainstLRU replays a trace with a cache of a tenth of the trace's footprint. A
// twentieth of the cache is in memory.
func checkAgainstLRU(t *testing.T, trace Trace) {
	t.Helper()
	foot := trace.Footprint()
	size := foot / 10
	memory := memorySize(size)
	got := replayStore(t, trace, memory, size-memory)
	lru, model := replay(trace, newLRUCache(size)), replay(trace, newTwoTiers(size))
	t.Logf("%s: %d reads of %d chunks, footprint %d, cache %d of which %d in memory", trace.Name, len(trace.Requests), got.Served, foot, size, memory)
	t.Logf("Glimpse: %v", got)
	t.Logf("LRU: hits %.3f, %.2f points less; model of Glimpse: hits %.3f", lru.Hits, 100*(got.Hits()-lru.Hits), model.Hits)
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
	if math.Abs(got.Hits()-model.Hits) > 0.01 {
		t.Errorf("the model has a hit ratio of %.3f, the store has %.3f", model.Hits, got.Hits())
	}
	if got.Writes() > 0.1 {
		t.Errorf("%.3f chunks written to disk per served chunk, want at most 0.1", got.Writes())
	}
}

func TestCacheBeatsLRUOnPopularImages(t *testing.T) { checkAgainstLRU(t, Popularity(1, 2500)) }

func TestCacheBeatsLRUInBootStorms(t *testing.T) { checkAgainstLRU(t, Storms(2, 60)) }

func TestCacheBeatsLRUOnChangingImages(t *testing.T) { checkAgainstLRU(t, Churn(3, 4000)) }

func TestCacheBeatsLRUOnAccessLog(t *testing.T) {
	name := os.Getenv("GLIMPSE_SIM_LOG")
	if name == "" {
		name = "testdata/access.log"
	}
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	trace, err := ReadLog(name, f, 64<<20)
	if err != nil {
		t.Fatal(err)
	}
	checkAgainstLRU(t, trace)
}
