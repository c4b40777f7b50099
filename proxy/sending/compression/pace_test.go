package compression

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/reports/tally"
)

// counted returns the counts of the tally that are not 0.
func (n *node) counted() string {
	all := n.tally.Counts()
	text := fmt.Sprint("used ", all.Used)
	for _, s := range all.Skipped {
		if s.Count > 0 {
			text += fmt.Sprint(", ", s.Name, " ", s.Count)
		}
	}
	return text
}

func TestOnlySlowConnectionsWaitForCompression(t *testing.T) {
	data := bytes.Repeat(testkit.Bytes(1000), 8*chunkSize/1000)
	for _, coding := range codings {
		n := newNode(t, &store{data: data}, "", patient)
		n.rate = fastRate
		sent := len(n.download(coding, 0, n.object.Size))
		if sent < len(data) || n.Stats().Compressed != 0 || n.counted() != "used 0, fast_connection 1" {
			t.Errorf("%s, fast: sent %d bytes; %+v; %s", coding, sent, n.Stats(), n.counted())
		}
		n.rate = slowRate
		sent = len(n.download(coding, 0, n.object.Size))
		if sent > chunkSize/2 || n.Stats().Compressed != n.object.Size || n.counted() != "used 1, fast_connection 1" {
			t.Errorf("%s, slow: sent %d bytes; %+v; %s", coding, sent, n.Stats(), n.counted())
		}
		if sent = len(n.download(coding, 0, n.object.Size)); sent > chunkSize/probeShare {
			t.Errorf("%s: the next download has %d bytes", coding, sent)
		}
	}
}

func TestSpeedIsJudgedWithCoarseOrMissingCounters(t *testing.T) {
	const tick = time.Microsecond
	for name, c := range map[string]struct {
		afterProbe Delivery // never changes
		want       string
	}{
		"the probe is in the send buffer before the first tick": {Delivery{Bytes: 1000, Sending: true}, "used 1"},
		"the counter stops while bytes are left":                {Delivery{Bytes: 1000, Busy: tick, Sending: true}, "used 1"},
		"a reset has emptied the send buffer":                   {Delivery{Bytes: 1000, Busy: tick}, "used 0, fast_connection 1"},
		"the client has the probe before the first tick":        {Delivery{Bytes: chunkSize, Sending: true}, "used 0, fast_connection 1"},
		"no counters": {Delivery{}, "used 0, fast_connection 1"},
	} {
		n := newNode(t, &store{data: bytes.Repeat(testkit.Bytes(1024), chunkSize/1024)}, "", patient)
		var next Delivery
		n.ownMeter = func() (d Delivery) {
			d, next = next, c.afterProbe
			return d
		}
		if n.download(Zstd, 0, n.object.Size); n.counted() != c.want {
			t.Errorf("%s: %s, want %s", name, n.counted(), c.want)
		}
	}
}

func TestChunksOfSlowStoreAreCompressedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := func(context.Context, int64) error { time.Sleep(2 * time.Second); return nil }
		n := newNode(t, &store{data: text(testkit.Rand(t), 2*chunkSize), before: slow}, "", time.Second)
		n.running.Store(0)
		n.download(Zstd, 0, n.object.Size)
		if time.Sleep(time.Minute); n.counted() != "used 0, fast_connection 1" || n.Stats().Compressed != n.object.Size {
			t.Errorf("%s; %+v", n.counted(), n.Stats())
		}
	})
}

func TestFreeProcessorsCompressForLaterDownloads(t *testing.T) {
	n := newNode(t, &store{data: text(testkit.Rand(t), 4*chunkSize)}, t.TempDir(), patient)
	n.rate = fastRate
	n.download(Zstd, 0, n.object.Size)
	n.download(Zstd, 0, n.object.Size)
	n.running.Store(0)
	testkit.WaitUntil(t, "the backlog is empty", n.hasNoBacklog)
	if sent := len(n.download(Zstd, 0, n.object.Size)); sent > 2*chunkSize || n.Stats().Compressed != n.object.Size {
		t.Errorf("sent %d bytes; %+v", sent, n.Stats())
	}
}

func (n *node) hasNoBacklog() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.backlog) == 0
}

func TestSmallCacheCausesNoRepeatedCompression(t *testing.T) {
	for rate, reason := range map[float64]tally.Reason{slowRate: SmallCache, fastRate: FastConnection} {
		n := newNodeWithDisk(t, &store{data: text(testkit.Rand(t), 40*chunkSize)}, t.TempDir(), chunkSize/2, patient)
		n.rate = rate
		n.running.Store(0)
		for range 3 {
			n.download(Zstd, 0, n.object.Size)
			testkit.WaitUntil(t, "the backlog is empty", n.hasNoBacklog)
		}
		last := n.tally.Counts().Skipped
		if done := n.Stats().Compressed; done > n.object.Size || rate == fastRate && done > 0 {
			t.Errorf("rate %g: %d bytes of %d were compressed", rate, done, n.object.Size)
		}
		for _, s := range last {
			if (s.Count > 0) != (s.Reason == reason) {
				t.Errorf("rate %g: %s", rate, n.counted())
			}
		}
	}
}

func TestDamagedFormsAreMadeAgain(t *testing.T) {
	data := text(testkit.Rand(t), 4*chunkSize)
	for _, coding := range codings {
		dir := t.TempDir()
		n := newNode(t, &store{data: data}, dir, patient)
		n.object.MemoryOnly = true // so all chunks on the disk are forms
		n.download(coding, 0, n.object.Size)
		n.download(coding, 0, n.object.Size)
		files, err := filepath.Glob(filepath.Join(dir, "*", "*", "0*"))
		testkit.Must(t, err)
		for _, name := range files {
			b, err := os.ReadFile(name)
			testkit.Must(t, err)
			b[len(b)*3/4] ^= 1
			testkit.Must(t, os.WriteFile(name, b, 0o600))
		}
		if sent := len(n.download(coding, 0, n.object.Size)); sent > len(data)/2 || n.Stats().Compressed != 2*n.object.Size {
			t.Errorf("%s, %d damaged files: sent %d bytes; %+v", coding, len(files), sent, n.Stats())
		}
	}
}

func TestBreakEvenFollowsMeasuredJobs(t *testing.T) {
	n := newNode(t, &store{data: make([]byte, 1)}, "", patient)
	id := jobID{codec: &zstdCodec}
	for range 50 {
		n.recordCost(&zstdCodec, 90*time.Millisecond, chunkSize, chunkSize/10)
	}
	alone := n.breakEven(id, 1, 1).Round(time.Millisecond)
	n.queued.Store(3)
	if inQueue := n.breakEven(id, 1, 1).Round(time.Millisecond); alone != 100*time.Millisecond || inQueue != 4*alone {
		t.Errorf("waiting pays from %v, and behind 3 jobs from %v", alone, inQueue)
	}
}
