package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"glimpse/registry/base/vfs/direct"

	"github.com/gofrs/flock"
	"golang.org/x/sys/unix"
)

// OS is the file system of the operating system.
type OS struct{}

type osFile struct{ *os.File }

func (f osFile) OSFile() (*os.File, bool) { return f.File, true }

func (f osFile) Size() (int64, error) {
	st, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}

// Open implements FS. os.Open would first try to register the file for asynchronous I/O, which
// regular files don't support. Each download opens a file for every 4 MiB.
func (OS) Open(name string) (File, error) {
	for {
		fd, err := unix.Open(name, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return nil, &fs.PathError{Op: "open", Path: name, Err: err}
		}
		return osFile{os.NewFile(uintptr(fd), name)}, nil
	}
}

// directFile is a new file that is written without the page cache. A written chunk is still in
// the memory of the cache, so a second copy in the page cache has no benefit.
type directFile struct {
	osFile
	writer *direct.File
}

func (f directFile) Write(p []byte) (int, error) { return f.writer.Write(p) }

// Create implements FS.
func (OS) Create(name string) (File, error) {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o640)
	if err != nil {
		return nil, err
	}
	return directFile{osFile{f}, direct.New(f)}, nil
}

// OpenForAppend implements FS.
func (OS) OpenForAppend(name string) (File, error) {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o640)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

// Rename implements FS.
func (OS) Rename(from, to string) error { return os.Rename(from, to) }

// Remove implements FS.
func (OS) Remove(name string) error { return os.Remove(name) }

// MkdirAll implements FS.
func (OS) MkdirAll(name string) error { return os.MkdirAll(name, 0o750) }

// SyncDir implements FS.
func (OS) SyncDir(name string) error { return withDirectory(name, (*os.File).Sync) }

// SyncFS implements FS.
func (OS) SyncFS(name string) error {
	return withDirectory(name, func(d *os.File) error { return unix.Syncfs(int(d.Fd())) })
}

func withDirectory(name string, fn func(*os.File) error) error {
	d, err := os.Open(name)
	if err != nil {
		return err
	}
	defer d.Close()
	if err := fn(d); err != nil {
		return fmt.Errorf("sync %s: %w", name, err)
	}
	return nil
}

// FreeSpace implements FS.
func (OS) FreeSpace(name string) (free, total int64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(name, &st); err != nil {
		return 0, 0, fmt.Errorf("statfs %s: %w", name, err)
	}
	return int64(st.Bavail) * st.Bsize, int64(st.Blocks) * st.Bsize, nil
}

// Lock implements FS with flock(2).
func (OS) Lock(name string) (io.Closer, error) {
	l := flock.New(name)
	ok, err := l.TryLock()
	if err != nil {
		return nil, fmt.Errorf("lock %s: %w", name, err)
	}
	if !ok {
		return nil, fmt.Errorf("lock %s: %w", name, ErrLocked)
	}
	return l, nil
}
