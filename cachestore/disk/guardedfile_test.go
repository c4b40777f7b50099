package disk

import (
	"bytes"
	"io"
	"os"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/base/vfs"

	"golang.org/x/sys/unix"
)

func TestChunkIsReadWithAndWithoutPageCache(t *testing.T) {
	dir, data := t.TempDir(), testData(1, 3<<20+5)
	d, err := Open(t.Context(), Config{Path: dir, Size: 1 << 30})
	testkit.Must(t, err)
	defer d.lock.Close()
	writeChunk(t, d, "k", 0, data)
	stored, err := os.Open(chunkFiles(t, dir)[0])
	testkit.Must(t, err)
	defer stored.Close()
	testkit.Must(t, stored.Sync())
	for _, kept := range []int64{0, 2 << 20, 4 << 20} {
		evict := func() { testkit.Must(t, unix.Fadvise(int(stored.Fd()), kept, 0, unix.FADV_DONTNEED)) }
		evict()
		expectChunk(t, d, "k", 0, data)
		evict()
		c, err := d.OpenChunk(t.Context(), "k", 0)
		testkit.Must(t, err)
		if f, ok := c.File(0, int64(len(data))); ok != vfs.PageCacheOf(c.file.File, c.file.size).CanLoad() {
			t.Errorf("with %d bytes in the page cache, sendfile is possible: %t", kept, ok)
		} else if ok {
			if got, err := io.ReadAll(f); err != nil || !bytes.HasPrefix(got, data) {
				t.Errorf("the file has %d bytes: %v", len(got), err)
			}
		}
		c.Close()
	}
}
