package disk

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"

	"glimpse/registry/base/vfs"
)

const largePiece = 1 << 20 // small enough that the meter sees the progress of a slow disk

// readFile is a file of a guardedFS that is open for reading. Only one goroutine at a time may use it.
type readFile struct {
	vfs.File
	fs     *guardedFS
	chunk  *chunkFile // nil for other files
	size   int64
	reader *vfs.Reader
	next   int64 // a read from this offset needs no seek
	run    int64 // bytes that were read in sequence before next
	hangs  bool  // a call was abandoned
}

// newReadFile may wait for the disk.
func newReadFile(g *guardedFS, f vfs.File, c *chunkFile, size int64) *readFile {
	r := &readFile{File: f, fs: g, chunk: c, size: size, next: -1}
	file, _ := f.OSFile()
	r.reader = vfs.NewReader(vfs.ReaderConfig{
		File: f, OSFile: file, Pages: vfs.PageCacheOf(f, size), End: size, Guard: r.guard,
		// Nobody waits, because the last close of a deleted file needs the disk.
		Close: func() { g.gate.Go(func() { _ = f.Close() }) },
	})
	return r
}

func (f *readFile) Size() (int64, error) { return f.size, nil }

// ReadAt never changes p after its return.
func (f *readFile) ReadAt(p []byte, off int64) (int, error) {
	if f.fs.stopped() {
		return 0, errOutOfUse
	}
	if off != f.next {
		f.run = 0
	}
	n, err := f.reader.ReadAt(f.fs.ctx, p, off, 4*f.run)
	f.next = off + int64(len(p))
	f.run += int64(len(p))
	if err == nil && n < len(p) {
		err = io.EOF
	}
	return n, err
}

// guard makes no further call after an abandoned one.
func (f *readFile) guard(_ context.Context, n int64, call func() error) error {
	if f.hangs {
		return errOutOfUse
	}
	c := &meteredCall{kind: readCall, worth: transferTime(int(n)), chunk: f.chunk}
	if f.run == 0 || n != vfs.ReadPiece { // only the next piece of a sequence needs no seek
		c.seek = seekTime
	}
	err := f.fs.measure(c, call, nil)
	f.hangs = errors.Is(err, ErrAbandoned)
	return err
}

// inPageCache returns the file after the page cache has got the bytes from off to end.
func (f *readFile) inPageCache(off, end int64) (*os.File, bool) {
	if f.fs.stopped() {
		return nil, false
	}
	return f.reader.InPageCache(f.fs.ctx, off, end)
}

func (f *readFile) Close() error {
	f.reader.Close()
	return nil
}

// writtenFile is a file of a guardedFS that is open for writing.
type writtenFile struct {
	vfs.File
	fs    *guardedFS
	hangs bool // a write was abandoned
}

// Write may still read p after it has returned ErrAbandoned.
func (f *writtenFile) Write(p []byte) (n int, err error) {
	for piece := range slices.Chunk(p, largePiece) {
		c := &meteredCall{kind: writeCall, worth: transferTime(len(piece)), seek: seekTime}
		err := f.fs.measure(c, func() error {
			_, err := f.File.Write(piece)
			return err
		}, nil)
		if err != nil {
			f.hangs = errors.Is(err, ErrAbandoned)
			return n, err
		}
		n += len(piece)
	}
	return n, nil
}

func (f *writtenFile) Sync() error { return f.fs.sync(f.File.Sync) }

func (f *writtenFile) Close() error {
	if f.hangs {
		f.fs.gate.Go(func() { _ = f.File.Close() })
		return errOutOfUse
	}
	return f.fs.close(f.File)
}
