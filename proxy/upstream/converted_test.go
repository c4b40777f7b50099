package upstream

import (
	"crypto/sha512"
	"encoding/hex"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

// converter answers like a Glimpse that converts its image.
type converter struct {
	*glance     // has the former file
	disk        *glance
	isConverted atomic.Bool
	formerGone  atomic.Bool
}

func newConverter(t *testing.T) *converter {
	c := &converter{glance: newGlance(t, 600<<10), disk: newGlance(t, 1)}
	c.disk.data = strings.Repeat("disk", 200<<10)
	sum := sha512.Sum512([]byte(c.disk.data))
	c.disk.hash = hex.EncodeToString(sum[:])
	c.Server = httptest.NewServer(c)
	t.Cleanup(c.Close)
	return c
}

func (c *converter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	size := strconv.Itoa(len(c.data))
	wantsFormer := r.Header.Get(image.FileSizeHeader) == size
	switch {
	case wantsFormer && c.formerGone.Load():
		w.WriteHeader(http.StatusGone)
	case wantsFormer || !c.isConverted.Load():
		c.glance.ServeHTTP(w, r)
	case r.URL.Path == filePath(imageID):
		c.disk.ServeHTTP(w, r)
	default:
		_ = json.NewEncoder(w).Encode(map[string]any{
			"id": imageID, "status": "active", "size": len(c.disk.data), "os_hash_algo": "sha512", "os_hash_value": c.disk.hash,
			image.UploadedSizeProperty: size, image.UploadedHashProperty: "sha512:" + c.hash,
		})
	}
}

// convert returns the new file as the nodes see it.
func (c *converter) convert(nodes ...*node) (f File) {
	c.isConverted.Store(true)
	for _, n := range nodes {
		n.Responses.noteChange("/v2/images/" + imageID) // as after max_staleness
		f = n.mustFile()
	}
	return f
}

func (n *node) mustFile() File {
	n.t.Helper()
	f, ok, err := n.file("good")
	if err != nil || !ok {
		n.t.Fatal(ok, err)
	}
	return f
}

func readFile(t *testing.T, f File) (string, error) {
	b, err := f.Open(t.Context(), 0, *f.Image.Size)
	if err != nil {
		return "", err
	}
	defer b.Close()
	data, err := io.ReadAll(b)
	return string(data), err
}

func checkFile(t *testing.T, f File, want string) {
	t.Helper()
	if got, err := readFile(t, f); err != nil || got != want {
		t.Errorf("%d of %d bytes, %v", len(got), len(want), err)
	}
}

func TestDownloadOfFormerFileContinues(t *testing.T) {
	c := newConverter(t)
	n := newTestNode(t, c.glance, "n1", nil)
	former := n.mustFile()
	n.waitForCopy()
	c.formerGone.Store(true)
	checkFile(t, c.convert(n), c.disk.data)
	checkFile(t, former, c.data)
}

func TestFormerFileIsReadAgain(t *testing.T) {
	c := newConverter(t)
	nodes, _ := newTestCluster(t, c.glance, "n1", "n2", "n3")
	former := nodes[0].mustFile()
	converted := c.convert(nodes...)
	checkFile(t, former, c.data)
	checkFile(t, converted.WithSize(int64(len(c.data))), c.data)
	checkFile(t, converted.WithSize(5), c.disk.data)

	c.formerGone.Store(true)
	if _, err := readFile(t, newTestNode(t, c.glance, "alone", nil).mustFile().WithSize(int64(len(c.data)))); err == nil {
		t.Error("a deleted file was read")
	}
}

func TestGuestsStayWithTheFormerFile(t *testing.T) {
	c := newConverter(t)
	nodes, _ := newTestCluster(t, c.glance, "n1", "n2")
	former := nodes[0].mustFile()
	nodes[0].waitForCopy()
	testkit.Must(t, nodes[0].Disks.HoldImage(t.Context(), imageID, "host", false))
	converted := c.convert(nodes...)
	c.formerGone.Store(true)
	n := nodes[1]
	var forGuests File
	testkit.WaitUntil(t, "guests get the former file", func() bool {
		n.images.ifKnown(imageID, func(m *imageState) { m.diskSource = diskSource{} }) // a busy machine can miss lookupTimeout
		forGuests = n.Downloads.FileOf(n.Disks.ForGuests(t.Context(), converted.Image))
		return forGuests.Key() == former.Key()
	})
	checkFile(t, forGuests, c.data)
	if sent := c.disk.sent.Load(); sent != 0 {
		t.Errorf("%d bytes of the raw disk were read", sent)
	}
	checkFile(t, converted, c.disk.data)
	if got := n.readHeld(t); got != c.data {
		t.Errorf("the held file has %d bytes", len(got))
	}
}

// Hosts know the disk by the hash of the uploaded file, also after the deletion of the image and a restart of the node.
func TestHeldDiskNamesItsUploadedFile(t *testing.T) {
	c := newConverter(t)
	n := newTestNode(t, c.glance, "n1", nil)
	c.convert(n)
	n.waitForCopy()
	testkit.Must(t, n.Disks.HoldImage(t.Context(), imageID, "host", false))
	n.Close()
	restarted, err := New(n.cfg.Config)
	testkit.Must(t, err)
	defer restarted.Close()
	m, err := restarted.Disks.HeldImage(t.Context(), imageID)
	if err != nil || m.UploadedFile().Hash != "sha512:"+c.hash {
		t.Errorf("%+v, %v", m, err)
	}
}
