package gate

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"
)

// NewSerial returns a gate for the small files of one service. One call runs at a time, so a late write never replaces a newer one.
func NewSerial() *Gate { return New(Config{Calls: 1, Timeout: 15 * time.Second}) }

const pieceBytes = 256 << 10

var pieces = sync.Pool{New: func() any { return new([pieceBytes]byte) }}

// ReadAt fills p from a file. The calls have their own buffer, so the caller may use p again after any error.
func (g *Gate) ReadAt(ctx context.Context, f io.ReaderAt, p []byte, off int64) error {
	return inPieces(p, off, func(part, own []byte, off int64) error {
		_, err := g.Get(ctx, func() (int, error) { return f.ReadAt(own, off) }, nil)
		if err == nil {
			copy(part, own)
		}
		return err
	})
}

// WriteAt is ReadAt for writing.
func (g *Gate) WriteAt(ctx context.Context, f io.WriterAt, p []byte, off int64) error {
	return inPieces(p, off, func(part, own []byte, off int64) error {
		copy(own, part)
		_, err := g.Get(ctx, func() (int, error) { return f.WriteAt(own, off) }, nil)
		return err
	})
}

func inPieces(p []byte, off int64, transfer func(part, own []byte, off int64) error) (err error) {
	own := pieces.Get().(*[pieceBytes]byte)
	for part := range slices.Chunk(p, pieceBytes) {
		if err = transfer(part, own[:len(part)], off); err != nil {
			break
		}
		off += int64(len(part))
	}
	if !errors.Is(err, ErrAbandoned) {
		pieces.Put(own)
	}
	return err
}
