package file

import (
	"context"
	"fmt"
	"io"
	"os"

	"glimpse/backends"
	"glimpse/registry/base/vfs"

	"golang.org/x/sys/unix"
)

// Open reads from a file. It compares the version with the validator before and after the read.
func (s *Store) Open(ctx context.Context, at backends.Locator, want string, off, n int64) (io.ReadCloser, error) {
	return s.withFile(ctx, at, func(p fileRef) (io.ReadCloser, error) { return p.openRange(ctx, want, off, n) })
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
	st, err := in.gate.For(reads, in.name).Get(ctx, func() (os.FileInfo, error) {
		if backends.IsProbe(ctx) { // the page cache would answer for a silent server
			from := off - off%probeSpan
			vfs.WhileOpen(f, func(fd uintptr) { _ = unix.Fadvise(int(fd), from, probeSpan, unix.FADV_DONTNEED) })
		} else if n > 0 && !in.isRemote.Load() {
			vfs.WhileOpen(f, func(fd uintptr) { pages = vfs.PageCacheOfRange(fd, off, n) })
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
	r := &reader{ctx: ctx, in: in, f: f, validator: want, off: off, remaining: n}
	r.data = vfs.NewReader(vfs.ReaderConfig{
		File: f, OSFile: f, Pages: pages, End: off + n, Close: func() { in.closeFile(in.name, f) },
		Guard: func(ctx context.Context, _ int64, call func() error) error {
			return in.callsFor(reads, in.name).call(ctx, call, nil)
		},
	})
	return r, nil
}

// reader reads a range.
type reader struct {
	ctx       context.Context
	in        fileRef
	f         *os.File
	data      *vfs.Reader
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
	want := int(min(int64(len(p)), r.remaining, vfs.ReadPiece))
	k, err := r.data.ReadAt(r.ctx, p[:want], r.off, r.remaining)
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

// checkVersion returns an error if the file has changed. It must come before the last bytes.
func (r *reader) checkVersion() error {
	if r.validator == "" {
		return nil
	}
	st, err := r.in.gate.For(reads, r.in.name).Get(r.ctx, r.f.Stat, nil)
	if err != nil {
		return translateError(err)
	}
	//mutate:false cmd/tests/systest/integrity.TestDownloadNeverMixesVersionsOfOverwrittenFile/without
	if fileVersion(st) != r.validator {
		return fmt.Errorf("file: %w", backends.ErrChanged)
	}
	return nil
}

func (r *reader) Close() error {
	r.data.Close()
	return nil
}
