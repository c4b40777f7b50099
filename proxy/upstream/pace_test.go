package upstream

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

// silenceMeter measures the longest time between two writes.
type silenceMeter struct {
	got     bytes.Buffer
	last    time.Time
	longest time.Duration
}

func (m *silenceMeter) Write(p []byte) (int, error) {
	m.longest, m.last = max(m.longest, time.Since(m.last)), time.Now()
	return m.got.Write(p)
}

// loseCopy leaves only the cache, as a restart does.
func (n *node) loseCopy() {
	time.Sleep(100 * time.Millisecond)
	for _, c := range n.Copies.all() {
		n.Copies.removeCopy(c)
	}
	n.images.update(imageID, func(m *imageState) { m.content = content{} })
}

func TestCachedPartCausesNoSilence(t *testing.T) {
	for _, name := range []string{"one node", "another node reads"} {
		t.Run(name, func(t *testing.T) {
			l := &line{glance: newGlance(t, 8<<20), perPiece: 100 * time.Millisecond} // 51 s
			synctest.Test(t, func(t *testing.T) {
				var n, reader *node
				if name == "one node" {
					n = l.connect(t, "n1", nil)
					reader = n
				} else {
					nodes := new(sync.Map)
					n, reader = l.connect(t, "n1", testPeers{"n1", nodes}), l.connect(t, "n2", testPeers{"n2", nodes})
					nodes.Store("n1", n)
					nodes.Store("n2", reader)
				}
				_, _, err := reader.file("good")
				testkit.Must(t, err)
				f := n.Downloads.newFile(func() record { r, _, _ := reader.images.record(imageID); return r }())
				start, err := f.Open(t.Context(), 0, 6<<20)
				testkit.Must(t, err)
				_, err = start.WriteTo(&silenceMeter{})
				testkit.Must(t, errors.Join(err, start.Close()))
				reader.loseCopy()

				began := time.Now()
				m := &silenceMeter{last: began}
				body, err := f.Open(t.Context(), 0, 8<<20)
				testkit.Must(t, err)
				_, err = body.WriteTo(m)
				testkit.Must(t, errors.Join(err, body.Close()))
				if m.got.String() != l.data || m.longest > 3*time.Second || time.Since(began) > 53*time.Second {
					t.Errorf("%d bytes in %s, with a silence of %s", m.got.Len(), time.Since(began), m.longest)
				}
			})
		})
	}
}

// The client would otherwise get the cached part and then a cut connection, with each attempt.
func TestCachedPartWithoutCopyFailsBeforeFirstByte(t *testing.T) {
	simulateLine(t, func(t *testing.T, _ *line, n *node) {
		_, err := n.read("good", 0, 2<<20)
		testkit.Must(t, err)
		n.loseCopy()
		time.Sleep(time.Second)
		testkit.Must(t, os.RemoveAll(n.cfg.Folder))
		testkit.Must(t, os.WriteFile(n.cfg.Folder, nil, 0o600))
		if got, err := n.read("good", 0, -1); got != "" || !errors.Is(err, chunk.ErrUnavailable) {
			t.Errorf("%d bytes, %v", len(got), err)
		}
	})
}

func TestRangeBeyondCachedPartWithoutSpaceFailsBeforeFirstByte(t *testing.T) {
	simulateLine(t, func(t *testing.T, l *line, n *node) {
		_, err := n.read("good", 0, 2<<20)
		testkit.Must(t, err)
		n.loseCopy()
		time.Sleep(time.Second)
		n.cfg.MinFree = func() float64 { return 0.999999 }
		for _, r := range [][2]int64{{1 << 20, 3<<20 - 1}, {2<<20 - 100, 200}} {
			if got, err := n.read("good", r[0], r[1]); got != "" || !errors.Is(err, chunk.ErrUnavailable) {
				t.Errorf("range %v: %d bytes, %v", r, len(got), err)
			}
		}
		if got, err := n.read("good", 100, 2<<20-200); err != nil || got != l.data[100:2<<20-100] {
			t.Errorf("a range in the cached part: %d bytes, %v", len(got), err)
		}
	})
}

