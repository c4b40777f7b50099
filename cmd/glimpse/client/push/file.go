package push

import (
	"errors"
	"io"
	"math"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// sparseFile reads a file. It returns zeros for holes without reading them.
type sparseFile struct {
	*os.File
	last atomic.Pointer[span]
}

// span is a part of a file that is a hole, or that has data.
type span struct {
	begin, end int64
	isHole     bool
}

// NewFile returns a reader for Config.File. Nobody else may use the offset of the file.
func NewFile(f *os.File) io.ReaderAt { return &sparseFile{File: f} }

// ReadAt implements io.ReaderAt.
func (f *sparseFile) ReadAt(p []byte, off int64) (n int, err error) {
	for n < len(p) && err == nil {
		at := off + int64(n)
		var s *span
		if s, err = f.findSpan(at); err != nil {
			break
		}
		part := p[n:][:min(int64(len(p)-n), s.end-at)]
		k := len(part)
		if s.isHole {
			clear(part)
		} else {
			k, err = f.File.ReadAt(part, at)
		}
		n += k
	}
	return n, err
}

// findSpan returns the span at an offset. The error is io.EOF after the end of the file.
func (f *sparseFile) findSpan(at int64) (*span, error) {
	if s := f.last.Load(); s != nil && s.begin <= at && at < s.end {
		return s, nil
	}
	s := &span{begin: at, end: math.MaxInt64}
	data, err := unix.Seek(int(f.Fd()), at, unix.SEEK_DATA)
	switch {
	case errors.Is(err, unix.ENXIO): // no data follows
		info, err := f.Stat()
		if err != nil {
			return nil, err
		}
		if s.isHole, s.end = true, info.Size(); at >= s.end {
			return nil, io.EOF
		}
	case err != nil: // the file system does not know its holes
	case data > at:
		s.isHole, s.end = true, data
	default:
		if hole, err := unix.Seek(int(f.Fd()), at, unix.SEEK_HOLE); err == nil && hole > at {
			s.end = hole
		}
	}
	f.last.Store(s)
	return s, nil
}
