package transport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"

	"glimpse/cachestore/chunk"
)

// FrameType is the kind of a frame.
type FrameType uint8

// Frame types. The client skips unknown types from FrameSkippable on.
const (
	FrameOpened FrameType = iota + 1
	FramePiece
	FrameZero
	FrameWaiting
	FrameEnd
	FrameError
	FrameAnswer
	FrameSkippable FrameType = 0x80
)

const (
	// MaxFrameData is the largest amount of data in a frame, and so the unit of
	// verification.
	MaxFrameData = 64 << 10
	headerBytes  = 12
	// more than the 48 bytes of today, for later versions
	maxHead   = 512
	pieceHead = 16
	// MaxFrameSize is the largest size of a frame.
	MaxFrameSize = headerBytes + maxHead + MaxFrameData
)

var (
	// ErrProtocol marks data that is not a valid frame at this position.
	ErrProtocol = errors.New("invalid data from the peer")
	// ErrChecksum marks a frame that was damaged on its way.
	ErrChecksum = fmt.Errorf("%w: wrong checksum", ErrProtocol)
)

func protocolError(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrProtocol}, args...)...)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// flagDigest marks a piece with a digest. A node may set other flags only if the message
// offered them.
const flagDigest = 1

// flagLong marks a piece that may have more data than MaxFrameData. Its checksum covers only the
// header and the head. A node sends it only if the message offers AcceptsLong.
const flagLong = 4

// AppendFrame appends a frame that is not a piece.
func AppendFrame(b []byte, t FrameType, head, data []byte) []byte {
	return appendFrame(b, t, 0, head, data)
}

// AppendPiece appends one frame with the beginning of p, and returns the rest. A piece of
// zeros fits into one frame.
func AppendPiece(b []byte, p chunk.Piece) (_ []byte, rest chunk.Piece) {
	now := p
	t := FrameZero
	if !p.Zero {
		t = FramePiece
		now.Len = min(p.Len, MaxFrameData)
		now.Data = p.Data[:now.Len]
		rest = p
		rest.Off, rest.Len, rest.Data = p.Off+now.Len, p.Len-now.Len, p.Data[now.Len:]
	}
	return appendPieceFrame(b, t, 0, now, now.Data), rest
}

// appendPieceFrame appends a frame with the description of p as its head.
func appendPieceFrame(b []byte, t FrameType, flags uint8, p chunk.Piece, data []byte) []byte {
	var head [pieceHead + len(chunk.Digest{})]byte
	binary.LittleEndian.PutUint64(head[0:], uint64(p.Off))
	binary.LittleEndian.PutUint32(head[8:], uint32(p.Index))
	binary.LittleEndian.PutUint32(head[12:], uint32(p.Len))
	if p.Digest == (chunk.Digest{}) {
		return appendFrame(b, t, flags, head[:pieceHead], data)
	}
	copy(head[pieceHead:], p.Digest[:])
	return appendFrame(b, t, flags|flagDigest, head[:], data)
}

// AppendLongPiece appends the header and the head of a frame with all data of p. The data must
// follow the frame.
func AppendLongPiece(b []byte, p chunk.Piece) []byte {
	at := len(b)
	short := p
	short.Len, short.Data = 0, nil
	b, _ = AppendPiece(b, short)
	b[at+1] |= flagLong
	binary.LittleEndian.PutUint32(b[at+headerBytes+12:], uint32(p.Len))
	binary.LittleEndian.PutUint32(b[at+4:], uint32(p.Len))
	binary.LittleEndian.PutUint32(b[at+8:], frameChecksum(b[at:]))
	return b
}

func appendFrame(b []byte, t FrameType, flags uint8, head, data []byte) []byte {
	at := len(b)
	b = append(b, byte(t), flags)
	b = binary.LittleEndian.AppendUint16(b, uint16(len(head)))
	b = binary.LittleEndian.AppendUint32(b, uint32(len(data)))
	b = append(b, 0, 0, 0, 0)
	b = append(b, head...)
	b = append(b, data...)
	binary.LittleEndian.PutUint32(b[at+8:], frameChecksum(b[at:]))
	return b
}

// frameChecksum covers the whole frame except the checksum itself.
func frameChecksum(f []byte) uint32 {
	return crc32.Update(crc32.Checksum(f[:8], castagnoli), castagnoli, f[headerBytes:])
}

// Frame is a received frame. Its methods decode the content.
type Frame struct {
	Type  FrameType
	flags uint8
	head  []byte
	data  []byte
	long  int64 // bytes of data that follow a long piece
}

// IsLong reports whether the frame is a long piece. Its data follows the frame, and Piece does not
// return it.
func (f Frame) IsLong() bool { return f.Type == FramePiece && f.flags&flagLong != 0 }

// LongPiece returns the description of a long piece, without its data.
func (f Frame) LongPiece() (chunk.Piece, error) {
	f.flags &^= flagLong
	f.Type = FrameZero
	p, err := f.Piece()
	p.Zero = false
	if err == nil && p.Len != f.long {
		err = protocolError("a piece with length %d and %d bytes of data", p.Len, f.long)
	}
	return p, err
}

