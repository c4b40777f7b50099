package node

import (
	"context"
	"errors"
	"os"
	"sync/atomic"
	"time"

	"glimpse/registry/base/vfs/gate"
)

// disableFileTimeout is shorter than the timeouts of health checks.
const disableFileTimeout = time.Second

// disableFile is the file of api.disable_by_file_path. nil: the node has no such setting.
type disableFile struct {
	path  string
	gate  *gate.Gate
	found atomic.Bool
}

func newDisableFile(path string) *disableFile {
	if path == "" {
		return nil
	}
	return &disableFile{path: path, gate: gate.New(gate.Config{Calls: 1, Timeout: disableFileTimeout})}
}

// exists returns the last result while the folder of the file is silent.
func (f *disableFile) exists() bool {
	if f == nil {
		return false
	}
	if f.gate.Silence() < disableFileTimeout {
		_, err := f.gate.Get(context.Background(), func() (os.FileInfo, error) { return os.Stat(f.path) }, nil)
		if !errors.Is(err, gate.ErrSilent) {
			f.found.Store(err == nil)
		}
	}
	return f.found.Load()
}
