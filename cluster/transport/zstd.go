package transport

import (
	"bytes"
	"encoding/binary"
	"io"
	"sync"

	"github.com/klauspost/compress/zstd"

	"glimpse/cachestore/chunk"
)

// flagZstd marks a piece whose data is the next part of the one zstd stream of its answer. A node sends it only if the message
// offers AcceptsZstd. The stream lets a piece refer to earlier ones, which s2 on single frames can't. So a WAN carries
// about a third less, for five times the CPU time.
const flagZstd = 8

const (
	zstdWindow = 1 << 20
	// zstdOverhead is what the headers of the stream and of a block can add to data that does not shrink. The head of a piece
	// leaves this room in MaxFrameSize.
	zstdOverhead = 64
	// maxZstdAnswers limits the memory of the encoders, about 4 MiB each. Further answers use s2.
	maxZstdAnswers = 16
)

// zstdEncoder compresses the pieces of one answer.
type zstdEncoder struct {
	stream *zstd.Encoder
	out    bytes.Buffer
}

var zstdEncoders = sync.Pool{New: func() any {
	// The options are constant, so they cause no error. Each frame has a checksum of its own.
	e, _ := zstd.NewWriter(nil, zstd.WithWindowSize(zstdWindow), zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(false))
	return &zstdEncoder{stream: e}
}}

// takeZstdEncoder returns nil if the message offers no zstd, or if all encoders are in use.
func (s *Server) takeZstdEncoder(m Message) (e *zstdEncoder, release func()) {
	if !m.AcceptsZstd {
		return nil, func() {}
	}
	select {
	case s.zstdAnswers <- struct{}{}:
	default:
		return nil, func() {}
	}
	e = zstdEncoders.Get().(*zstdEncoder)
	e.stream.Reset(&e.out)
	return e, func() {
		zstdEncoders.Put(e)
		s.zstdAnswers.release()
	}
}

// append is AppendPiece for a piece with data.
func (e *zstdEncoder) append(b []byte, p chunk.Piece) (_ []byte, rest chunk.Piece, err error) {
	n := min(p.Len, MaxFrameData)
	e.out.Reset()
	if _, err = e.stream.Write(p.Data[:n]); err == nil {
		err = e.stream.Flush()
	}
	rest = p
	rest.Off, rest.Len, rest.Data = p.Off+n, p.Len-n, p.Data[n:]
	p.Len = n
	return appendPieceFrame(b, FramePiece, flagZstd, p, e.out.Bytes()), rest, err
}

// zstdDecoder decompresses the pieces of one answer. The zero value is ready for the first one.
type zstdDecoder struct {
	stream *zstd.Decoder // has no goroutines, and reads a block only when it needs its data
	in     bytes.Reader
}

// piece returns the piece of a frame with flagZstd. The data is in room, which has MaxFrameData bytes.
func (d *zstdDecoder) piece(f Frame, room []byte) (_ chunk.Piece, err error) {
	if len(f.head) < pieceHead {
		return chunk.Piece{}, protocolError("a piece with a head of only %d bytes", len(f.head))
	}
	n := binary.LittleEndian.Uint32(f.head[12:])
	if n > MaxFrameData {
		return chunk.Piece{}, protocolError("a compressed piece of %d bytes", n)
	}
	d.in.Reset(f.data)
	if d.stream == nil {
		// Only Read is visible: the library would decode a reader with further methods at once.
		d.stream, err = zstd.NewReader(struct{ io.Reader }{&d.in}, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(zstdWindow))
	}
	if err == nil {
		_, err = io.ReadFull(d.stream, room[:n])
	}
	if err != nil || d.in.Len() > 0 {
		return chunk.Piece{}, protocolError("compressed data with %d bytes too many: %v", d.in.Len(), err)
	}
	f.flags &^= flagZstd
	f.data = room[:n]
	return f.Piece()
}

func (f Frame) isZstd() bool { return f.Type == FramePiece && f.flags&flagZstd != 0 }
