package upstream

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/registry/image"

	"golang.org/x/sys/unix"
)

func TestShortRangeNeedsOnlyItsChunk(t *testing.T) {
	g := newGlance(t, 4<<20)
	g.ranges.Store(true)
	nodes, _ := newTestCluster(t, g, "n1", "n2")
	for _, n := range nodes {
		for _, off := range []int64{1 << 20, 1<<20 + 3*geometry.ChunkSize - 50} { // in one extent
			if got, err := n.read("good", off, 100); err != nil || got != g.data[off:off+100] {
				t.Errorf("offset %d: %d bytes, %v", off, len(got), err)
			}
		}
	}
	if sent := g.sent.Load(); sent > 6*geometry.ChunkSize {
		t.Errorf("%d bytes have left the upstream service for 2 nodes that need 3 chunks", sent)
	}
}

func TestClientThatDownloadsInPartsNeedsOneImage(t *testing.T) {
	for _, size := range []int{1 << 20, 4 << 20} {
		g := newGlance(t, size)
		g.ranges.Store(true)
		nodes, _ := newTestCluster(t, g, "n1", "n2")
		if got, err := readInParts(nodes, 100_000); err != nil || got != g.data {
			t.Errorf("%d bytes, %v", len(got), err)
		}
		if sent := g.sent.Load(); sent > int64(size)*11/10 {
			t.Errorf("%d bytes of %d have left the upstream service", sent, size)
		}
	}
}

// readInParts requests the parts of an image from the nodes in turn. It returns the parts before the first error.
func readInParts(nodes []*node, part int64) (all string, err error) {
	for i := 0; ; i++ {
		f, _, err := nodes[0].file("good")
		if err != nil {
			return all, err
		}
		off := int64(len(all))
		if off == *f.Image.Size {
			return all, nil
		}
		got, err := nodes[i%len(nodes)].read("good", off, min(part, *f.Image.Size-off))
		if err != nil {
			return all, err
		}
		all += got
	}
}

// A client that repeats failed parts must not get the end either, even if the file has been repaired.
func TestWrongFileIsNeverCompletedByRanges(t *testing.T) {
	for _, part := range []int64{3 << 20, 200_000} {
		g := newGlance(t, 4<<20)
		g.ranges.Store(true)
		g.damage.Store(true)
		nodes, _ := newTestCluster(t, g, "n1", "n2", "n3")
		got, err := readInParts(nodes, part)
		if err == nil {
			t.Errorf("parts of %d bytes: a wrong file was served", part)
		}
		off := max(1, int64(len(got)))
		g.damage.Store(false)
		for _, n := range nodes {
			n.forgetFailure()
		}
		for _, n := range nodes {
			if got, err := n.read("good", off, -1); image.KindOf(err) != image.Conflict {
				t.Errorf("parts of %d bytes: the rest of a wrong file: %d bytes, %v", part, len(got), err)
			}
			if got, err := n.read("good", 0, -1); err != nil || got != g.data {
				t.Errorf("the repaired file: %d bytes, %v", len(got), err)
			}
		}
	}
}

// Another copy in the store can be correct, or the data was damaged on its way.
func TestWrongRangeIsNeverCompleted(t *testing.T) {
	g := newGlance(t, 4<<20)
	g.ranges.Store(true)
	g.badRanges.Store(true)
	nodes, _ := newTestCluster(t, g, "n1", "n2")
	first, err := nodes[0].read("good", 0, geometry.ChunkSize)
	if err != nil || first == g.data[:len(first)] {
		t.Fatal("the test has no wrong range:", err)
	}
	for _, n := range []*node{nodes[1], nodes[0], nodes[1]} {
		if got, err := n.read("good", geometry.ChunkSize, -1); err == nil {
			t.Errorf("the end after a wrong range: %d bytes", len(got))
		}
	}
	if got, err := nodes[1].read("good", 0, -1); err != nil || got != g.data {
		t.Errorf("the whole file: %d bytes, %v", len(got), err)
	}
}

