package vfs

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
)

const (
	// ReadPiece is the largest read. It is small enough for the processor's cache, which makes the copy cheap.
	ReadPiece = 256 << 10
	// maxLoad is the data of several reads. A goroutine and a copy for each read would need a quarter more CPU time.
	maxLoad = 1 << 20
)

var readBuffers = sync.Pool{New: func() any { return new([ReadPiece]byte) }}

// Guard runs a call that may wait for n bytes from a disk, and returns its error. A Guard can also return early with
// an error of its own. The call may then still be running.
type Guard func(ctx context.Context, n int64, call func() error) error

// ReaderConfig describes an open file.
type ReaderConfig struct {
	File   io.ReaderAt
	OSFile *os.File // the same file; nil if it is none of the operating system
	Pages  PageCache
	End    int64 // no read goes beyond this offset
	Guard  Guard
	Close  func() // closes the file
}

// Reader reads a file of the disk cache or of a file store, so that each wait for the disk can end. It takes pages
// that the kernel has without a further goroutine. Only one goroutine at a time may use it; any may call Close.
type Reader struct {
	config ReaderConfig
	copies bool // loading pages does not work for this file
	closed atomic.Bool
}

// NewReader returns a reader. The caller must close it.
func NewReader(c ReaderConfig) *Reader { return &Reader{config: c} }

// ReadAt fills p, unless the file ends before. It never changes p after its return. ahead is the number of bytes
// from off that the caller will probably read.
func (r *Reader) ReadAt(ctx context.Context, p []byte, off, ahead int64) (int, error) {
	if !r.readPages(p, off) {
		return r.readFromDisk(ctx, p, off, min(ahead, maxLoad))
	}
	return len(p), nil
}

func (r *Reader) readFromDisk(ctx context.Context, p []byte, off, ahead int64) (n int, err error) {
	if r.config.Pages.CanLoad() && !r.copies && ahead > int64(len(p)) {
		isLoaded, err := r.load(ctx, off, min(off+ahead, r.config.End))
		if err != nil {
			return 0, err
		}
		r.copies = !isLoaded || !r.readPages(p, off) // the plain read below tells the reason
		if !r.copies {
			return len(p), nil
		}
	}
	for piece := range slices.Chunk(p, ReadPiece) {
		k, err := r.copyPiece(ctx, piece, off+int64(n))
		n += k
		if err != nil || k < len(piece) {
			return n, err
		}
	}
	return n, nil
}

// copyPiece reads into a buffer of its own, because an abandoned call still writes to its buffer.
func (r *Reader) copyPiece(ctx context.Context, p []byte, off int64) (int, error) {
	var buffer *[ReadPiece]byte
	var n int
	err := r.config.Guard(ctx, int64(len(p)), func() (err error) {
		buffer = readBuffers.Get().(*[ReadPiece]byte) // so callers in a queue need no memory
		//mutate:replace backends/file.TestAbandonedReadLeavesBufferAlone buffer[:len(p)] => p
		n, err = r.config.File.ReadAt(buffer[:len(p)], off)
		if errors.Is(err, io.EOF) {
			return nil
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	defer readBuffers.Put(buffer)
	return copy(p, buffer[:n]), nil
}

// readPages reports whether the page cache has filled p.
func (r *Reader) readPages(p []byte, off int64) (ok bool) {
	WhileOpen(r.config.OSFile, func(uintptr) { ok = r.config.Pages.ReadAt(p, off) })
	return ok
}

// load waits until the page cache has the bytes from off to end. The error is that of the guard.
func (r *Reader) load(ctx context.Context, off, end int64) (isLoaded bool, err error) {
	var result error
	err = r.config.Guard(ctx, end-off, func() error {
		result = LoadPages(r.config.OSFile, off, end)
		return nil
	})
	if err != nil || result != nil {
		return false, err
	}
	r.config.Pages = r.config.Pages.WithLoaded(off, end)
	return true, nil
}

// InPageCache returns the file after the page cache has got the bytes from off to end.
func (r *Reader) InPageCache(ctx context.Context, off, end int64) (*os.File, bool) {
	if !r.config.Pages.CanLoad() {
		return nil, false
	}
	if r.config.Pages.Has(end) {
		return r.config.OSFile, true
	}
	for from := off; from < end; from += maxLoad {
		isLoaded, _ := r.load(ctx, from, min(from+maxLoad, end)) // the next read reports the error
		if !isLoaded {
			return nil, false
		}
	}
	return r.config.OSFile, true
}

// Close closes the file. It may be called more than once.
func (r *Reader) Close() {
	if r.closed.CompareAndSwap(false, true) {
		r.config.Close()
	}
}

// WhileOpen calls fn unless the file is nil or closed. No other file gets the descriptor meanwhile.
func WhileOpen(f *os.File, fn func(fd uintptr)) {
	raw, err := f.SyscallConn()
	if err == nil {
		_ = raw.Control(fn) // the next call reports a closed file
	}
}
