//go:build servers

package nodetest

import (
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// The sizes of the disk of MakeQcow2, and of the data in this disk.
const (
	SparseDisk = 64 << 20
	SparseData = 5 << 20
)

// MakeQcow2 returns a disk that is mostly empty, and a compressed qcow2 file with it.
func MakeQcow2(t *testing.T) (disk, file string) {
	t.Helper()
	testenv.Need(t, "qemu-img")
	disk, file = filepath.Join(t.TempDir(), "disk"), filepath.Join(t.TempDir(), "qcow2")
	WriteRandom(t, disk, SparseData)
	testkit.Must(t, os.Truncate(disk, SparseDisk))
	testenv.Run(t, nil, "qemu-img", "convert", "-c", "-f", "raw", "-O", "qcow2", disk, file)
	return disk, file
}
