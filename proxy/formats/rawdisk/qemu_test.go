package rawdisk

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

// memoryFile returns a File with the given content.
func memoryFile(key string, data []byte) File {
	return File{Key: chunk.Key(key), Size: int64(len(data)), Open: func(_ context.Context, off, n int64) (chunk.Body, error) {
		return memoryBody{bytes.NewReader(data[off : off+n])}, nil
	}}
}

type memoryBody struct{ *bytes.Reader }

func (memoryBody) Close() error { return nil }

// makeDisk returns the content of a disk: zeros, text, random data and a part of a cluster.
func makeDisk(size int) []byte {
	r := rand.New(rand.NewPCG(1, uint64(size)))
	b := make([]byte, size)
	for off := 0; off < size; {
		n := min(size-off, 512*(1+r.IntN(400)))
		switch part := b[off : off+n]; r.IntN(3) {
		case 0:
			for i := range part {
				part[i] = byte(r.Uint32())
			}
		case 1:
			for i := range part {
				part[i] = "text "[i%5] + byte(i>>10&1)
			}
		}
		off += n
	}
	return b
}

// compareDisk reads a disk as a whole, in ranges and in blocks.
func compareDisk(t *testing.T, f File, want []byte) {
	t.Helper()
	d, err := newTestCache(t).Open(t.Context(), "qcow2", f)
	testkit.Must(t, err)
	b, err := d.OpenRange(t.Context(), 0, d.Size)
	testkit.Must(t, err)
	defer b.Close()
	got, err := io.ReadAll(b)
	testkit.Must(t, err)
	if !bytes.Equal(got, want) {
		t.Fatalf("the disk differs: %s", firstDifference(got, want))
	}
	list := make([]uint32, d.BlockCount())
	for i := range list {
		list[i] = uint32(i)
	}
	blocks := d.OpenBlocks(t.Context(), list, Plain)
	defer blocks.Close()
	for at := 0; at < len(want); {
		some, err := blocks.Next()
		testkit.Must(t, err)
		for _, got := range some {
			end := min(len(want), at+BlockSize)
			if !bytes.Equal(got, encodeBlock(want[at:end], Plain)) {
				t.Fatalf("block %d differs", at/BlockSize)
			}
			at = end
		}
	}
	checkHoles(t, d, want)
	r := rand.New(rand.NewPCG(1, 2))
	for range 50 {
		off := r.IntN(len(want))
		p := make([]byte, r.IntN(min(len(want)-off, 200_000)+1))
		testkit.Must(t, d.ReadAt(t.Context(), p, int64(off)))
		if !bytes.Equal(p, want[off:off+len(p)]) {
			t.Fatalf("%d bytes at %d differ: %s", len(p), off, firstDifference(p, want[off:]))
		}
	}
}

func firstDifference(a, b []byte) string {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return fmt.Sprintf("byte %d", i)
		}
	}
	return fmt.Sprintf("%d and %d bytes", len(a), len(b))
}
