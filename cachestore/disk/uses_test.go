package disk

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/blake3"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/evict"
)

var (
	newData   = evict.Use{Purpose: chunk.ForLater, Role: chunk.Owned}
	snapshot  = evict.Use{Purpose: chunk.ForArchive, Role: chunk.Owned}
	wholeRead = evict.Use{Reads: chunk.OneRead}
)

func offerChunk(t *testing.T, d *Tier, key chunk.Key, index int, u evict.Use) {
	t.Helper()
	if data := testData(1, testChunkBytes); d.Admit(key, index, len(data), u) {
		testkit.Must(t, d.WriteChunk(t.Context(), key, index, data, blake3.Sum256(data)))
	}
}

func TestUsesSurviveRestart(t *testing.T) {
	for _, end := range []string{"stop", "crash", "damaged file", "lost file"} {
		dir := t.TempDir()
		d, file := openTier(t, dir, 1<<30), filepath.Join(dir, usesFile)
		offerChunk(t, d, "upload", 0, snapshot)
		testkit.Must(t, d.RenameObject("upload", "snapshot"))
		offerChunk(t, d, "popular", 3, newData)
		d.Touch("popular", 3, wholeRead)
		d.Touch("popular", 3, wholeRead)
		if end == "crash" {
			d.savedAt = time.Time{}
			d.Check(t.Context())
			d.closed.Store(true)
			testkit.Must(t, d.unlock())
		}
		testkit.Must(t, d.Close(t.Context()))
		want := [2]chunk.Purpose{chunk.ForLater, chunk.ForLater}
		switch end {
		case "damaged file":
			testkit.Must(t, os.Truncate(file, 80))
		case "lost file":
			testkit.Must(t, os.Remove(file))
		default:
			want = [2]chunk.Purpose{chunk.ForArchive, chunk.ForPopular}
		}
		d = openTier(t, dir, 1<<30)
		for i, key := range []chunk.Key{"snapshot", "popular"} {
			if got, _ := d.PurposeOf(key); got != want[i] {
				t.Errorf("%s: %s has the purpose %d, want %d", end, key, got, want[i])
			}
		}
	}
}

func TestImageThatCannotFitKeepsFixedPart(t *testing.T) {
	d := openPrunedTier(t)
	for i := range 14 {
		offerChunk(t, d, "old", i, newData)
	}
	for i := range 60 {
		offerChunk(t, d, "huge", i, newData)
		prune(t, d)
	}
	have := make([]bool, 60)
	if d.MarkPresent("huge", have); d.Stats().Chunks != 14 || slices.Contains(have[19:], true) || !have[13] {
		t.Errorf("the tier has these chunks: %v", have)
	}
}
