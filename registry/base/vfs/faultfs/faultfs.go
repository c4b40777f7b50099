// Package faultfs is a file system for tests that returns errors on demand.
package faultfs

import (
	"io"
	"os"
	"sync"

	"glimpse/registry/base/vfs"
)

// Op is a method of a file system or a file.
type Op string

// The methods that can fail.
const (
	Open    Op = "open"
	Create  Op = "create"
	Append  Op = "append"
	Rename  Op = "rename"
	Remove  Op = "remove"
	Mkdir   Op = "mkdir"
	ReadDir Op = "readdir"
	SyncDir Op = "syncdir"
	SyncFS  Op = "syncfs"
	Free    Op = "free"
	Read    Op = "read"
	Write   Op = "write"
	Sync    Op = "sync"
)

// Rule returns the error for a call, or nil to execute it. It sees every call, so it can also
// count calls.
type Rule func(op Op, name string) error

// FS executes calls on another file system unless the rule returns an error.
type FS struct {
	inner vfs.FS

	mu struct {
		sync.Mutex
		rule  Rule
		fired int
	}
}

var _ vfs.FS = (*FS)(nil)

// New returns a file system without faults.
func New(inner vfs.FS) *FS { return &FS{inner: inner} }

// SetRule sets the rule. nil ends all faults.
func (f *FS) SetRule(r Rule) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.rule = r
}

// FailedCalls returns the number of calls that returned an error of the rule. If it is 0, a test
// of faults has tested nothing.
func (f *FS) FailedCalls() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.fired
}

func (f *FS) applyRule(op Op, name string) error {
	f.mu.Lock()
	rule := f.mu.rule
	f.mu.Unlock()
	if rule == nil {
		return nil
	}
	err := rule(op, name)
	if err != nil {
		f.mu.Lock()
		f.mu.fired++
		f.mu.Unlock()
	}
	return err
}

// openFile opens a file with methods that follow the rule, too.
func (f *FS) openFile(op Op, name string, open func(string) (vfs.File, error)) (vfs.File, error) {
	if err := f.applyRule(op, name); err != nil {
		return nil, err
	}
	in, err := open(name)
	if err != nil {
		return nil, err
	}
	return faultyFile{in, f, name}, nil
}

// Open implements vfs.FS.
func (f *FS) Open(name string) (vfs.File, error) { return f.openFile(Open, name, f.inner.Open) }

// Create implements vfs.FS.
func (f *FS) Create(name string) (vfs.File, error) { return f.openFile(Create, name, f.inner.Create) }

// OpenForAppend implements vfs.FS.
func (f *FS) OpenForAppend(name string) (vfs.File, error) {
	return f.openFile(Append, name, f.inner.OpenForAppend)
}

func (f *FS) callOrFail(op Op, name string, fn func() error) error {
	if err := f.applyRule(op, name); err != nil {
		return err
	}
	return fn()
}

// Rename implements vfs.FS.
func (f *FS) Rename(from, to string) error {
	return f.callOrFail(Rename, to, func() error { return f.inner.Rename(from, to) })
}

// Remove implements vfs.FS.
func (f *FS) Remove(name string) error {
	return f.callOrFail(Remove, name, func() error { return f.inner.Remove(name) })
}

// MkdirAll implements vfs.FS.
func (f *FS) MkdirAll(name string) error {
	return f.callOrFail(Mkdir, name, func() error { return f.inner.MkdirAll(name) })
}

// ReadDir implements vfs.FS.
func (f *FS) ReadDir(name string) (names []string, err error) {
	err = f.callOrFail(ReadDir, name, func() (err error) { names, err = f.inner.ReadDir(name); return err })
	return names, err
}

// SyncDir implements vfs.FS.
func (f *FS) SyncDir(name string) error {
	return f.callOrFail(SyncDir, name, func() error { return f.inner.SyncDir(name) })
}

// SyncFS implements vfs.FS.
func (f *FS) SyncFS(name string) error {
	return f.callOrFail(SyncFS, name, func() error { return f.inner.SyncFS(name) })
}

// FreeSpace implements vfs.FS.
func (f *FS) FreeSpace(name string) (free, total int64, err error) {
	err = f.callOrFail(Free, name, func() (err error) { free, total, err = f.inner.FreeSpace(name); return err })
	return free, total, err
}

// Lock implements vfs.FS. It never fails.
func (f *FS) Lock(name string) (io.Closer, error) { return f.inner.Lock(name) }

type faultyFile struct {
	vfs.File
	fs   *FS
	name string
}

func (f faultyFile) ReadAt(p []byte, off int64) (n int, err error) {
	err = f.fs.callOrFail(Read, f.name, func() (err error) { n, err = f.File.ReadAt(p, off); return err })
	return n, err
}

// Write writes half of the data before it fails, like a disk that becomes full.
func (f faultyFile) Write(p []byte) (int, error) {
	if err := f.fs.applyRule(Write, f.name); err != nil {
		n, werr := f.File.Write(p[:len(p)/2])
		if werr != nil {
			return n, werr
		}
		return n, err
	}
	return f.File.Write(p)
}

func (f faultyFile) Sync() error { return f.fs.callOrFail(Sync, f.name, f.File.Sync) }

// OSFile returns no file, because reads from the real file could not fail.
func (f faultyFile) OSFile() (*os.File, bool) { return nil, false }
