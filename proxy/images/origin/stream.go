package origin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/registry/image"
)

// pieceSize is the number of bytes that one read from a store returns at most.
const pieceSize = 256 << 10

var pieceBuffers = sync.Pool{New: func() any { b := make([]byte, pieceSize); return &b }}

// OpenRange reads a part of an object from its store. It refuses an object with another key than it computes itself.
// If a manifest proves the chunks, another location continues when one fails.
func (s *Source) OpenRange(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
	m, r, err := s.find(ctx, o)
	if err != nil {
		if ctx.Err() != nil {
			return nil, err
		}
		return nil, unresolved(err)
	}
	return s.openStream(ctx, m, r, o, off, n, false)
}

func (s *Source) openStream(ctx context.Context, m image.Image, r Resolved, o chunk.Object, off, n int64, forPeer bool) (chunk.Stream, error) {
	if n < 0 {
		n = o.Size - off
	}
	if off < 0 || n < 0 || off+n > o.Size {
		return nil, chunk.ErrRange
	}
	ctx, cancel := context.WithCancel(ctx)
	f := s.newFailover(ctx, m, r, o, off, n, forPeer)
	reader, err := f.open(off, n)
	if err != nil {
		cancel()
		if r.Store.Recorded { // the next home candidate may have the credentials
			err = unresolved(err)
		}
		return nil, err
	}
	return &stream{reader: reader, failover: f, cancel: cancel, geometry: s.cfg.Geometry, off: off, left: n}, nil
}

// unresolved marks errors that another node may not have: its registry answers, or it has the store or the folder.
func unresolved(err error) error {
	if errors.Is(err, chunk.ErrChanged) || errors.Is(err, chunk.ErrNotFound) || errors.Is(err, ErrBadData) {
		return err
	}
	return fmt.Errorf("%w: %w", chunk.ErrUnresolved, err)
}

// find resolves the location to which an object refers. If that location is gone and the object has
// a content key, another location of the image with the same key will do.
func (s *Source) find(ctx context.Context, o chunk.Object) (image.Image, Resolved, error) {
	m, l, err := s.FindLocation(ctx, o)
	if m.ID == "" {
		return m, Resolved{}, err
	}
	if err == nil {
		var r Resolved
		r, err = s.ResolveLocation(ctx, m, l)
		//mutate:false TestNewKeyOfAnotherNodeOpensTheData
		if err == nil && !r.Hashed && o.Key.IsContent() { // another node may have hashed the data a moment ago
			r, err = s.lookUp(ctx, m, l, withRetries)
		}
		switch {
		case err != nil:
		case r.Object.Key == o.Key || s.hadKey(m, l, r, o):
			return m, r, nil
		default:
			return m, r, fmt.Errorf("origin: the object is known by another key: %w", chunk.ErrChanged)
		}
	}
	if o.Key.IsContent() {
		for _, l := range s.sortLocations(m) {
			if r, err := s.ResolveLocation(ctx, m, l); err == nil && r.Object.Key == o.Key {
				return m, r, nil
			}
		}
	}
	// The image was converted during the download. Its former data stays for some time; see registry.ReplaceData.
	r, ok, failed := s.findReplaced(ctx, m, o)
	//mutate:false proxy/images/operations.TestDownloadContinuesDuringConversion
	if ok {
		return m, r, nil
	}
	if image.KindOf(failed) == image.Unavailable && !errors.Is(failed, ErrBadData) {
		err = failed // the data may exist
	}
	return m, Resolved{}, err
}

// hadKey reports whether an object has the private key from before its data was hashed. Its readers continue.
func (s *Source) hadKey(m image.Image, l image.Location, r Resolved, o chunk.Object) bool {
	return r.Hashed && o.Size == r.Object.Size && o.Key == s.privateKey(m, l, o.Size, o.Validator)
}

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
		//mutate:delete TestReadReturnsItsStreamBeforeItOpensAnother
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
func (s *Source) readOnce(ctx context.Context, r Resolved, off, n int64, w io.Writer) (int64, error) {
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
	return copyPieces(w, io.TeeReader(reader, s.accessOf(r.Store, r.Locator)), n)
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
