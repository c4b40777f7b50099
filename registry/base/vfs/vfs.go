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

// Replace writes the parts to the file temp, and renames this file to name. So readers never see a part of the content.
// With sync, the content is durable before the rename, and the name after the next SyncDir. A failure may leave temp.
func Replace(fs FS, temp, name string, sync bool, parts ...[]byte) error {
	f, err := fs.Create(temp)
	if err != nil {
		return err
	}
	if err := WriteAndClose(f, sync, parts...); err != nil {
		return err
	}
	return fs.Rename(temp, name)
}

// WriteAndClose writes the parts to a file. With sync they are durable when it returns.
func WriteAndClose(f File, sync bool, parts ...[]byte) (err error) {
	for _, part := range parts {
		if err == nil {
			_, err = f.Write(part)
		}
	}
	if err == nil && sync {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
