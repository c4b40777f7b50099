package vfs

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"glimpse/bench/testkit"
)

// The data of a chunk bypasses the page cache, and its short trailer does not. Both are written
// correctly. On file systems other than ext4 and xfs, the test checks only the data.
func TestChunkBypassesPageCache(t *testing.T) {
	const size = 1 << 20
	data, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	testkit.Must(t, err)
	defer func() { _ = unix.Munmap(data) }()
	for i := range data {
		data[i] = byte(i>>12 + i)
	}
	trailer := []byte("trailer of the chunk")
	name := filepath.Join(t.TempDir(), "chunk")
	w, err := OS{}.Create(name)
	testkit.Must(t, err)
	for _, p := range [][]byte{data, trailer} {
		if n, err := w.Write(p); n != len(p) || err != nil {
			t.Fatal(n, err)
		}
	}
	testkit.Must(t, w.Close())
	if n, supported := pagesInCache(t, name, size); supported && n != 0 {
		t.Errorf("%d pages of the chunk are in the page cache", n)
	}
	if got, err := os.ReadFile(name); err != nil || !bytes.Equal(got, append(bytes.Clone(data), trailer...)) {
		t.Errorf("the file has wrong data: %v", err)
	}
}

// pagesInCache returns the number of pages of a file that are in the page cache. supported is
// true if the file system supports direct writes.
func pagesInCache(t *testing.T, name string, size int) (n int, supported bool) {
	t.Helper()
	f, err := os.Open(name)
	testkit.Must(t, err)
	defer f.Close()
	var st unix.Statfs_t
	testkit.Must(t, unix.Fstatfs(int(f.Fd()), &st))
	m, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ, unix.MAP_SHARED)
	testkit.Must(t, err)
	defer func() { _ = unix.Munmap(m) }()
	in := make([]byte, size/os.Getpagesize())
	if _, _, e := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&m[0])), uintptr(size), uintptr(unsafe.Pointer(&in[0]))); e != 0 {
		t.Fatal(e)
	}
	for _, b := range in {
		n += int(b & 1)
	}
	return n, st.Type == unix.EXT4_SUPER_MAGIC || st.Type == unix.XFS_SUPER_MAGIC
}
