//go:build servers

package file

import (
	"errors"
	"os"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"

	"golang.org/x/sys/unix"
)

// smallDisk returns a folder on a new file system of the given size.
func smallDisk(t *testing.T, size string) string {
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

func TestSlowUploadDoesNotReserveWholeFile(t *testing.T) {
	s := open(t, Config{Folders: []Folder{{Path: smallDisk(t, "32m")}}})
	t.Cleanup(func() { s.Close() })
	for _, key := range []string{"slow-1", "slow-2", "slow-3"} {
		if _, err := begin(t, s, key, 28<<20, 1500); err != nil {
			t.Fatal(err)
		}
	}
	w, err := begin(t, s, "honest", 24<<20, 24<<20)
	if err != nil {
		t.Fatalf("a file that fits is refused: %v", err)
	}
	if _, err := w.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
	// There is no space for the next upload. It must fail before its first byte.
	if _, err := begin(t, s, "late", 24<<20, 0); !errors.Is(err, backends.ErrFull) {
		t.Errorf("a file without enough space: %v", err)
	}
}
