package mount

import (
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testkit"
)

// The error of the scan would become the result of an operation on another file.
func TestScanSkipsFolderThatIsDeletedAfterItsOpening(t *testing.T) {
	path := filepath.Join(t.TempDir(), "deleted")
	testkit.Must(t, os.Mkdir(path, 0o700))
	folder, err := os.Open(path)
	testkit.Must(t, err)
	defer folder.Close()
	testkit.Must(t, os.Remove(path))
	f := &fileSystem{root: int(folder.Fd()), dirEntries: map[uint64]dirEntry{}}
	testkit.Must(t, f.scan())
}
