package upstream

import (
	"context"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/vfs/gate"
)

func TestRangesReplaceCopyInSilentFolder(t *testing.T) {
	t.Parallel()
	g := newGlance(t, 1<<20)
	g.ranges.Store(true)
	n := newTestNode(t, g, "n1", nil)
	n.Copies.folder.calls = gate.New(gate.Config{Calls: 1})
	if _, err := n.read("good", 0, -1); err != nil {
		t.Fatal(err)
	}
	silenceFolder(t, n)
	if got, err := n.read("good", 0, -1); err != nil || got != g.data {
		t.Errorf("%d bytes: %v", len(got), err)
	}
}

// silenceFolder empties the cache, and blocks a gate that runs one call at a time.
func silenceFolder(t *testing.T, n *node) {
	for _, o := range n.Cached.cache.Objects() {
		n.Cached.cache.Drop(o.Key)
	}
	hangs := make(chan struct{})
	go n.Copies.folder.calls.Do(context.Background(), func() error {
		close(hangs)
		<-t.Context().Done()
		return nil
	}, nil)
	<-hangs
}

func TestOtherNodeReplacesReaderWithSilentFolder(t *testing.T) {
	t.Parallel()
	reader, other, way, _ := twoWays(t)
	reader.Copies.folder.calls = gate.New(gate.Config{Calls: 1, Timeout: time.Hour})
	if _, err := reader.read("good", 0, -1); err != nil {
		t.Fatal(err)
	}
	reader.images.update(imageID, func(m *imageState) { m.noRanges = true })
	silenceFolder(t, reader)
	off := geometry.ChunkSize // a download without its first byte has other ways
	if got, err := other.read("good", off, -1); err != nil || got != way.data[off:] {
		t.Errorf("%d bytes: %v", len(got), err)
	}
}

func TestHangingCallLeavesOtherCopiesReadable(t *testing.T) {
	file, err := os.Open(testkit.TempFile(t, []byte("data")))
	testkit.Must(t, err)
	defer file.Close()
	n := newTestNode(t, newGlance(t, 1), "n1", nil)
	synctest.Test(t, func(t *testing.T) {
		s := &Copies{cfg: n.cfg, folder: newFolder(n.cfg, n.tasks), images: n.images}
		s.folder.calls.Do(t.Context(), func() error { return pause.For(t.Context(), time.Hour) }, nil)
		testkit.Must(t, s.readCopy(t.Context(), &fileCopy{file: file}, make([]byte, 4), 0))
	})
}
