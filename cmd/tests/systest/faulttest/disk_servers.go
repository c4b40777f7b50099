//go:build servers

package faulttest

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// MountSmallDisk returns a folder on a new file system of the given size.
func MountSmallDisk(t *testing.T, size string) string {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("needs root for a small file system")
	}
	dir := testenv.MountPoint(t)
	testkit.Must(t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size="+size))
	t.Cleanup(func() {
		if err := unix.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	return dir
}
