// Package memfs is a file system in memory for tests. It simulates power failures.
package memfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"

	"glimpse/registry/base/vfs"
)

// FS is a file system in memory that simulates power failures. After a failure, data since
// the last Sync of a file and names since the last SyncDir of a directory may be lost.
type FS struct {
	mu           sync.Mutex
	files        map[string]*inode // by path
	durableFiles map[string]*inode // names that survive a power failure
	dirs         map[string]bool
	locks        map[string]bool
	size         int64 // 0: no limit
}

type inode struct{ data, synced []byte }

// New returns an empty file system with the given size in bytes. 0 means no limit.
func New(size int64) *FS {
	return &FS{files: map[string]*inode{}, durableFiles: map[string]*inode{}, dirs: map[string]bool{}, locks: map[string]bool{}, size: size}
}

var _ vfs.FS = (*FS)(nil)

func notExistError(op, name string) error {
	return &fs.PathError{Op: op, Path: name, Err: fs.ErrNotExist}
}

// Crash returns a possible state after a power failure. The seed decides which data and names
// that were not synced are lost.
func (m *FS) Crash(seed uint64) *FS {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := rand.New(rand.NewPCG(seed, 0))
	c := New(m.size)
	for d := range m.dirs {
		c.dirs[d] = true
	}
	for _, tree := range []map[string]*inode{m.files, m.durableFiles} {
		for path := range tree {
			if c.files[path] != nil {
				continue
			}
			n := m.files[path]
			if d := m.durableFiles[path]; d != n && r.IntN(2) == 0 {
				n = d
			}
			if n != nil {
				c.files[path] = &inode{data: n.afterPowerLoss(r)}
			}
		}
	}
	for path, n := range c.files {
		n.synced = append([]byte(nil), n.data...)
		c.durableFiles[path] = n
	}
	return c
}

// afterPowerLoss returns the synced data with all, a part or none of the later writes. A part of
// the later data may be zeros, as of blocks that were allocated but not written.
func (n *inode) afterPowerLoss(r *rand.Rand) []byte {
	switch r.IntN(4) {
	case 0:
		return append([]byte(nil), n.synced...)
	case 1:
		return append([]byte(nil), n.data...)
	}
	out := append([]byte(nil), n.data[:r.IntN(len(n.data)+1)]...)
	if len(out) > len(n.synced) && r.IntN(2) == 0 {
		at := len(n.synced) + r.IntN(len(out)-len(n.synced))
		clear(out[at:min(len(out), at+512)])
	}
	if len(out) < len(n.synced) {
		out = append(out, n.synced[len(out):]...)
	}
	return out
}

// Open implements vfs.FS.
func (m *FS) Open(name string) (vfs.File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.files[name]
	if n == nil {
		return nil, notExistError("open", name)
	}
	return &file{m: m, n: n}, nil
}

// Create implements vfs.FS.
func (m *FS) Create(name string) (vfs.File, error) { return m.openForWriting(name, true) }

// OpenForAppend implements vfs.FS.
func (m *FS) OpenForAppend(name string) (vfs.File, error) { return m.openForWriting(name, false) }

func (m *FS) openForWriting(name string, empty bool) (vfs.File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.dirs[filepath.Dir(name)] {
		return nil, notExistError("create", name)
	}
	n := m.files[name]
	if n == nil {
		n = &inode{}
		m.files[name] = n
	}
	if empty {
		n.data = nil
	}
	return &file{m: m, n: n}, nil
}

// Rename implements vfs.FS.
func (m *FS) Rename(from, to string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.files[from]
	if n == nil || !m.dirs[filepath.Dir(to)] {
		return notExistError("rename", from)
	}
	delete(m.files, from)
	m.files[to] = n
	return nil
}

// Remove implements vfs.FS.
func (m *FS) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.files[name] != nil {
		delete(m.files, name)
		return nil
	}
	if !m.dirs[name] {
		return notExistError("remove", name)
	}
	if len(m.childrenLocked(name)) > 0 {
		return &fs.PathError{Op: "remove", Path: name, Err: errors.New("directory not empty")}
	}
	delete(m.dirs, name)
	return nil
}

// MkdirAll implements vfs.FS.
func (m *FS) MkdirAll(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for ; !m.dirs[name]; name = filepath.Dir(name) {
		m.dirs[name] = true
		if name == filepath.Dir(name) {
			break
		}
	}
	return nil
}

// ReadDir implements vfs.FS.
func (m *FS) ReadDir(name string) ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.dirs[name] {
		return nil, notExistError("readdir", name)
	}
	return m.childrenLocked(name), nil
}

func (m *FS) childrenLocked(name string) (names []string) {
	for path := range m.files {
		if filepath.Dir(path) == name {
			names = append(names, filepath.Base(path))
		}
	}
	for path := range m.dirs {
		if filepath.Dir(path) == name && path != name {
			names = append(names, filepath.Base(path))
		}
	}
	return names
}

// SyncDir implements vfs.FS.
func (m *FS) SyncDir(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.dirs[name] {
		return notExistError("sync", name)
	}
	for path := range m.durableFiles {
		if filepath.Dir(path) == name && m.files[path] == nil {
			delete(m.durableFiles, path)
		}
	}
	for path, n := range m.files {
		if filepath.Dir(path) == name {
			m.durableFiles[path] = n
		}
	}
	return nil
}

// SyncFS implements vfs.FS.
func (m *FS) SyncFS(string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.durableFiles)
	for path, n := range m.files {
		n.synced = append([]byte(nil), n.data...)
		m.durableFiles[path] = n
	}
	return nil
}

// FreeSpace implements vfs.FS.
func (m *FS) FreeSpace(string) (free, total int64, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.size == 0 {
		return 1 << 50, 1 << 50, nil
	}
	for _, n := range m.files {
		free -= int64(len(n.data))
	}
	return free + m.size, m.size, nil
}

// Lock implements vfs.FS.
func (m *FS) Lock(name string) (io.Closer, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.locks[name] {
		return nil, fmt.Errorf("lock %s: %w", name, vfs.ErrLocked)
	}
	m.locks[name] = true
	return lock{m, name}, nil
}

type lock struct {
	m    *FS
	name string
}

func (l lock) Close() error {
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	delete(l.m.locks, l.name)
	return nil
}

type file struct {
	m *FS
	n *inode
}

func (f *file) ReadAt(p []byte, off int64) (int, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if off >= int64(len(f.n.data)) {
		return 0, io.EOF
	}
	n := copy(p, f.n.data[off:])
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *file) Write(p []byte) (int, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	f.n.data = append(f.n.data, p...)
	return len(p), nil
}

func (f *file) Sync() error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	f.n.synced = append([]byte(nil), f.n.data...)
	return nil
}

func (f *file) Size() (int64, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	return int64(len(f.n.data)), nil
}

func (f *file) OSFile() (*os.File, bool) { return nil, false }
func (f *file) Close() error             { return nil }
