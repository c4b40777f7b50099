package upstream

import (
	"context"
	"crypto/sha1" //nolint:gosec // as in Nova
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/image"
)

// waitForCopy waits until a node has a complete copy of the image.
func (n *node) waitForCopy() {
	n.t.Helper()
	testkit.WaitUntil(n.t, "the node has a copy", func() bool { return n.Disks.HasCopy(n.t.Context(), imageID) })
}

// newNodeWithHeldImage returns a node with a complete copy that a host holds, and its Glance.
func newNodeWithHeldImage(t *testing.T) (*glance, *node) {
	t.Helper()
	g := newGlance(t, 1<<20)
	n := newTestNode(t, g, "n1", nil)
	if _, err := n.read("good", 0, -1); err != nil {
		t.Fatal(err)
	}
	testkit.Must(t, n.Disks.HoldImage(t.Context(), imageID, "host", false))
	return g, n
}

// readHeld reads the whole held image.
func (n *node) readHeld(t *testing.T) string {
	t.Helper()
	m, err := n.Disks.HeldImage(t.Context(), imageID)
	testkit.Must(t, err)
	b, err := n.Downloads.FileOf(m).Open(t.Context(), 0, *m.Size)
	testkit.Must(t, err)
	defer b.Close()
	var out writer
	_, err = b.WriteTo(&out)
	testkit.Must(t, err)
	return string(out)
}

type writer []byte

func (w *writer) Write(p []byte) (int, error) {
	*w = append(*w, p...)
	return len(p), nil
}

// A guest continues to read its disk after the image is deleted, even if all nodes restart.
func TestHeldImageOutlivesItsDeletion(t *testing.T) {
	g := newGlance(t, 1<<20)
	nodes, all := newTestCluster(t, g, "n1", "n2")
	for _, n := range nodes {
		if _, ok, err := n.file("good"); !ok || err != nil {
			t.Fatal(ok, err)
		}
	}
	if id, err := nodes[1].Disks.ImageBySHA1(t.Context(), sha1.Sum([]byte(imageID))); err != nil || id != imageID { //nolint:gosec // as in Nova
		t.Errorf("the image with this SHA-1: %q, %v", id, err)
	}
	if err := nodes[0].Disks.HoldImage(t.Context(), imageID, "host1", false); image.KindOf(err) != image.NotFound {
		t.Errorf("a hold without a complete copy: %v", err)
	}
	nodes[0].waitForCopy()
	testkit.Must(t, nodes[0].Disks.HoldImage(t.Context(), imageID, "host1", false))
	testkit.Must(t, nodes[1].Disks.SaveReadOrder(t.Context(), imageID, []uint32{3, 1, 2}))
	if sent := g.sent.Load(); sent != int64(len(g.data)) {
		t.Errorf("the upstream service has sent %d bytes", sent)
	}

	deleted := "deleted"
	g.status.Store(&deleted)
	for _, n := range nodes {
		restarted := newTestNode(t, g, n.id, n.cfg.Peers)
		n.Close()
		restarted.cfg.Folder = n.cfg.Folder
		testkit.Must(t, restarted.Copies.loadCopies())
		all.Store(n.id, restarted)
	}
	n, _ := testPeers{nodes: all}.get("n1")
	testkit.Must(t, n.Disks.HoldImage(t.Context(), imageID, "host2", true))
	if n.readHeld(t) != g.data {
		t.Error("the node returns wrong data")
	}
	if order, err := n.Disks.ReadOrder(t.Context(), imageID); err != nil || !slices.Equal(order, []uint32{3, 1, 2}) {
		t.Errorf("read order: %v, %v", order, err)
	}
	for _, host := range []string{"host1", "host2"} {
		testkit.Must(t, n.Disks.EndHold(t.Context(), imageID, host))
	}
	if _, err := n.Disks.HeldImage(t.Context(), imageID); image.KindOf(err) != image.NotFound {
		t.Errorf("after all holds have ended: %v", err)
	}
}

