package datadir

import (
	"fmt"
	"path/filepath"
	"syscall"

	"github.com/gofrs/flock"
)

// LockFile returns the file that a running node locks. The first start creates it.
func LockFile(dataDir string) string { return filepath.Join(dataDir, "lock") }

// Lock prevents a second node from using the same data folder.
func Lock(dataDir string) (unlock func() error, err error) {
	l := flock.New(LockFile(dataDir))
	ok, err := l.TryLock()
	if err != nil {
		return nil, fmt.Errorf("data_dir: %w", err)
	}
	if !ok {
		return nil, fmt.Errorf("data_dir %s: another node is running on it", dataDir)
	}
	return l.Unlock, nil
}

// IsLocked reports whether a node runs with this data folder.
func IsLocked(dataDir string) bool {
	l := flock.New(LockFile(dataDir), flock.SetFlag(syscall.O_RDONLY))
	defer l.Close()
	free, err := l.TryLock() // an error means that no node has created the file
	return err == nil && !free
}