func TestRangeWithSpaceDoesNotWaitForItsLastByte(t *testing.T) {
	simulateLine(t, func(t *testing.T, l *line, n *node) {
		_, err := n.read("good", 0, 2<<20)
		testkit.Must(t, err)
		n.loseCopy()
		f, _, err := n.file("good")
		testkit.Must(t, err)
		l.hanging.Store(true)
		began := time.Now()
		body, err := f.OpenOrRefuse(t.Context(), 0, 3<<20)
		testkit.Must(t, err)
		if took := time.Since(began); took > 0 {
			t.Errorf("the cached start takes %s", took)
		}
		testkit.Must(t, body.Close())
	})
}

func TestCachedStartIsNotReadAgainWhereRangesWork(t *testing.T) {
	for _, isWrong := range []bool{false, true} {
		simulateLine(t, func(t *testing.T, l *line, n *node) {
			cached := n.cache.NewLevel("cached", n.Readers)
			n.cfg.OpenCached = func(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
				time.Sleep(time.Millisecond) // so that wrong data is found after the start of the download
				return cached.OpenResident(ctx, o, off, n, func(int) bool { return false })
			}
			l.ranges.Store(true)
			l.damage.Store(isWrong)
			l.perPiece = time.Second
			_, err := n.read("good", 0, 3<<20)
			testkit.Must(t, err)
			n.loseCopy()
			time.Sleep(2 * time.Second)
			l.damage.Store(false)
			before := l.sent.Load()
			got, err := n.read("good", 3<<20, -1)
			sent := l.sent.Load() - before
			if (err != nil) != isWrong || !isWrong && (sent > 1<<20 || got != l.data[3<<20:]) {
				t.Errorf("wrong start: %t; %d bytes, of which the Glance has sent %d: %v", isWrong, len(got), sent, err)
			}
			time.Sleep(time.Millisecond)
			if got, err := n.read("good", 0, -1); got != l.data {
				t.Errorf("wrong start: %t; the next download has %d bytes: %v", isWrong, len(got), err)
			}
		})
	}
}

func TestDownloadDoesNotFollowReplacedReader(t *testing.T) {
	first := &line{glance: newGlance(t, 8<<20), perPiece: 100 * time.Millisecond}
	second := &line{glance: newGlance(t, 8<<20)}
	synctest.Test(t, func(t *testing.T) {
		nodes, gate := new(sync.Map), make(chan struct{})
		reader, n := first.connect(t, "n1", testPeers{"n1", nodes}), second.connect(t, "n2", testPeers{"n2", nodes})
		nodes.Store("n1", reader)
		nodes.Store("n2", n)
		first.gate.Store(&gate) // stops the file in its middle
		_, err := reader.read("good", 0, 1<<20)
		testkit.Must(t, err)
		first.hanging.Store(true)
		began := time.Now()
		if got, err := n.read("good", 0, -1); err != nil || got != first.data || time.Since(began) > time.Minute {
			t.Errorf("%d bytes after %s: %v", len(got), time.Since(began), err)
		}
	})
}

func TestDownloadContinuesWithNewReaderAtOnce(t *testing.T) {
	first, second := &line{glance: newGlance(t, 8<<20)}, &line{glance: newGlance(t, 8<<20), perPiece: time.Millisecond}
	synctest.Test(t, func(t *testing.T) {
		nodes := new(sync.Map)
		n, silent := second.connect(t, "n1", testPeers{"n1", nodes}), first.connect(t, "n2", testPeers{"n2", nodes})
		nodes.Store("n1", n)
		nodes.Store("n2", silent) // wins the election among equal nodes
		_, _, err := silent.file("good")
		testkit.Must(t, err)
		first.hanging.Store(true)
		f, _, err := n.file("good")
		testkit.Must(t, err)
		began := time.Now()
		body, err := f.Open(t.Context(), 0, 8<<20)
		testkit.Must(t, err)
		defer body.Close()
		_, err = body.WriteTo(&firstHalf{})
		if took := time.Since(began); !errors.Is(err, io.ErrShortWrite) || took < stallInterval || took > checkTimeout {
			t.Errorf("half of the file took %s: %v", took, err)
		}
	})
}

// firstHalf is a client that leaves after 4 MiB.
type firstHalf struct{ got int }

func (h *firstHalf) Write(p []byte) (int, error) {
	if h.got += len(p); h.got > 4<<20 {
		return 0, io.ErrShortWrite
	}
	return len(p), nil
}
