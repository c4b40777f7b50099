package file

import (
	"path/filepath"
	"testing"

	"glimpse/backends/backendtest"
)

// takes uploads an object and returns the folder that contains it.
func takes(t *testing.T, s *Store, key string, size int64) string {
	t.Helper()
	return filepath.Dir(path(t, backendtest.PutObject(t, s, key, []byte("x"), size)))
}

func TestUploadGoesToFolderWithHighestPriority(t *testing.T) {
	low, high := t.TempDir(), t.TempDir()
	s := open(t, Config{Folders: []Folder{{Path: low, Priority: 1}, {Path: high, Priority: 2}}})
	defer s.Close()
	if dir := takes(t, s, "k", 1); dir != high {
		t.Errorf("in %s", dir)
	}
}
