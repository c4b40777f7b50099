package file

import (
	"context"
	"fmt"
	"io"
	"os"

	"glimpse/backends"
)

// Open reads from a file. It compares the version with the validator before and after the read.
func (s *Store) Open(ctx context.Context, at backends.Locator, want string, off, n int64) (io.ReadCloser, error) {
	p, err := s.resolveLocation(at)
	if err != nil {
		return nil, err
	}
	f, err := p.root.Open(p.name)
	if err != nil {
		return nil, p.translateError(err)
	}
	r, err := newReader(ctx, f, want, off, n)
	if err != nil {
		f.Close()
		return nil, err
	}
	return r, nil
}

func newReader(ctx context.Context, f *os.File, want string, off, n int64) (*reader, error) {
	st, err := f.Stat()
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
	return &reader{ctx: ctx, f: f, validator: want, off: off, remaining: n}, nil
}

// reader reads a range. It checks its context before each read, because a read in the kernel can't be cancelled.
type reader struct {
	ctx       context.Context
	f         *os.File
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
	k, err := r.f.ReadAt(p[:min(int64(len(p)), r.remaining)], r.off)
	r.off += int64(k)
	r.remaining -= int64(k)
	if r.remaining == 0 || err != nil {
		if cerr := r.checkVersion(); cerr != nil {
			return 0, cerr
		}
	}
	if err == io.EOF && r.remaining > 0 {
		return k, io.ErrUnexpectedEOF
	}
	if err == io.EOF {
		err = nil
	}
	return k, translateError(err)
}

// checkVersion returns an error if the file has changed. It must come before the last bytes.
func (r *reader) checkVersion() error {
	if r.validator == "" {
		return nil
	}
	st, err := r.f.Stat()
	if err != nil {
		return translateError(err)
	}
	//mutate:false cmd/tests/systest.TestDownloadNeverMixesVersionsOfOverwrittenFile/without
	if fileVersion(st) != r.validator {
		return fmt.Errorf("file: %w", backends.ErrChanged)
	}
	return nil
}

func (r *reader) Close() error { return r.f.Close() }
