package pull

import (
	"path/filepath"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

// Each connection breaks before a whole chunk has arrived.
func TestDownloadContinuesWithinChunk(t *testing.T) {
	o := newTestImage(t, chunkSize, 1)
	c, _ := o.config(o.serve(cutAfter(chunkSize*2/3)), o.serve(cutAfter(chunkSize*2/3)))
	out := filepath.Join(t.TempDir(), "out")
	_, err := c.DownloadToFile(t.Context(), out)
	testkit.Must(t, err)
	o.checkFile(out)
}

// On a slow link, all chunks need some time. A chunk is only requested again if it needs longer than the others.
func TestChunksCrossSlowLinkOnce(t *testing.T) {
	s := newScheduler([]bool{true, true}, 1)
	now := time.Now()
	first, _ := s.pickTaskLocked(now)
	first.chunkStarted = now.Add(-10 * time.Second)
	second, _ := s.pickTaskLocked(now)
	second.chunkStarted = now.Add(-10 * time.Second)
	s.finishChunk(first, 0)
	s.releaseTask(first)
	if again, _ := s.pickTaskLocked(now.Add(5 * time.Second)); again != nil {
		t.Error("a chunk is requested again although the link is slow")
	}
	if again, _ := s.pickTaskLocked(now.Add(11 * time.Second)); again == nil {
		t.Error("a late chunk is not requested again")
	}
}