// ReadFrame reads one frame into buf, which needs MaxFrameSize bytes. The frame is valid as
// long as buf is unchanged. io.EOF is returned only between two frames. The data of a long
// piece is not read.
func ReadFrame(r io.Reader, buf []byte) (Frame, error) {
	if _, err := io.ReadFull(r, buf[:headerBytes]); err != nil {
		return Frame{}, err
	}
	head := int(binary.LittleEndian.Uint16(buf[2:]))
	data, long := int64(binary.LittleEndian.Uint32(buf[4:])), int64(0)
	if FrameType(buf[0]) == FramePiece && buf[1]&flagLong != 0 {
		data, long = 0, data
	}
	mostHead, mostData := maxHead, int64(MaxFrameData)
	if buf[1]&flagZstd != 0 {
		mostHead, mostData = maxHead-zstdOverhead, MaxFrameData+zstdOverhead
	}
	if head > mostHead || data > mostData {
		return Frame{}, protocolError("a frame with a head of %d and data of %d bytes", head, data)
	}
	f := buf[:headerBytes+head+int(data)]
	if _, err := io.ReadFull(r, f[headerBytes:]); err != nil {
		return Frame{}, chunk.MaskEOF(err)
	}
	//mutate:false TestInvalidAnswersAreRejected
	if frameChecksum(f) != binary.LittleEndian.Uint32(f[8:]) {
		return Frame{}, ErrChecksum
	}
	return Frame{Type: FrameType(f[0]), flags: f[1], head: f[headerBytes : headerBytes+head], data: f[headerBytes+head:], long: long}, nil
}

// Data returns the data of the frame. It is valid as long as the frame.
func (f Frame) Data() []byte { return f.data }

// Piece decodes a piece or a piece of zeros. Its data is valid as long as the frame.
func (f Frame) Piece() (chunk.Piece, error) {
	if f.flags&^flagDigest != 0 {
		return chunk.Piece{}, protocolError("a piece with a feature that the request did not offer")
	}
	if len(f.head) < pieceHead {
		return chunk.Piece{}, protocolError("a piece with a head of only %d bytes", len(f.head))
	}
	off := binary.LittleEndian.Uint64(f.head)
	if off > 1<<62 {
		return chunk.Piece{}, protocolError("a piece at offset %d", off)
	}
	p := chunk.Piece{
		Off:   int64(off),
		Index: int(binary.LittleEndian.Uint32(f.head[8:])),
		Len:   int64(binary.LittleEndian.Uint32(f.head[12:])),
		Zero:  f.Type == FrameZero,
	}
	if !p.Zero {
		p.Data = f.data
	}
	if p.Len == 0 || !p.Zero && p.Len != int64(len(f.data)) || p.Zero && len(f.data) > 0 {
		return chunk.Piece{}, protocolError("a piece with length %d and %d bytes of data", p.Len, len(f.data))
	}
	if f.flags&flagDigest != 0 {
		if len(f.head) < pieceHead+len(p.Digest) {
			return chunk.Piece{}, protocolError("a truncated digest")
		}
		copy(p.Digest[:], f.head[pieceHead:])
	}
	return p, nil
}

// PieceTracker checks that the pieces of an answer are exactly the requested range.
type PieceTracker struct {
	Pos, End int64 // of the part that has not arrived yet
	Chunk    int64 // size of a chunk in bytes
	open     bool
}

// NewPieceTracker returns a tracker for the range that a requests.
func NewPieceTracker(m Message) PieceTracker {
	if m.N < 0 {
		return PieceTracker{Pos: m.Off, End: math.MaxInt64, Chunk: m.Geometry.ChunkSize, open: true}
	}
	return PieceTracker{Pos: m.Off, End: m.Off + m.N, Chunk: m.Geometry.ChunkSize}
}

// Accept returns an error if p is not the next piece.
func (t *PieceTracker) Accept(p chunk.Piece) error {
	switch {
	case p.Len <= 0 || !p.Zero && p.Len != int64(len(p.Data)):
		return protocolError("a piece with length %d and %d bytes of data", p.Len, len(p.Data))
	//mutate:false TestInvalidAnswersAreRejected
	case p.Off != t.Pos:
		return protocolError("a piece at offset %d instead of %d", p.Off, t.Pos)
	case int64(p.Index) != p.Off/t.Chunk || (p.Off+p.Len-1)/t.Chunk != p.Off/t.Chunk:
		return protocolError("%d bytes at offset %d do not fit chunk %d", p.Len, p.Off, p.Index)
	case p.Len > t.End-p.Off:
		return protocolError("%d bytes at offset %d exceed the requested end %d", p.Len, p.Off, t.End)
	}
	t.Pos += p.Len
	return nil
}

// CheckEnd returns an error if the answer may not end here.
func (t *PieceTracker) CheckEnd() error {
	//mutate:false TestInvalidAnswersAreRejected
	if t.Pos != t.End && !t.open {
		return protocolError("the answer ends at offset %d instead of %d", t.Pos, t.End)
	}
	return nil
}
