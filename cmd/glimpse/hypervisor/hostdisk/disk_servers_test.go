//go:build servers

package hostdisk_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"

	"golang.org/x/sys/unix"
)

// The kernel makes a damaged file system read-only. Without its disks, the store would end the holds on images that guests
// use.
func TestReadOnlyFileSystemIsNoEmptyFolder(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can mount")
	}
	folder := t.TempDir()
	s, _ := openDisk(t, folder, newSource(newContent(1)))
	testkit.Must(t, s.Close())
	testkit.Must(t, unix.Mount(folder, folder, "", unix.MS_BIND, ""))
	defer func() { testkit.Must(t, unix.Unmount(folder, 0)) }()
	testkit.Must(t, unix.Mount("", folder, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, ""))
	if s, err := hostdisk.Open(newConfig(folder, newSource(nil))); err == nil {
		t.Error("the store begins without its disks")
		testkit.Must(t, s.Close())
	}
}

func TestFullFileSystemKeepsNoPartOfDisk(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can mount")
	}
	for files := 3; !createsDisk(t, files); files++ {
	}
}

// createsDisk opens a disk in a file system with space for some files. It returns false if there are too few.
func createsDisk(t *testing.T, files int) bool {
	folder := t.TempDir()
	testkit.Must(t, unix.Mount("tmpfs", folder, "tmpfs", 0, fmt.Sprintf("nr_inodes=%d", files)))
	defer func() { testkit.Must(t, unix.Unmount(folder, 0)) }()
	s, err := hostdisk.Open(newConfig(folder, newSource(newContent(1))))
	if err != nil {
		return false
	}
	defer func() { testkit.Must(t, s.Close()) }()
	d, err := s.OpenImage(t.Context(), imageID)
	if err == nil {
		return d.Close() == nil
	}
	if _, err := os.Stat(filepath.Join(folder, diskName)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("with %d files, a part of the disk is left: %v", files, err)
	}
	return false
}