func TestRangeDoesNotWaitForWholeFile(t *testing.T) {
	g := newGlance(t, 4<<20)
	g.ranges.Store(true)
	gate := make(chan struct{})
	g.gate.Store(&gate)
	n := newTestNode(t, g, "n1", nil)
	done := make(chan error)
	go func() {
		_, err := n.read("good", 0, -1)
		done <- err
	}()
	testkit.WaitUntil(t, "the node reads", func() bool { return n.Copies.readState(imageID, "") == reads })
	if got, err := n.read("good", 3<<20, 100); err != nil || got != g.data[3<<20:3<<20+100] {
		t.Errorf("%d bytes, %v", len(got), err)
	}
	close(gate)
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestStoreWithoutRangesSendsFileOnce(t *testing.T) {
	g := newGlance(t, 2<<20)
	n := newTestNode(t, g, "n1", nil)
	for range 2 {
		if got, err := n.read("good", 2<<20-100, 100); err != nil || got != g.data[2<<20-100:] {
			t.Errorf("%d bytes, %v", len(got), err)
		}
	}
	if got, err := n.read("good", 0, -1); err != nil || got != g.data {
		t.Errorf("%d bytes, %v", len(got), err)
	}
	if sent := g.sent.Load(); sent != int64(len(g.data)) {
		t.Errorf("%d bytes have left the upstream service", sent)
	}
}

// After a file was compared with its hash, evicted chunks don't need the whole file again.
func TestEvictedDataIsReadAsRanges(t *testing.T) {
	g := newGlance(t, 2<<20)
	g.ranges.Store(true)
	n := newTestNode(t, g, "n1", nil)
	if _, err := n.read("good", 0, -1); err != nil {
		t.Fatal(err)
	}
	if list := n.Cached.CachedImages(); len(list) != 1 || list[0].ID != imageID || list[0].Cached != 2<<20 {
		t.Errorf("cached images: %v", list)
	}
	n.Cached.RemoveCached("")
	if list := n.Cached.CachedImages(); len(list) != 0 {
		t.Errorf("cached images after their removal: %v", list)
	}
	c := n.Copies.newest(imageID)
	n.Copies.removeCopy(c)
	g.sent.Store(0)
	if got, err := n.read("good", 1<<20, 1<<19); err != nil || got != g.data[1<<20:1<<20+1<<19] {
		t.Errorf("%d bytes, %v", len(got), err)
	}
	if sent := g.sent.Load(); sent > 1<<20 {
		t.Errorf("%d bytes have left the upstream service for half a MiB", sent)
	}
	// The remembered digests find wrong data. The client may get it from the next transfer, but not the end of the image.
	n.Cached.RemoveCached("")
	g.damage.Store(true)
	began := time.Now()
	_, _ = n.read("good", 1<<20, 1<<19)
	if !n.Downloads.newFile(record{ID: imageID}).Rejected().After(began) {
		t.Error("damaged data was not found")
	}
}

// An administrator purges an image while a node reads a range of it, and a user creates a smaller image with the same id.
func TestChunkOfEarlierFileIsIgnored(t *testing.T) {
	n := newTestNode(t, newGlance(t, 1), "n1", nil)
	earlier, now := record{ID: imageID, Size: 10 * geometry.ChunkSize}, record{ID: imageID, Size: geometry.ChunkSize}
	n.Downloads.permissions.remember(accessKey{image: imageID}, now, time.Now(), time.Now(), sender{})
	n.images.rememberDigests(now, make([]byte, 32))
	testkit.Must(t, n.Copies.fetcher.checkChunk(earlier, 9, chunk.Digest{1}))
	if !n.Downloads.newFile(record{ID: imageID}).Rejected().IsZero() {
		t.Error("the data of the new image was dropped")
	}
	n.Downloads.permissions.remember(accessKey{image: imageID}, earlier, time.Now(), time.Now(), sender{})
	if n.hasDigests(imageID) {
		t.Error("the digests belong to another file")
	}
}

func TestRememberedDigestsHaveLimit(t *testing.T) {
	n := newTestNode(t, newGlance(t, 1), "n1", nil)
	for i, size := range []int{maxDigestBytes / 2, maxDigestBytes / 2, 1} {
		r := record{ID: strconv.Itoa(i)}
		n.images.update(r.ID, func(m *imageState) { m.record = r })
		n.images.rememberDigests(r, make([]byte, size))
	}
	if n.hasDigests("0") || !n.hasDigests("1") || !n.hasDigests("2") {
		t.Error("the node does not remember exactly the last two images")
	}
}

func (n *node) hasDigests(id string) (ok bool) {
	n.images.ifKnown(id, func(m *imageState) { ok = m.content.digests != nil })
	return ok
}

// waitForIdleCopy returns the copy of the image when nobody reads it: the cache closes its stream after the client has all
// data.
func (n *node) waitForIdleCopy() (c *fileCopy) {
	testkit.WaitUntil(n.t, "nobody uses the copy", func() bool {
		c = n.Copies.newest(imageID)
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.users == 0
	})
	return c
}

// A client may pause, and most stores could then only send the whole file again.
func TestCopyStaysWhileDiskHasSpace(t *testing.T) {
	g := newGlance(t, 1<<20)
	n := newTestNode(t, g, "n1", nil)
	for name, c := range map[string]struct {
		free  int64 // percent
		since time.Duration
		stays bool
	}{"space": {50, 0, true}, "no space": {5, 0, false}, "old": {50, 2 * maxIdle, false}} {
		n.Cached.RemoveCached("")
		if _, err := n.read("good", 0, -1); err != nil {
			t.Fatal(err)
		}
		f := n.waitForIdleCopy()
		f.mu.Lock()
		f.idleSince = time.Now().Add(-c.since)
		f.mu.Unlock()
		n.Copies.checkIdleCopy(f, c.free, 100)
		stays := n.Copies.newest(imageID) != nil
		if stays != c.stays {
			t.Errorf("%s: the copy stays: %v", name, stays)
		}
	}
}

func TestCopyLeavesFreeSpace(t *testing.T) {
	g := newGlance(t, 1<<20)
	n := newTestNode(t, g, "n1", nil)
	if _, err := n.read("good", 0, -1); err != nil {
		t.Fatal(err)
	}
	n.waitForIdleCopy()
	file, err := os.Create(filepath.Join(t.TempDir(), "copy"))
	testkit.Must(t, err)
	defer file.Close()
	hasCopy := func() bool {
		return n.Copies.newest(imageID) != nil
	}
	released := 0
	n.cfg.ReleaseSpace = func(_ context.Context, bytes int64) {
		if released++; bytes < minFree || !hasCopy() {
			t.Errorf("%d bytes are missing; the copy that a slow client may need exists: %v", bytes, hasCopy())
		}
	}
	_, total := n.Copies.folder.freeSpace(t.Context())
	for _, size := range []int64{1 << 60, total} {
		if err := n.Copies.reserveSpace(t.Context(), file, size); !errors.Is(err, unix.ENOSPC) ||
			hasCopy() != (size > total) {
			t.Errorf("%d bytes: %v; the copy that nobody reads exists: %v", size, err, hasCopy())
		}
	}
	if released != maxReleases {
		t.Errorf("the cache has released space %d times", released)
	}
}

func TestAnotherNodeReadsIfDiskIsFull(t *testing.T) {
	g := newGlance(t, 1<<20)
	nodes, _ := newTestCluster(t, g, "n1", "n2")
	for _, n := range nodes {
		if _, ok, err := n.file("good"); !ok || err != nil {
			t.Fatal(ok, err)
		}
	}
	reader, err := nodes[0].Readers.chooseReader(t.Context(), question{Image: imageID})
	testkit.Must(t, err)
	for _, n := range nodes {
		if n.id == reader {
			n.cfg.Folder = filepath.Join(t.TempDir(), "missing")
		}
	}
	for _, n := range nodes {
		if got, err := n.read("good", 0, -1); err != nil || got != g.data {
			t.Errorf("node %s, with %s as the first reader: %d bytes, %v", n.id, reader, len(got), err)
		}
	}
	if sent := g.sent.Load(); sent != int64(len(g.data)) {
		t.Errorf("%d bytes have left the upstream service", sent)
	}
}
