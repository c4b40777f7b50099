package datadir

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"glimpse/bench/testkit"
)

func TestTemporaryFilesOfCrashedNodeAreRemoved(t *testing.T) {
	dir := t.TempDir()
	for _, path := range []string{"glimpse-upload-1", "import/convert-1", ".socket-1/s", "images/glimpse-upload-1", "node-id"} {
		path = filepath.Join(dir, path)
		testkit.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		testkit.Must(t, os.WriteFile(path, nil, 0o600))
	}
	testkit.Must(t, RemoveTempFiles(dir))
	var left []string
	for _, pattern := range []string{"*", "*/*"} {
		found, err := filepath.Glob(filepath.Join(dir, pattern))
		testkit.Must(t, err)
		for _, path := range found {
			left = append(left, path[len(dir)+1:])
		}
	}
	if want := []string{"images", "import", "node-id", "images/glimpse-upload-1"}; !slices.Equal(left, want) {
		t.Errorf("left: %v, want %v", left, want)
	}
}
