package vfs

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testkit"
)

func TestPagesAreLoadedWhenAllPipesAreInUse(t *testing.T) {
	const size = 2*loadPiece + 1
	path := filepath.Join(t.TempDir(), "data")
	testkit.Must(t, os.WriteFile(path, make([]byte, size), 0o600))
	f, err := os.Open(path)
	testkit.Must(t, err)
	defer f.Close()
	for held := range int32(maxLoadPipes + 2) {
		testkit.Must(t, LoadPages(f, 1, size))
		err = LoadPages(f, 1, size+1)
		if !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("a short file beside %d loads: %v", held, err)
		}
		if got, want := loadPipes.Load(), min(held, maxLoadPipes); got != want {
			t.Fatalf("%d loads hold %d pipes, want %d", held, got, want)
		}
		_, release, _ := openLoadPipe()
		t.Cleanup(release)
	}
}
