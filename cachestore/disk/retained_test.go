package disk

import (
	"testing"

	"glimpse/cachestore/chunk"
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
