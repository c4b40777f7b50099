package rawdisk

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/registry/image"
)

// brokenBody fails after the first bytes.
type brokenBody struct{ memoryBody }

func (brokenBody) WriteTo(w io.Writer) (int64, error) {
	n, _ := w.Write([]byte("data"))
	return int64(n), chunk.ErrUnavailable
}

// Clients then get 503 and repeat the request.
func TestUnreadableDataIsUnavailable(t *testing.T) {
	f := memoryFile("x", make([]byte, 1000))
	f.Open = func(context.Context, int64, int64) (chunk.Body, error) { return brokenBody{}, nil }
	_, err := newTestCache(t).Open(t.Context(), "raw", f)
	if image.KindOf(err) != image.Unavailable || !errors.Is(err, chunk.ErrUnavailable) {
		t.Errorf("got %v", err)
	}
}

// QEMU reads zeros behind the end of a file.
func TestLastClusterOfFileMayBeIncomplete(t *testing.T) {
	const size = 4 * BlockSize // of a cluster
	file := craftFile(func(b []byte) {
		binary.BigEndian.PutUint32(b[20:], 18)
		binary.BigEndian.PutUint64(b[24:], size)
		binary.BigEndian.PutUint64(b[40:], size)
	})
	file = slices.Concat(file[:512], make([]byte, 3*size-512), []byte("data"))
	binary.BigEndian.PutUint64(file[size:], 2*size)
	binary.BigEndian.PutUint64(file[2*size:], 3*size)
	compareDisk(t, memoryFile("x", file), append([]byte("data"), make([]byte, size-4)...))
}

func newTestCache(t testing.TB) *Cache {
	c := NewCache()
	t.Cleanup(c.Close)
	return c
}

func TestFileOffsetsFollowTablesOfQcow2(t *testing.T) {
	file := craftFile(func(b []byte) {
		binary.BigEndian.PutUint64(b[24:], 2*BlockSize)
		binary.BigEndian.PutUint32(b[36:], 4)
	})
	d, err := newTestCache(t).Open(t.Context(), "qcow2", memoryFile("x", file))
	testkit.Must(t, err)
	// Block 2 is behind the end, and block 1 has no data.
	if got := d.FileOffsets(t.Context(), []uint32{2, 1, 0}); !slices.Equal(got, []int64{craftedData}) {
		t.Errorf("got %v", got)
	}
}
