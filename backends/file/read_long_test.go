//go:build long

package file

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"testing"

	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/base/vfs"

	"golang.org/x/sys/unix"
)

// On a disk with a long latency, the size of the requests decides the rate. The kernel's default is 128 KiB.
func TestColdFileIsReadInLargeRequests(t *testing.T) {
	const size, minRequest = 32 << 20, 256 << 10
	disk := testenv.NewLoopDisk(t, 64<<20)
	dir, device := disk.Dir, disk.Device
	testkit.Must(t, os.WriteFile(device+"/queue/read_ahead_kb", []byte("128"), 0))
	requests := func() (n int) {
		stat, err := os.ReadFile(device + "/stat")
		testkit.Must(t, err)
		_, err = fmt.Fscan(bytes.NewReader(stat), &n)
		testkit.Must(t, err)
		return n
	}
	s := open(t, Config{Folders: []Folder{{Path: dir}}})
	defer s.Close()
	at := backendtest.PutObject(t, s, "cold", bytes.Repeat([]byte{1}, size), size)
	f, err := os.Open(dir + "/cold")
	testkit.Must(t, err)
	defer f.Close()
	testkit.Must(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))

	before := requests()
	r, err := s.Open(t.Context(), at, "", 0, size)
	testkit.Must(t, err)
	defer r.Close()
	for range size / vfs.ReadPiece {
		_, err = io.ReadFull(r, make([]byte, vfs.ReadPiece))
		testkit.Must(t, err)
	}
	if n := requests() - before; n == 0 || n > size/minRequest {
		t.Errorf("the disk got %d requests, want at most %d", n, size/minRequest)
	}
}
