package push

import (
	"cmp"
	"context"
	"io"
	"os"
	"slices"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/image"

	"golang.org/x/sys/unix"
)

const (
	// qemu shows each of its permissions as a shared lock on one byte of the disk, from qemuLocks on.
	qemuLocks, qemuWriteLock, qemuLocksEnd = 100, 101, 200
	// sizeCheckInterval is the number of bytes after which a reader looks at the size of the file again.
	sizeCheckInterval = 64 << 20
)

// Source is a regular file of the user, which other programs may write during the push.
type Source struct {
	file   *os.File
	reader io.ReaderAt
	name   string
	start  int64       // offset of the data; standard input may have been read in part
	first  unix.Stat_t // before the first read
}

// Watch notes the state of a file before a push reads it. It refuses a disk that qemu has opened for writing. The
// result is nil for a pipe or a device. name stands in errors.
func Watch(f *os.File, name string) (*Source, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, imageapi.Wrap(imageapi.Failed, err, "can't read "+name)
	}
	if !info.Mode().IsRegular() {
		return nil, nil
	}
	s := &Source{file: f, reader: NewFile(f), name: name}
	s.start, _ = f.Seek(0, io.SeekCurrent) // some files of FUSE have no offset
	s.first, err = s.stat()
	if err != nil {
		return nil, err
	}
	return s, s.checkLock()
}

// Size returns the size that the file had at first.
func (s *Source) Size() int64 { return s.first.Size }

// ReadAt implements io.ReaderAt. The last bytes of a file that has grown are an error, so its image is never active.
func (s *Source) ReadAt(p []byte, off int64) (int, error) {
	n, err := s.reader.ReadAt(p, off)
	if end := off + int64(n); err == nil && (end == s.Size() || end/sizeCheckInterval > off/sizeCheckInterval) {
		if now, err := s.stat(); err == nil && now.Size > s.Size() {
			return 0, s.changeError()
		}
	}
	return n, err
}

func (s *Source) stat() (st unix.Stat_t, err error) {
	if err := unix.Fstat(int(s.file.Fd()), &st); err != nil {
		return st, imageapi.Wrap(imageapi.Failed, err, "can't read the file")
	}
	return st, nil
}

// checkLock ignores a file system without locks, and the locks of other programs, which cover other ranges.
func (s *Source) checkLock() error {
	l := unix.Flock_t{Type: unix.F_WRLCK, Start: qemuWriteLock, Len: 1}
	isLocked := unix.FcntlFlock(s.file.Fd(), unix.F_OFD_GETLK, &l) == nil && l.Type == unix.F_RDLCK
	//mutate:false TestOnlyWriteLockOfQemuRefusesFile
	if isLocked && l.Start >= qemuLocks && l.Len > 0 && l.Start+l.Len <= qemuLocksEnd {
		return imageapi.Errorf(imageapi.Failed, "qemu has locked %s for writing, so the image could be inconsistent; "+
			"stop the guest or wait for the end of qemu-img, or push a snapshot of the disk", s.name)
	}
	return nil
}

// confirmUnchanged returns an error unless the file still has the content from which the hashes were computed. Times
// only give the suspicion: chmod, link and rename change them too, and Nova touches the backing files of its guests.
func (s *Source) confirmUnchanged(ctx context.Context, hashes []image.FileHash) error {
	if s == nil {
		return nil
	}
	// A file that can't be read any more, such as a deleted one on NFS, is no proof against the data that was read.
	now, err := s.stat()
	if err != nil || now.Size == s.first.Size && now.Mtim == s.first.Mtim && now.Ctim == s.first.Ctim {
		return nil
	}
	if now.Size != s.first.Size {
		return s.changeError()
	}
	for _, h := range slices.Compact(slices.Clone(hashes)) {
		sum := h.New()
		data := io.NewSectionReader(NewFile(s.file), s.start, s.Size()-s.start) // the first reader remembers a hole
		_, err := io.Copy(sum, &contextReader{ctx, data})
		//mutate:false TestFileThatChangesLeavesNoImage
		if err == nil && image.SumOf(sum) != h {
			return s.changeError()
		}
	}
	return cmp.Or(ctx.Err(), s.checkLock())
}

func (s *Source) changeError() error {
	return imageapi.Errorf(imageapi.WrongData, "%s has changed during the push; "+
		"run the command again when no program writes the file", s.name)
}
