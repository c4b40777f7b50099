package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
)

// stream is the answer to a request for a range.
type stream struct {
	*exchange
	tracker    PieceTracker
	popular    bool
	compressed bool                // the message accepts compressed pieces
	zstd       *zstdDecoder        // nil unless the message accepts zstd
	buffer     *[MaxFrameData]byte // of the last decompressed piece; nil before the first one
	long       bool                // the message accepts long pieces
	rest       chunk.Piece         // the part of a long piece that has not been read yet
	err        error               // final result of Next

	mu struct {
		sync.Mutex
		reading, closed, done bool
	}
}

// OpenRange requests a range of an object.
func (p *Client) OpenRange(ctx context.Context, n placement.Node, q cluster.Request, off, length int64) (chunk.Stream, error) {
	at := p.peerFor(n)
	//mutate:replace TestOneStoreLeavesSlotsToOthers q.Object.OriginStore => ""
	free := at.slotsOf(lane{owner: q.Owner, resident: q.ResidentOnly, store: q.Object.OriginStore})
	// Two relays could wait for each other's slots. The buffers of the cache and the slots of the server limit these requests.
	if q.Follow != 0 {
		free = make(chan struct{}, 1)
	}
	x, err := at.beginExchange(ctx, free)
	if err != nil {
		return nil, err
	}
	m := Message{Request: q, Store: q.Object.OriginStore, Off: off, N: length, AcceptsCompressed: p.cfg.Compress != nil && p.cfg.Compress(n)}
	m.AcceptsZstd = m.AcceptsCompressed && (p.cfg.OverWAN || n.Edge)
	// The cache verifies the chunks of an object with a known size. Other data needs checksums.
	m.AcceptsLong = q.Object.Size >= 0
	popular, err := x.open(m)
	if err != nil {
		err = x.classifyError(err)
		x.end()
		x.releaseBuffer()
		return nil, err
	}
	x.reportResult(nil)
	x.reportResult = at.reportLateFailure
	s := &stream{exchange: x, tracker: NewPieceTracker(m), popular: popular, compressed: m.AcceptsCompressed, long: m.AcceptsLong}
	if m.AcceptsZstd {
		s.zstd = new(zstdDecoder)
	}
	return s, nil
}

// IsPopular reports whether several nodes read the extent, according to its owner.
func (s *stream) IsPopular() bool { return s.popular }

// Next returns the next piece: at most 64 KiB of data, or a range of zeros. The piece is
// valid until the next call.
func (s *stream) Next() (chunk.Piece, error) { return s.NextInto(nil) }

// NextInto implements chunk.DirectStream.
func (s *stream) NextInto(buf []byte) (chunk.Piece, error) {
	if !s.beginRead() {
		return chunk.Piece{}, errClosed
	}
	defer s.endRead()
	if s.err != nil {
		return chunk.Piece{}, s.err
	}
	s.stall.reset()
	p, err := s.next(buf)
	s.stall.stop()
	switch {
	case err == nil:
		return p, nil
	case errors.Is(err, io.EOF):
		s.err = io.EOF
	default:
		s.err = s.classifyError(err)
	}
	return chunk.Piece{}, s.err
}

func (s *stream) next(buf []byte) (chunk.Piece, error) {
	if s.rest.Len > 0 {
		s.frameStart = time.Now()
		return s.readLongPiece(buf)
	}
	f, err := s.readFrame()
	if err != nil {
		return chunk.Piece{}, err
	}
	//mutate:replace TestUnrequestedLongPieceIsRejected s.long && =>
	if s.long && f.IsLong() {
		if s.rest, err = f.LongPiece(); err != nil {
			return chunk.Piece{}, err
		}
		return s.readLongPiece(buf)
	}
	switch f.Type {
	case FramePiece, FrameZero:
		p, err := s.decodePiece(f)
		if err == nil {
			err = s.tracker.Accept(p)
		}
		if err != nil {
			return chunk.Piece{}, err
		}
		s.peer.client.counts.bytes.Add(int64(len(p.Data)))
		return p, nil
	case FrameEnd:
		if err := s.tracker.CheckEnd(); err != nil {
			return chunk.Piece{}, err
		}
		return chunk.Piece{}, s.readEnd(io.EOF)
	case FrameError:
		return chunk.Piece{}, s.readEnd(f.Err())
	default:
		return chunk.Piece{}, fmt.Errorf("%w: unexpected frame of type %d", ErrProtocol, f.Type)
	}
}

// readLongPiece returns the next part of a long piece, in buf if that is not empty.
func (s *stream) readLongPiece(buf []byte) (chunk.Piece, error) {
	if len(buf) == 0 {
		buf = s.buf[:]
	}
	p := s.rest
	p.Len = min(p.Len, MaxFrameData, int64(len(buf)))
	p.Data = buf[:p.Len]
	if err := s.tracker.Accept(p); err != nil {
		return chunk.Piece{}, err
	}
	if _, err := io.ReadFull((*progressReader)(s.exchange), p.Data); err != nil {
		return chunk.Piece{}, chunk.MaskEOF(err)
	}
	s.rest.Off, s.rest.Len = s.rest.Off+p.Len, s.rest.Len-p.Len
	s.peer.client.counts.bytes.Add(p.Len)
	return p, nil
}

// decodePiece returns the piece of a frame, decompressed if necessary.
func (s *stream) decodePiece(f Frame) (chunk.Piece, error) {
	decompress := Frame.DecompressPiece
	switch {
	case s.zstd != nil && f.isZstd():
		decompress = s.zstd.piece
	//mutate:replace TestUnrequestedCompressionIsRejected !s.compressed || =>
	case !s.compressed || !f.IsCompressed():
		return f.Piece()
	}
	if s.buffer == nil {
		s.buffer = pieceBuffers.Get().(*[MaxFrameData]byte)
	}
	p, err := decompress(f, s.buffer[:])
	if err == nil {
		s.peer.client.counts.saved.Add(max(0, p.Len-int64(len(f.Data()))))
	}
	return p, err
}

var pieceBuffers = sync.Pool{New: func() any { return new([MaxFrameData]byte) }}

func (s *stream) beginRead() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.closed || s.mu.reading {
		return false
	}
	s.mu.reading = true
	return true
}

func (s *stream) endRead() {
	s.mu.Lock()
	s.mu.reading = false
	over := (s.mu.closed || s.err != nil) && !s.mu.done
	s.mu.done = s.mu.done || over
	s.mu.Unlock()
	if over {
		s.end()
		if s.err != nil {
			s.releaseBuffer() // the previous piece is no longer valid
			if s.buffer != nil {
				pieceBuffers.Put(s.buffer)
				s.buffer = nil
			}
		}
	}
}

// Close ends a waiting Next. It does not return the buffer to the pool, because the caller
// may still copy from it.
func (s *stream) Close() error {
	s.mu.Lock()
	s.mu.closed = true
	over := !s.mu.reading && !s.mu.done
	s.mu.done = s.mu.done || over
	s.mu.Unlock()
	s.cancel(errClosed)
	if over {
		s.end()
	}
	return nil
}
