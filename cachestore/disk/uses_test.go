package disk

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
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

// crashAfterCheck ends a tier without a clean stop, after a periodic check.
func crashAfterCheck(t *testing.T, d *Tier) {
	t.Helper()
	d.savedAt = time.Time{}
	d.Check(t.Context())
	d.closed.Store(true)
	testkit.Must(t, d.unlock())
}

// moveSavedTime changes the file of uses as if the clock had been wrong.
func moveSavedTime(t *testing.T, dir string, by time.Duration) {
	t.Helper()
	le, file := binary.LittleEndian, filepath.Join(dir, usesFile)
	b, err := os.ReadFile(file)
	testkit.Must(t, err)
	b = b[:len(b)-4]
	le.PutUint64(b[len(usesHeader):], uint64(time.Now().Add(by).Unix()))
	testkit.Must(t, os.WriteFile(file, le.AppendUint32(b, checksum(b)), 0o600))
}

func TestOnlyTimeInServiceIsIdleTime(t *testing.T) {
	const day = 24 * time.Hour
	for _, by := range []time.Duration{-14 * day, 14 * day, -20000 * day} {
		for _, end := range []string{"stop", "crash"} {
			synctest.Test(t, func(t *testing.T) {
				dir := t.TempDir()
				d := openTier(t, dir, 1<<30)
				offerChunk(t, d, "old", 0, newData)
				for range 3 {
					time.Sleep(day)
					offerChunk(t, d, "other", 0, newData)
					if end == "crash" {
						crashAfterCheck(t, d)
					}
					testkit.Must(t, d.Close(t.Context()))
					time.Sleep(5 * day)
					moveSavedTime(t, dir, by)
					d = openTier(t, dir, 1<<30)
				}
				if _, idle, _ := d.policy.Lookup(chunkID{hashKey("old"), 0}); idle.Round(time.Hour) != 3*day {
					t.Errorf("%s, clock wrong by %s: idle for %s after three days in service", end, by, idle)
				}
				testkit.Must(t, d.Close(t.Context()))
			})
		}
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
			crashAfterCheck(t, d)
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
