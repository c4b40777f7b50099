package file

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"glimpse/backends"
	"glimpse/cachestore/vfs"
	"glimpse/cachestore/vfs/gate"

	"golang.org/x/sys/unix"
)

// Open reads from a file. It compares the version with the validator before and after the read.
func (s *Store) Open(ctx context.Context, at backends.Locator, want string, off, n int64) (io.ReadCloser, error) {
	return withFile(ctx, s, at, func(p fileRef) (io.ReadCloser, error) { return p.openRange(ctx, want, off, n) })
}

func (p fileRef) openRange(ctx context.Context, want string, off, n int64) (io.ReadCloser, error) {
	f, err := p.openFile(ctx, p.name)
	if err != nil {
		return nil, err
	}
	r, err := newReader(ctx, p, f, want, off, n)
	if err != nil {
		p.closeFile(p.name, f)
		return nil, err
	}
	return r, nil
}

// probeSpan covers the largest unit of the page cache, because the kernel drops only whole units.
const probeSpan = 4 << 20

func newReader(ctx context.Context, in fileRef, f *os.File, want string, off, n int64) (*reader, error) {
	var pages vfs.PageCache
	st, err := gate.Get(ctx, in.gate.For(reads, in.name), func() (os.FileInfo, error) {
		if backends.IsProbe(ctx) { // the page cache would answer for a silent server
			from := off - off%probeSpan
			whileOpen(f, func(fd uintptr) { _ = unix.Fadvise(int(fd), from, probeSpan, unix.FADV_DONTNEED) })
		} else if n > 0 && !in.isRemote.Load() {
			whileOpen(f, func(fd uintptr) { pages = vfs.PageCacheOfRange(fd, off, n) })
		}
		return f.Stat()
	}, nil)
	if err != nil {
		return nil, translateError(err)
	}
	if !st.Mode().IsRegular() {
		return nil, fmt.Errorf("file: the location is not a regular file: %w", backends.ErrNotFound)
	}
	if want != "" && fileVersion(st) != want {
		return nil, fmt.Errorf("file: %w", backends.ErrChanged)
	}
	if n < 0 {
		n = max(0, st.Size()-off)
	}
	return &reader{ctx: ctx, in: in, f: f, pages: pages, validator: want, off: off, remaining: n}, nil
}

// whileOpen calls fn unless the file is closed. No other file gets the descriptor meanwhile.
func whileOpen(f *os.File, fn func(fd uintptr)) {
	if raw, err := f.SyscallConn(); err == nil {
		_ = raw.Control(fn) // the next call reports a closed file
	}
}

// reader reads a range.
type reader struct {
	ctx       context.Context
	in        fileRef
	f         *os.File
	pages     vfs.PageCache
	validator string
	off       int64
	remaining int64
}

func (r *reader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	if r.remaining == 0 {
		return 0, io.EOF
	}
	want := int(min(int64(len(p)), r.remaining, maxRead))
	k, err := r.readPiece(p[:want])
	if err == nil && (int64(k) == r.remaining || k < want) {
		err = r.checkVersion()
	}
	if err != nil {
		return 0, err
	}
	r.off += int64(k)
	r.remaining -= int64(k)
	if k < want {
		return k, io.ErrUnexpectedEOF
	}
	return k, nil
}

// maxRead is small enough for the processor's cache, which makes the copy cheap.
const maxRead = 256 << 10

var readBuffers = sync.Pool{New: func() any { return new([maxRead]byte) }}

// readPiece fills p, unless the file ends before. A read that may wait never gets p, because it writes to its buffer also
// after it was abandoned.
func (r *reader) readPiece(p []byte) (int, error) {
	inMemory := r.readPages(p)
	if !inMemory && r.pages.CanLoad() && r.remaining > int64(len(p)) {
		err := r.loadPages()
		if gate.HasLeft(err) {
			return 0, translateError(err)
		}
		inMemory = err == nil && r.readPages(p)
		if !inMemory { // the plain read below tells the reason
			r.pages = vfs.PageCache{}
		}
	}
	if inMemory {
		return len(p), nil
	}
	var buffer *[maxRead]byte
	var n int
	off := r.off
	err := r.in.callsFor(reads, r.in.name).call(r.ctx, func() (err error) {
		buffer = readBuffers.Get().(*[maxRead]byte) // so callers in the queue need no memory
		//mutate:replace TestAbandonedReadLeavesBufferAlone buffer[:len(p)] => p
		if n, err = r.f.ReadAt(buffer[:len(p)], off); errors.Is(err, io.EOF) {
			return nil
		}
		return err
	}, nil)
	if err != nil {
		return 0, err
	}
	defer readBuffers.Put(buffer)
	return copy(p, buffer[:n]), nil
}

// readPages reports whether the page cache has filled p.
func (r *reader) readPages(p []byte) (ok bool) {
	whileOpen(r.f, func(uintptr) { ok = r.pages.ReadAt(p, r.off) })
	return ok
}

// loadBytes is the data of several reads. A goroutine and a copy for each read would need more CPU time.
const loadBytes = 1 << 20

// loadPages waits until the page cache has the next bytes.
func (r *reader) loadPages() error {
	from, to := r.off, r.off+min(loadBytes, r.remaining)
	err := r.in.gate.For(reads, r.in.name).Do(r.ctx, func() error { return vfs.LoadPages(r.f, from, to) }, nil)
	r.pages = r.pages.WithLoaded(from, to)
	return err
}

// checkVersion returns an error if the file has changed. It must come before the last bytes.
func (r *reader) checkVersion() error {
	if r.validator == "" {
		return nil
	}
	st, err := gate.Get(r.ctx, r.in.gate.For(reads, r.in.name), r.f.Stat, nil)
	if err != nil {
		return translateError(err)
	}
	//mutate:false cmd/tests/systest.TestDownloadNeverMixesVersionsOfOverwrittenFile/without
	if fileVersion(st) != r.validator {
		return fmt.Errorf("file: %w", backends.ErrChanged)
	}
	return nil
}

func (r *reader) Close() error {
	r.in.closeFile(r.in.name, r.f)
	return nil
}
