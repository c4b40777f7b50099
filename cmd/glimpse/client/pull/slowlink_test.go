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
	s.finishChunk(first, 0, 1)
	s.releaseTask(first)
	if again, _ := s.pickTaskLocked(now.Add(5 * time.Second)); again != nil {
		t.Error("a chunk is requested again although the link is slow")
	}
	if again, _ := s.pickTaskLocked(now.Add(11 * time.Second)); again == nil {
		t.Error("a late chunk is not requested again")
	}
}

// The end of an image, or the rest of a chunk after a failure, arrives soon also on a slow link. That is no reason to
// request the other chunks again.
func TestPartOfChunkDoesNotMakeOthersLate(t *testing.T) {
	for name, c := range map[string]struct{ size, head int }{
		"short last chunk": {size: chunkSize + chunkSize/8},
		"continued chunk":  {size: 2 * chunkSize, head: chunkSize * 7 / 8},
	} {
		t.Run(name, func(t *testing.T) {
			o := newTestImage(t, c.size, 1)
			config, _ := o.config(o.serve(nil))
			part, err := openPartFile(filepath.Join(t.TempDir(), "out"), config)
			testkit.Must(t, err)
			defer part.close()
			d := config.newChunkDownload(part, []bool{true, true}, 2)
			d.fetch = d.fetchTask
			d.bufs.New = func() any { return new(make([]byte, chunkSize)) }
			d.keepHead(1, o.data[chunkSize:][:c.head])

			begin := time.Now().Add(-time.Hour) // an eighth of a chunk takes an hour, so the speed of the test does not count
			d.scheduler.pickTaskLocked(begin)
			last, _ := d.scheduler.pickTaskLocked(begin)
			testkit.Must(t, d.runTask(t.Context(), last, avoidList{}))
			d.scheduler.releaseTask(last)
			if again, _ := d.scheduler.pickTaskLocked(begin.Add(15 * time.Hour)); again != nil {
				t.Fatal("a chunk is requested again before twice the time of a whole chunk")
			}
			if again, _ := d.scheduler.pickTaskLocked(begin.Add(20 * time.Hour)); again == nil {
				t.Error("a late chunk is not requested again")
			}
		})
	}
}

// The time of a few bytes is mostly latency. It must not hide a slow node.
func TestFewBytesHardlyChangeTimeOfChunk(t *testing.T) {
	var c chunkTimer
	c.add(1e-6, time.Millisecond)
	if got := c.perChunk(); got > duplicateDelay {
		t.Errorf("a chunk seems to need %v after a few bytes", got)
	}
	c.add(1, time.Second)
	c.add(1e-6, 100*time.Millisecond)
	if got := c.perChunk(); got < time.Second || got > 1100*time.Millisecond {
		t.Errorf("a chunk seems to need %v after a chunk of 1 s and a few bytes", got)
	}
}
