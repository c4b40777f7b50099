package file

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testkit"

	"golang.org/x/sys/unix"
)

// smallDisk returns a folder on a new file system of the given size.
func smallDisk(t *testing.T, size string) string {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("needs root for a small file system")
	}
	dir := t.TempDir()
	testkit.Must(t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size="+size))
	t.Cleanup(func() {
		if err := unix.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// begin starts an upload with an announced size and writes its first bytes.
func begin(t *testing.T, s *Store, key string, size int64, first int) (backends.Writer, error) {
	t.Helper()
	w, err := s.Create(t.Context(), key, size)
	testkit.Must(t, err)
	t.Cleanup(func() {
		if err := w.Cancel(); err != nil {
			t.Error(err)
		}
	})
	_, err = w.Write(make([]byte, first))
	return w, err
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

func TestReservationGrowsWithData(t *testing.T) {
	dir := t.TempDir()
	s := open(t, Config{Folders: []Folder{{Path: dir}}})
	t.Cleanup(func() { s.Close() })
	const size = 200 << 20
	w, err := begin(t, s, "k", size, 0)
	testkit.Must(t, err)
	files, err := filepath.Glob(filepath.Join(dir, tempPrefix+"*"))
	if err != nil || len(files) != 1 {
		t.Fatal(files, err)
	}
	piece := make([]byte, 4<<20)
	for written := int64(0); ; written += int64(len(piece)) {
		st, err := os.Stat(files[0])
		testkit.Must(t, err)
		if used := st.Sys().(*syscall.Stat_t).Blocks * 512; used > 2*written+firstWindow+1<<20 || used > written+maxWindow+1<<20 {
			t.Fatalf("after %d bytes the file takes %d bytes of the disk", written, used)
		}
		if written == size {
			break
		}
		if _, err := w.Write(piece); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := w.Commit(t.Context()); err != nil {
		t.Error(err)
	}
}
