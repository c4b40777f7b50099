package transport

import (
	"encoding/binary"

	"github.com/klauspost/compress/s2"

	"glimpse/cachestore/chunk"
)

// flagCompressed marks a piece with one s2 block as data. A node sends it only if the
// message offers AcceptsCompressed, which happens only between zones.
// On a fast link, zstd would limit the throughput.
const flagCompressed = 2

// isWorthCompressing requires savings of at least an eighth.
func isWorthCompressing(n, of int) bool { return n <= of-of/8 }

// PieceEncoder appends the pieces of one answer as frames. With Compress, it tries the first
// frame of each chunk, and compresses the rest of the chunk only if that saved enough.
type PieceEncoder struct {
	Compress bool
	index    int // the last chunk that was tried
	tried    bool
	worthIt  bool
	buffer   []byte
	Saved    int64 // bytes saved
}

// skips reports whether Append would not try to compress p.
func (k *PieceEncoder) skips(p chunk.Piece) bool {
	return !k.Compress || k.tried && k.index == p.Index && !k.worthIt
}

// Append is AppendPiece with optional compression.
func (k *PieceEncoder) Append(b []byte, p chunk.Piece) ([]byte, chunk.Piece) {
	if !k.Compress || p.Zero {
		return AppendPiece(b, p)
	}
	if !k.tried || k.index != p.Index {
		k.tried, k.index, k.worthIt = true, p.Index, true
	}
	if !k.worthIt {
		return AppendPiece(b, p)
	}
	now := p.Data[:min(len(p.Data), MaxFrameData)]
	if k.buffer == nil {
		k.buffer = make([]byte, s2.MaxEncodedLen(MaxFrameData))
	}
	small := s2.Encode(k.buffer, now)
	if k.worthIt = isWorthCompressing(len(small), len(now)); !k.worthIt {
		return AppendPiece(b, p)
	}
	k.Saved += int64(len(now) - len(small))
	rest, n := p, int64(len(now))
	rest.Off, rest.Len, rest.Data = p.Off+n, p.Len-n, p.Data[n:]
	p.Len = n
	return appendPieceFrame(b, FramePiece, flagCompressed, p, small), rest
}

// IsCompressed reports whether the data of a frame is compressed.
func (f Frame) IsCompressed() bool { return f.Type == FramePiece && f.flags&flagCompressed != 0 }

// DecompressPiece returns the piece of a compressed frame. The data is in room, which has
// MaxFrameData bytes. A longer piece is refused before it is decompressed.
func (f Frame) DecompressPiece(room []byte) (chunk.Piece, error) {
	if len(f.head) < pieceHead {
		return chunk.Piece{}, protocolError("a piece with a head of only %d bytes", len(f.head))
	}
	want := binary.LittleEndian.Uint32(f.head[12:])
	n, err := s2.DecodedLen(f.data)
	//mutate:replace TestInvalidCompressedDataIsRejected || n > MaxFrameData || uint32(n) != want =>
	if err != nil || n > MaxFrameData || uint32(n) != want {
		return chunk.Piece{}, protocolError("compressed data of %d bytes does not have the announced length %d", len(f.data), want)
	}
	data, err := s2.Decode(room[:MaxFrameData], f.data)
	if err != nil || len(data) != n {
		return chunk.Piece{}, protocolError("compressed data: %v", err)
	}
	f.flags &^= flagCompressed
	f.data = data
	return f.Piece()
}
