package plugins

import (
	"context"
	"io"
	"math"
	"os"
	"time"

	"glimpse/registry/base/vfs/gate"
)

// workTimeout ends a conversion whose folder is silent.
const workTimeout = time.Minute

// newWorkGate returns the gate for all calls to the folder. qemu-img is a long call with a limit of its own.
func newWorkGate(dir string, timeout time.Duration) *gate.Gate {
	return gate.New(gate.Config{Timeout: timeout, LongLimit: math.MaxInt64, Probe: func() { hasSpace(dir) }})
}

// prepareConversion creates the folder for the files.
func prepareConversion(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	f, err := newFile(dir)
	if err != nil {
		return err
	}
	return f.Close()
}

// newFile returns a file without a name. The kernel removes it when it is closed, also after a crash.
func newFile(dir string) (*os.File, error) {
	f, err := os.CreateTemp(dir, "convert-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// workFile is a file of a conversion. Its calls end with ctx, also in a silent folder.
type workFile struct {
	p         *Pipeline
	ctx       context.Context
	file      *os.File
	off, size int64 // of Read
}

func (p *Pipeline) newWorkFile(ctx context.Context) (*workFile, error) {
	f, err := p.folder.Get(ctx, func() (*os.File, error) { return newFile(p.config.WorkDir) }, func(late *os.File) { late.Close() })
	if err != nil {
		return nil, p.fileError(ctx, err)
	}
	return &workFile{p: p, ctx: ctx, file: f}, nil
}

func (f *workFile) Read(b []byte) (int, error) {
	if f.off == f.size {
		return 0, io.EOF
	}
	b = b[:min(int64(len(b)), f.size-f.off)]
	if err := f.p.folder.ReadAt(f.ctx, f.file, b, f.off); err != nil {
		return 0, f.p.fileError(f.ctx, err)
	}
	f.off += int64(len(b))
	return len(b), nil
}

// Close does not wait: the kernel needs the disk to free the space.
func (f *workFile) Close() error {
	f.p.folder.Go(func() { f.file.Close() })
	return nil
}
