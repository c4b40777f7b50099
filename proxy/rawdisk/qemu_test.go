package rawdisk

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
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

func runQemuImg(t testing.TB, args ...string) {
	t.Helper()
	if _, err := exec.LookPath("qemu-img"); err != nil {
		if os.Getenv("CI") != "" {
			t.Fatal(err)
		}
		t.Skip(err)
	}
	if out, err := exec.CommandContext(t.Context(), "qemu-img", args...).CombinedOutput(); err != nil {
		t.Fatalf("qemu-img %s: %v: %s", strings.Join(args, " "), err, out)
	}
}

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

// The reader returns the same disk as qemu-img convert, for every kind of file that qemu-img can make.
func TestDiskEqualsThatOfQemuImg(t *testing.T) {
	dir := t.TempDir()
	raw, file := filepath.Join(dir, "raw"), filepath.Join(dir, "qcow2")
	disk := makeDisk(3<<20 + 512*77)
	testkit.Must(t, os.WriteFile(raw, disk, 0o600))
	check := func(t *testing.T, want []byte) {
		t.Helper()
		data, err := os.ReadFile(file)
		testkit.Must(t, err)
		compareDisk(t, memoryFile(t.Name(), data), want)
	}
	for _, options := range []string{
		"cluster_size=512", "cluster_size=4k", "cluster_size=64k", "cluster_size=2M", "compat=0.10", "refcount_bits=1", "refcount_bits=64,lazy_refcounts=on",
		"preallocation=metadata", "preallocation=falloc", "preallocation=full", "extended_l2=on,cluster_size=16k", "extended_l2=on,cluster_size=2M", "extended_l2=on,preallocation=metadata",
	} {
		t.Run(options, func(t *testing.T) {
			runQemuImg(t, "convert", "-S", "4k", "-O", "qcow2", "-o", options, raw, file)
			check(t, disk)
		})
	}
	for _, options := range []string{
		"cluster_size=512", "cluster_size=4k", "cluster_size=64k", "cluster_size=2M", "compat=0.10", "extended_l2=on",
		"compression_type=zstd,cluster_size=4k", "compression_type=zstd", "compression_type=zstd,cluster_size=2M",
	} {
		t.Run("compressed "+options, func(t *testing.T) {
			runQemuImg(t, "convert", "-c", "-O", "qcow2", "-o", options, raw, file)
			check(t, disk)
		})
	}
	t.Run("snapshot", func(t *testing.T) {
		runQemuImg(t, "convert", "-O", "qcow2", raw, file)
		runQemuImg(t, "snapshot", "-c", "old", file)
		runQemuImg(t, "bench", "-w", "-f", "qcow2", "-c", "20", "-s", "512", "-S", "70000", "--pattern=7", file)
		runQemuImg(t, "convert", "-O", "raw", file, raw)
		changed, err := os.ReadFile(raw)
		testkit.Must(t, err)
		if bytes.Equal(changed, disk) {
			t.Fatal("the disk has not changed since the snapshot")
		}
		check(t, changed)
	})
	t.Run("incomplete sector", func(t *testing.T) {
		testkit.Must(t, os.WriteFile(raw, disk, 0o600))
		runQemuImg(t, "convert", "-O", "qcow2", raw, file)
		data, err := os.ReadFile(file)
		testkit.Must(t, err)
		binary.BigEndian.PutUint64(data[24:], uint64(len(disk)-100))
		testkit.Must(t, os.WriteFile(file, data, 0o600))
		runQemuImg(t, "convert", "-O", "raw", file, raw)
		shorter, err := os.ReadFile(raw)
		testkit.Must(t, err)
		check(t, shorter)
	})
	t.Run("larger than its data", func(t *testing.T) {
		testkit.Must(t, os.WriteFile(raw, disk, 0o600))
		runQemuImg(t, "convert", "-O", "qcow2", raw, file)
		runQemuImg(t, "resize", file, "5M")
		check(t, append(bytes.Clone(disk), make([]byte, 5<<20-len(disk))...))
	})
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
	blocks := d.OpenBlocks(t.Context(), list, false)
	defer blocks.Close()
	for at := 0; at < len(want); {
		some, err := blocks.Next()
		testkit.Must(t, err)
		for _, got := range some {
			end := min(len(want), at+BlockSize)
			if !bytes.Equal(got, encodeBlock(want[at:end], false)) {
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
