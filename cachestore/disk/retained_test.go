package disk

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/evict"
)

// The tier has space for 10 chunks, so it retains at most 5.
func TestRetainedChunksAreNotEvicted(t *testing.T) {
	data := testData(1, 256<<10)
	d := openTier(t, t.TempDir(), 10*diskCost(len(data)))
	count := func(key chunk.Key) (n int) {
		for i := range 8 {
			if _, _, _, ok := d.Lookup(key, i); ok {
				n++
			}
		}
		return n
	}
	evictOthers := func(key chunk.Key) {
		t.Helper()
		for i := range 20 {
			writeChunk(t, d, key, i, data)
		}
		if chunks := int(d.Stats().Chunks); d.policy.Len() != chunks {
			t.Errorf("the policy knows %d chunks, but the tier has %d", d.policy.Len(), chunks)
		}
	}

	writeChunk(t, d, "early", 0, data)
	writeChunk(t, d, "early", 4, data) // the first chunk of the second extent
	d.Retain(map[chunk.Key][]bool{"early": {true, false}, "late": {true, true}})
	evictOthers("a")
	if _, _, _, ok := d.Lookup("early", 0); !ok || count("early") != 1 {
		t.Errorf("chunk 0 is on disk: %v; %d chunks, want only this one", ok, count("early"))
	}

	if !d.Admit("late", 0, len(data), snapshot) {
		t.Error("the full tier refuses a chunk that it would retain")
	}
	d.CancelReservation(len(data))
	for i := range 8 {
		writeChunk(t, d, "late", i, data)
	}
	evictOthers("b")
	if count("early") != 1 || count("late") != 4 {
		t.Errorf("%d and %d chunks, want 1 and 4: half of the tier", count("early"), count("late"))
	}

	d.RemoveObject("late")
	if n := d.RetainedBytes() / diskCost(len(data)); n != 1 {
		t.Errorf("%d chunks are retained after the removal of an object", n)
	}
	d.Retain(nil)
	evictOthers("c")
	if count("early") != 0 || d.RetainedBytes() != 0 {
		t.Errorf("%d chunks and %d bytes are still retained", count("early"), d.RetainedBytes())
	}
}

func countChunks(d *Tier, key chunk.Key) (n int) {
	have := make([]bool, 32)
	d.MarkPresent(key, have)
	for _, ok := range have {
		if ok {
			n++
		}
	}
	return n
}

// offerPopular writes chunks that outrank all new data.
func offerPopular(t *testing.T, d *Tier, key chunk.Key, count int) {
	t.Helper()
	for i := range count {
		for range 3 {
			d.Touch(key, i, wholeRead)
		}
		offerChunk(t, d, key, i, newData)
	}
}

// No call of Retain follows the starts, as during an outage of the database.
func TestRetainedChunksSurviveSmallerStart(t *testing.T) {
	for _, end := range []string{"stop", "crash"} {
		dir := t.TempDir()
		d := openTier(t, dir, 20*diskCost(testChunkBytes))
		for i := range 4 {
			offerChunk(t, d, "pinned", i, newData)
		}
		offerPopular(t, d, "popular", 16)
		d.savedAt = time.Time{}
		d.Check(t.Context())
		d.Retain(map[chunk.Key][]bool{"pinned": {true}})
		for _, size := range []int64{12, 8} {
			if end == "crash" {
				crashAfterCheck(t, d)
			}
			testkit.Must(t, d.Close(t.Context()))
			d = openTier(t, dir, size*diskCost(testChunkBytes))
			offerPopular(t, d, chunk.Key(fmt.Sprint("written before the pruner runs ", size)), 2)
			if prune(t, d); countChunks(d, "pinned") != 4 || d.Stats().Chunks != size {
				t.Errorf("%s, size %d: %d chunks, %d pinned", end, size, d.Stats().Chunks, countChunks(d, "pinned"))
			}
		}
		if d.Retain(nil); d.RetainedBytes() != 0 {
			t.Errorf("%s: %d bytes of an unpinned image are retained", end, d.RetainedBytes())
		}
	}
}

func TestOwnedChunksAreRetainedBeforeSecondCopies(t *testing.T) {
	for _, change := range []string{"restart", "reload"} {
		dir, size := t.TempDir(), 8*diskCost(testChunkBytes)
		d := openTier(t, dir, 20*diskCost(testChunkBytes))
		d.Retain(map[chunk.Key][]bool{"pinned": {true, true}})
		for i := range 8 {
			second := evict.Use{Purpose: chunk.ForPopular, Role: chunk.FurtherCopy}
			offerChunk(t, d, "pinned", i, []evict.Use{second, newData}[i%2])
		}
		offerPopular(t, d, "popular", 12)
		if d.SetLimits(Limits{Size: size}); change == "restart" {
			testkit.Must(t, d.Close(t.Context()))
			d = openTier(t, dir, size)
		}
		prune(t, d)
		have := make([]bool, 8)
		if d.MarkPresent("pinned", have); !slices.Equal(have, slices.Repeat([]bool{false, true}, 4)) {
			t.Errorf("after a %s, the tier has these chunks: %v", change, have)
		}
	}
}
