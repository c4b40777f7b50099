//go:build long

package sim

import (
	"bytes"
	"os"
	"testing"

	"glimpse/bench/testkit"
)

// checkAgainstLRU replays a trace with a cache of a tenth of the trace's footprint. A
// twentieth of the cache is in memory. formerHits are those of 0.7.0, whose full disks refused all new data.
func checkAgainstLRU(t *testing.T, trace Trace, formerHits float64) {
	t.Helper()
	foot := trace.Footprint()
	size := foot / 10
	memory := memorySize(size)
	got := replayStore(t, trace, memory, size-memory)
	lru := replay(trace, newLRUCache(size))
	t.Logf("%s: %d reads of %d chunks, footprint %d, cache %d of which %d in memory", trace.Name, len(trace.Requests), got.Served, foot, size, memory)
	t.Logf("Glimpse: %v", got)
	t.Logf("LRU: hits %.3f, %.2f points less", lru.Hits, 100*(got.Hits()-lru.Hits))
	if got.Hits() < lru.Hits+0.07 || got.Hits() < formerHits-0.02 {
		t.Errorf("want 7 points more hits than LRU, and at most 2 points fewer than %.3f", formerHits)
	}
	if got.Written > got.Missed*101/100 {
		t.Errorf("%d chunks were written to disk, but only %d fetched", got.Written, got.Missed)
	}
}

func TestCacheBeatsLRUOnPopularImages(t *testing.T) { checkAgainstLRU(t, Popularity(1, 2500), 0.495) }

func TestCacheBeatsLRUInBootStorms(t *testing.T) { checkAgainstLRU(t, Storms(2, 60), 0.247) }

func TestCacheBeatsLRUOnChangingImages(t *testing.T) { checkAgainstLRU(t, Churn(3, 4000), 0.388) }

func TestCacheBeatsLRUOnAccessLog(t *testing.T) {
	log, formerHits := sampleLog(), 0.307
	if name := os.Getenv("GLIMPSE_SIM_LOG"); name != "" {
		formerHits = 0
		var err error
		log, err = os.ReadFile(name)
		testkit.Must(t, err)
	}
	trace, err := ReadLog("access log", bytes.NewReader(log), extentSize)
	testkit.Must(t, err)
	checkAgainstLRU(t, trace, formerHits)
}
