package spool

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"

	"glimpse/registry/base/vfs"
	"glimpse/registry/base/vfs/gate"
)

// ErrFull says that the entries have reached the limit.
var ErrFull = errors.New("too much data waits already")

// Spool is a folder with entries.
type Spool struct {
	fs    vfs.FS
	gate  *gate.Gate
	dir   string
	limit int64
	last  atomic.Uint64 // number of the newest entry
	size  atomic.Int64
}

// Entry is the place of an entry in the Spool.
type Entry struct {
	number uint64
	size   int64
}

// New returns a Spool. The folder need not exist. limit is the size of all entries in bytes.
func New(fs vfs.FS, dir string, limit int64) *Spool {
	return &Spool{fs: fs, gate: gate.NewSerial(), dir: dir, limit: limit}
}

// Size returns the size of all entries in bytes.
func (s *Spool) Size() int64 { return s.size.Load() }

func (s *Spool) path(e Entry) string { return filepath.Join(s.dir, fmt.Sprintf("%020d", e.number)) }

// The file of an entry begins with the CRC-32C of the data.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

const checksumSize = 4

// Add stores an entry. The caller must not change data afterwards: a silent disk may still read it.
func (s *Spool) Add(data []byte) (Entry, error) {
	e := Entry{s.last.Add(1), int64(len(data) + checksumSize)}
	if s.size.Add(e.size) > s.limit {
		s.size.Add(-e.size)
		return Entry{}, ErrFull
	}
	removeLate := func() { _ = s.fs.Remove(s.path(e)) }
	if err := s.gate.Do(context.Background(), func() error { return s.write(e, data) }, removeLate); err != nil {
		return Entry{}, errors.Join(err, s.Remove(e))
	}
	return e, nil
}

func (s *Spool) write(e Entry, data []byte) error {
	if err := s.fs.MkdirAll(s.dir); err != nil {
		return err
	}
	f, err := s.fs.OpenForAppend(s.path(e))
	if err != nil {
		return err
	}
	b := append(binary.BigEndian.AppendUint32(nil, crc32.Checksum(data, castagnoli)), data...)
	if _, err = f.Write(b); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	return s.fs.SyncDir(s.dir)
}

// Remove removes an entry.
func (s *Spool) Remove(e Entry) error {
	s.size.Add(-e.size)
	err := s.gate.Do(context.Background(), func() error { return s.fs.Remove(s.path(e)) }, nil)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Load calls fn with each entry of earlier processes, once before Add. It removes and counts damaged entries.
func (s *Spool) Load(fn func(Entry, []byte)) (damaged int, err error) {
	names, err := s.fs.ReadDir(s.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	slices.Sort(names)
	var errs []error
	for _, name := range names {
		number, err := strconv.ParseUint(name, 10, 64)
		if err != nil {
			continue // not a file of this package
		}
		s.last.Store(max(s.last.Load(), number))
		e := Entry{number: number}
		b, err := vfs.ReadFile(s.fs, s.path(e), s.limit)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		e.size = int64(len(b))
		s.size.Add(e.size)
		if len(b) <= checksumSize || binary.BigEndian.Uint32(b) != crc32.Checksum(b[checksumSize:], castagnoli) {
			damaged++
			errs = append(errs, s.Remove(e))
			continue
		}
		fn(e, b[checksumSize:])
	}
	return damaged, errors.Join(errs...)
}
