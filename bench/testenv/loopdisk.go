package testenv

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// LoopDisk is an ext4 file system on a disk of its own.
type LoopDisk struct {
	Dir    string // where it is mounted
	Device string // the folder of the disk in /sys
	Image  string // the file with the blocks of the disk
}

// NewLoopDisk mounts a new disk until the end of the test.
func NewLoopDisk(t testing.TB, size int64) LoopDisk {
	t.Helper()
	_, err := os.Stat("/dev/loop-control")
	if err != nil || os.Getuid() != 0 {
		t.Skip("needs root and loop devices")
	}
	d := LoopDisk{Image: filepath.Join(t.TempDir(), "disk"), Dir: MountPoint(t)}
	Run(t, nil, "mkfs.ext4", "-q", "-b", "4096", d.Image, fmt.Sprint(size>>20, "M"))
	Run(t, nil, "mount", "-o", "loop", d.Image, d.Dir)
	var st unix.Stat_t
	check(t, unix.Stat(d.Dir, &st))
	d.Device = fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))
	return d
}

// FlipBit changes a bit below the file system, in each place that has the given bytes. No file gets a new time.
func (d LoopDisk) FlipBit(t testing.TB, sample []byte) {
	t.Helper()
	Run(t, nil, "sync", "--file-system", d.Dir)
	f, err := os.OpenFile(d.Image, os.O_RDWR, 0)
	check(t, err)
	defer f.Close()
	info, err := f.Stat()
	check(t, err)
	blocks, err := unix.Mmap(int(f.Fd()), 0, int(info.Size()), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	check(t, err)
	defer func() { check(t, unix.Munmap(blocks)) }()
	at := bytes.Index(blocks, sample)
	if at < 0 {
		t.Fatal("the disk lacks these bytes")
	}
	for ; at >= 0; at = bytes.Index(blocks, sample) {
		blocks[at] ^= 1
	}
}
