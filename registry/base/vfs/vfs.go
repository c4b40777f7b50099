package vfs

import (
	"errors"
	"fmt"
	"io"
	"os"
)

// ErrLocked is returned if another process holds the lock.
var ErrLocked = errors.New("in use by another process")

// File is an open file. Any goroutine may call ReadAt.
type File interface {
	io.ReaderAt
	io.Writer
	io.Closer
	Sync() error
	Size() (int64, error)
	OSFile() (*os.File, bool) // the file for sendfile; false if there is none
}

// FS is a file system. Its errors wrap those of the packages io/fs and syscall. Any goroutine
// may call its methods.
type FS interface {
	Open(name string) (File, error)          // for reading
	Create(name string) (File, error)        // for writing; an existing file is truncated
	OpenForAppend(name string) (File, error) // for writing at the end; a missing file is created
	Rename(from, to string) error            // replaces an existing file
	Remove(name string) error                // a file or an empty directory
	MkdirAll(name string) error
	ReadDir(name string) ([]string, error) // names in any order
	SyncDir(name string) error             // makes the names in the directory durable
	SyncFS(name string) error              // makes the whole file system durable
	// FreeSpace returns the free bytes and the size of the file system that contains name.
	FreeSpace(name string) (free, total int64, err error)
	Lock(name string) (io.Closer, error) // returns ErrLocked if another process has the lock
}

// ReadFile reads a file. It fails if the file has more than limit bytes.
func ReadFile(fs FS, name string, limit int64) ([]byte, error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	n, err := f.Size()
	if err != nil {
		return nil, err
	}
	if n > limit {
		return nil, fmt.Errorf("%s has %d bytes, expected at most %d", name, n, limit)
	}
	b := make([]byte, n)
	m, err := f.ReadAt(b, 0)
	if m == len(b) || errors.Is(err, io.EOF) {
		err = nil
	}
	return b[:m], err
}
