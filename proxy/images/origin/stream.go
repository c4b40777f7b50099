package origin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
)

// pieceSize is the number of bytes that one read from a store returns at most.
const pieceSize = 256 << 10

var pieceBuffers = sync.Pool{New: func() any { b := make([]byte, pieceSize); return &b }}

// stream divides the data of a reader into pieces. Each piece lies within one chunk.
type stream struct {
	failover  *failover
	cancel    context.CancelFunc
	geometry  chunk.Geometry
	off, left int64
	buf       *[]byte // nil until the first Next, because NextInto needs none

	reader io.ReadCloser // Next may replace it
	mu     struct {
		sync.Mutex
		closed bool
		busy   bool // Next writes to buf; it returns buf to the pool when it ends
	}
}

func (s *stream) Next() (chunk.Piece, error) { return s.NextInto(nil) }

// NextInto implements chunk.DirectStream. A nil buf means the stream's own buffer.
func (s *stream) NextInto(buf []byte) (chunk.Piece, error) {
	if s.left == 0 {
		return chunk.Piece{}, io.EOF
	}
	if !s.begin() {
		return chunk.Piece{}, io.ErrClosedPipe
	}
	if buf == nil {
		if s.buf == nil {
			s.buf = pieceBuffers.Get().(*[]byte)
		}
		buf = *s.buf
	}
	index := s.geometry.ChunkIndex(s.off)
	want := min(int64(len(buf)), pieceSize, s.left, s.geometry.ChunkOffset(index+1)-s.off)
	err := s.read(buf[:want])
	if err == nil {
		s.failover.verify(s.off, buf[:want])
	}
	if !s.end() {
		return chunk.Piece{}, io.ErrClosedPipe
	}
	if err != nil {
		return chunk.Piece{}, err
	}
	p := chunk.Piece{Index: index, Off: s.off, Len: want, Data: buf[:want]}
	s.off += want
	s.left -= want
	return p, nil
}

// read fills b. If a location fails, it continues from the next one.
func (s *stream) read(b []byte) error {
	for got := 0; ; {
		k, err := io.ReadFull(s.reader, b[got:])
		if got += k; err == nil {
			return nil
		}
		err = chunk.MaskEOF(err)
		_ = s.reader.Close() // the next reader may need its place in max_streams
		r, err := s.failover.next(err, s.off+int64(got), s.left-int64(got))
		if err != nil {
			return err
		}
		if !s.replaceReader(r) {
			return io.ErrClosedPipe
		}
	}
}

// replaceReader returns false if the stream was closed in the meantime.
func (s *stream) replaceReader(r io.ReadCloser) bool {
	s.mu.Lock()
	closed := s.mu.closed
	if !closed {
		s.reader = r
	}
	s.mu.Unlock()
	if closed {
		_ = r.Close() // nothing was read from it
		return false
	}
	return true
}

func (s *stream) begin() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.busy = !s.mu.closed
	return s.mu.busy
}

func (s *stream) end() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.busy = false
	if s.mu.closed && s.buf != nil {
		pieceBuffers.Put(s.buf)
	}
	return !s.mu.closed
}

// Close ends the stream. A Next that waits for the store returns.
func (s *stream) Close() error {
	s.mu.Lock()
	if s.mu.closed {
		s.mu.Unlock()
		return nil
	}
	s.mu.closed = true
	if !s.mu.busy && s.buf != nil {
		pieceBuffers.Put(s.buf)
	}
	r := s.reader
	s.mu.Unlock()
	err := r.Close()
	s.cancel()
	return err
}

// readOnce copies n bytes from off with one request.
func (rd *Reader) readOnce(ctx context.Context, r Resolved, off, n int64, w io.Writer) (int64, error) {
	ctx = backends.WithPurpose(ctx, backends.PurposeAudit)
	c := candidate{Resolved: r, validator: r.Object.Validator}
	reader, err := c.open(ctx, r.Object, off, n)
	if errors.Is(err, backends.ErrChanged) && r.Hashed { // the manifest says more than the validator
		c.ignoreValidator = true
		reader, err = c.open(ctx, r.Object, off, n)
	}
	if err != nil {
		return 0, fmt.Errorf("origin %s: %w", r.Store.ID, err)
	}
	defer reader.Close()
	// Other reads may wait for this one because of max_streams. The store is not silent then.
	return copyPieces(w, io.TeeReader(reader, rd.health.accessOf(r.Store, r.Locator)), n)
}

// copyPieces copies exactly n bytes.
func copyPieces(w io.Writer, reader io.Reader, n int64) (int64, error) {
	buf := pieceBuffers.Get().(*[]byte)
	defer pieceBuffers.Put(buf)
	got, err := io.CopyBuffer(struct{ io.Writer }{w}, struct{ io.Reader }{io.LimitReader(reader, n)}, *buf)
	if err == nil && got != n {
		err = io.ErrUnexpectedEOF
	}
	return got, err
}