func TestWithdrawnImageNeedsHold(t *testing.T) {
	g := newGlance(t, 1<<20)
	n := newTestNode(t, g, "n1", nil)
	if _, err := n.read("good", 0, -1); err != nil {
		t.Fatal(err)
	}
	if err := n.Disks.HoldImage(t.Context(), imageID, "host", true); image.KindOf(err) != image.NotFound {
		t.Errorf("the first hold on a withdrawn image: %v", err)
	}
	if _, err := n.Disks.HeldImage(t.Context(), imageID); image.KindOf(err) != image.NotFound {
		t.Errorf("a withdrawn image without a hold: %v", err)
	}
}

func TestDamagedHeldCopyIsNotUsed(t *testing.T) {
	g, n := newNodeWithHeldImage(t)
	damageCopy(t, n)
	n.Cached.RemoveCached("")
	if got, err := n.read("good", 0, -1); err == nil && got != g.data {
		t.Error("the client has received damaged data")
	}
	n.Cached.RemoveCached("")
	if got, err := n.read("good", 0, -1); err != nil || got != g.data {
		t.Errorf("after the node has found the damage: %d bytes, %v", len(got), err)
	}
	testkit.Must(t, n.Disks.HoldImage(t.Context(), imageID, "host", true))
}

// damageLog counts the log lines about damage.
type damageLog struct {
	slog.Handler
	lines atomic.Int64
}

func (l *damageLog) Enabled(context.Context, slog.Level) bool { return true }

func (l *damageLog) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, "damaged") {
		l.lines.Add(1)
	}
	return nil
}

// The upstream service may have deleted the image, and guests need its other chunks.
func TestDamagedHeldCopyStaysReadable(t *testing.T) {
	g, n := newNodeWithHeldImage(t)
	log := &damageLog{Handler: slog.DiscardHandler}
	n.cfg.Log = slog.New(log)
	damageCopy(t, n)
	deleted := "deleted"
	g.status.Store(&deleted)
	for try := range 3 {
		n.Cached.RemoveCached("")
		m, err := n.Disks.HeldImage(t.Context(), imageID)
		testkit.Must(t, err)
		f := n.Downloads.FileOf(m)
		for _, off := range []int64{300 << 10, 0} {
			b, err := f.Open(t.Context(), off, 4<<10)
			var out writer
			if err == nil {
				_, err = b.WriteTo(&out)
				b.Close()
			}
			// After the first try, the node knows that the upstream service refuses the file.
			if off == 0 && try > 0 && (err != nil || string(out) != g.data[:4<<10]) {
				t.Fatalf("an intact chunk: %d bytes, %v", len(out), err)
			}
			if off > 0 && err == nil {
				t.Fatal("the client has received damaged data")
			}
		}
	}
	if got := log.lines.Load(); got != 1 {
		t.Errorf("%d log lines about one damaged chunk", got)
	}
}

func damageCopy(t *testing.T, n *node) {
	t.Helper()
	copies, err := filepath.Glob(filepath.Join(n.cfg.Folder, "*", dataFile))
	testkit.Must(t, err)
	f, err := os.OpenFile(copies[0], os.O_WRONLY, 0)
	testkit.Must(t, err)
	_, err = f.WriteAt([]byte("damage"), 300<<10)
	testkit.Must(t, err)
	testkit.Must(t, f.Close())
}

// A Glimpse adds the hash to a record later. The file is then read again.
func TestHoldsOutliveChangeOfRecord(t *testing.T) {
	g := newGlance(t, 1<<20)
	hash := g.hash
	g.hash = ""
	n := newTestNode(t, g, "n1", nil)
	if _, err := n.read("good", 0, -1); err != nil {
		t.Fatal(err)
	}
	testkit.Must(t, n.Disks.HoldImage(t.Context(), imageID, "host", false))
	g.hash = hash
	n.Responses.noteChange(filePath(imageID))
	if got, err := n.read("good", 0, -1); err != nil || got != g.data {
		t.Fatal(len(got), err)
	}
	testkit.Must(t, n.Disks.HoldImage(t.Context(), imageID, "host", true))
	if n.readHeld(t) != g.data {
		t.Error("the node returns wrong data")
	}
}

