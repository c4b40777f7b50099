package file

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testkit"
)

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
