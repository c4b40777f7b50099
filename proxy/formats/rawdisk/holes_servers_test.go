//go:build servers

package rawdisk

import (
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testkit"
)

// The tables of a qcow2 file know the holes. A hole needs a few bytes, also if it has terabytes.
func TestHolesOfLargeDiskAreShort(t *testing.T) {
	dir := t.TempDir()
	raw, file := filepath.Join(dir, "raw"), filepath.Join(dir, "qcow2")
	f, err := os.Create(raw)
	testkit.Must(t, err)
	defer f.Close()
	testkit.Must(t, f.Truncate(4<<40))
	for _, at := range []int64{0, 1 << 30, 3<<40 + 5*BlockSize} {
		_, err := f.WriteAt([]byte("data"), at)
		testkit.Must(t, err)
	}
	runQemuImg(t, "convert", "-O", "qcow2", "-o", "cluster_size=2M", raw, file)
	data, err := os.ReadFile(file)
	testkit.Must(t, err)
	d, err := newTestCache(t).Open(t.Context(), "qcow2", memoryFile(t.Name(), data))
	testkit.Must(t, err)
	m, encoded := readHoles(t, d)
	if encoded > 50 {
		t.Errorf("%d bytes for 3 holes", encoded)
	}
	for block, want := range map[uint32]bool{0: false, 32: true, 1 << 14: false, 1<<14 + 32: true, 3<<24 + 5: false, 3<<24 + 32: true, 4<<24 - 1: true} {
		if _, isHole := m.Find(block); isHole != want {
			t.Errorf("block %d: %v, want %v", block, isHole, want)
		}
	}
}