func TestUnreadableHeldCopyIsNotDeleted(t *testing.T) {
	g, n := newNodeWithHeldImage(t)
	n.Close()
	folders, err := filepath.Glob(filepath.Join(n.cfg.Folder, "*"))
	testkit.Must(t, err)
	digests := filepath.Join(folders[0], digestsFile)
	testkit.Must(t, os.Rename(digests, digests+".saved"))
	testkit.Must(t, os.Mkdir(digests, 0o700)) // it can't be read as a file
	restarted := newTestNode(t, g, "n1", nil)
	restarted.cfg.Folder = n.cfg.Folder
	testkit.Must(t, restarted.Copies.loadCopies())
	testkit.Must(t, os.Remove(digests))
	testkit.Must(t, os.Rename(digests+".saved", digests))
	testkit.Must(t, restarted.Copies.loadCopies())
	testkit.Must(t, restarted.Disks.HoldImage(t.Context(), imageID, "host", true))
}

// A node that restarts loses its tokens, and its copies without a hold. Other nodes still take it for the reader.
func TestCopyBeginsAfterRestartOfReader(t *testing.T) {
	g := newGlance(t, 1<<20)
	nodes, all := newTestCluster(t, g, "n1", "n2")
	if _, err := nodes[0].read("good", 0, -1); err != nil {
		t.Fatal(err)
	}
	all.Store("n1", newTestNode(t, g, "n1", nodes[0].cfg.Peers))
	if _, ok, err := nodes[1].file("good"); !ok || err != nil {
		t.Fatal(ok, err)
	}
	nodes[1].images.update(imageID, func(m *imageState) { m.readers.set("", "n1") })
	if nodes[1].Disks.HasCopy(t.Context(), imageID) {
		t.Fatal("a node has a copy")
	}
	if nodes[1].Copies.readState(imageID, "") < reads {
		t.Error("no node makes a copy")
	}
}

// hangingPeers is a cluster with one more node, which answers no question.
type hangingPeers struct {
	testPeers
	ended chan error // why the question has ended
}

func (p hangingPeers) Others() []string { return append(p.testPeers.Others(), "hanging") }

func (p hangingPeers) Ask(ctx context.Context, id string, question []byte) ([]byte, error) {
	if id != "hanging" {
		return p.testPeers.Ask(ctx, id, question)
	}
	<-ctx.Done()
	p.ended <- ctx.Err()
	return nil, chunk.ErrUnavailable
}

func TestNodeThatHangsDelaysNoLookup(t *testing.T) {
	g := newGlance(t, 1<<20)
	p := hangingPeers{testPeers{"n1", new(sync.Map)}, make(chan error, 10)}
	n := newTestNode(t, g, "n1", p)
	sum := sha1.Sum([]byte(imageID)) //nolint:gosec // as in Nova
	if _, err := n.Disks.ImageBySHA1(t.Context(), sum); image.KindOf(err) != image.Unavailable {
		t.Errorf("an image that only the other node may know: %v", err)
	}
	<-p.ended
	if _, ok, err := n.file("good"); !ok || err != nil {
		t.Fatal(ok, err)
	}
	_, err := n.Disks.ImageBySHA1(t.Context(), sum)
	testkit.Must(t, err)
	if err := <-p.ended; !errors.Is(err, context.Canceled) {
		t.Errorf("the lookup has waited for the node: %v", err)
	}
}

func TestExpiredHoldsDoNotCount(t *testing.T) {
	_, n := newNodeWithHeldImage(t)
	c := n.Copies.useCompleteCopy(imageID)
	defer n.Copies.leaveCopy(c)
	c.mu.Lock()
	for i := range registry.MaxHolds {
		c.holds[holdFile(strconv.Itoa(i))] = time.Now()
	}
	c.mu.Unlock()
	testkit.Must(t, n.Disks.HoldImage(t.Context(), imageID, "host2", false))
}

func TestWantedCopyCountsItsSpaceOnce(t *testing.T) {
	g := newGlance(t, 1<<20)
	n := newTestNode(t, g, "n1", nil)
	if _, err := n.read("good", 0, -1); err != nil {
		t.Fatal(err)
	}
	n.images.update(imageID, func(m *imageState) { m.record.Size = 1 << 60 }) // more than any disk has
	testkit.Must(t, n.Copies.startCopy(imageID))
}
