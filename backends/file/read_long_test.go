//go:build long

package file

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"

	"golang.org/x/sys/unix"
)

// loopDisk returns a folder on a disk of its own, and the folder of this disk in /sys.
func loopDisk(t *testing.T) (dir, device string) {
	t.Helper()
	_, err := os.Stat("/dev/loop-control")
	if err != nil || os.Getuid() != 0 {
		t.Skip("needs root and loop devices")
	}
	image := filepath.Join(t.TempDir(), "disk")
	dir = testenv.MountPoint(t)
	testenv.Run(t, nil, "mkfs.ext4", "-q", "-b", "4096", image, "64M")
	testenv.Run(t, nil, "mount", "-o", "loop", image, dir)
	var st unix.Stat_t
	testkit.Must(t, unix.Stat(dir, &st))
	return dir, fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))
}

// On a disk with a long latency, the size of the requests decides the rate. The kernel's default is 128 KiB.
func TestColdFileIsReadInLargeRequests(t *testing.T) {
	const size, minRequest = 32 << 20, 256 << 10
	dir, device := loopDisk(t)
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
	for range size / maxRead {
		_, err = io.ReadFull(r, make([]byte, maxRead))
		testkit.Must(t, err)
	}
	if n := requests() - before; n == 0 || n > size/minRequest {
		t.Errorf("the disk got %d requests, want at most %d", n, size/minRequest)
	}
}
