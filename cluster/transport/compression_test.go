package transport

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"testing"

	"github.com/klauspost/compress/s2"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

// unpackAll reads frames until their end.
func unpackAll(t *testing.T, b []byte) (data []byte, packed int) {
	t.Helper()
	r, room := bytes.NewReader(b), make([]byte, MaxFrameData)
	for off := int64(5 << 20); r.Len() > 0; {
		f := read(t, r)
		p, err := f.Piece()
		if f.IsCompressed() {
			if err == nil {
				t.Error("Piece accepts compressed data")
			}
			packed++
			p, err = f.DecompressPiece(room)
		}
		if err != nil || p.Off != off || p.Len != int64(len(p.Data)) || p.Digest != (chunk.Digest{7}) {
			t.Fatalf("%v: %d bytes at %d, digest %v", err, p.Len, p.Off, p.Digest)
		}
		data = append(data, p.Data...)
		off += p.Len
	}
	return data, packed
}

func TestOnlyCompressibleDataIsCompressed(t *testing.T) {
	text := bytes.Repeat([]byte("text that repeats itself, "), 10000)[:3*MaxFrameData+100]
	for name, c := range map[string]struct {
		on     bool
		data   []byte
		packed int
	}{
		"not offered":            {false, text, 0},
		"text":                   {true, text, 4},
		"noise":                  {true, testkit.Bytes(3*MaxFrameData + 100), 0},
		"noise, then text":       {true, append(testkit.Bytes(MaxFrameData), text...), 0},
		"text, noise, then text": {true, append(append(bytes.Clone(text[:MaxFrameData]), testkit.Bytes(MaxFrameData)...), text...), 1},
	} {
		k := PieceEncoder{Compress: c.on}
		var b []byte
		p := chunk.Piece{Index: 1, Off: 5 << 20, Len: int64(len(c.data)), Data: c.data, Digest: chunk.Digest{7}}
		for p.Len > 0 {
			b, p = k.Append(b, p)
		}
		got, packed := unpackAll(t, b)
		if !bytes.Equal(got, c.data) {
			t.Errorf("%s: other bytes", name)
		}
		if packed != c.packed || (k.Saved > 0) != (packed > 0) {
			t.Errorf("%s: %d packed frames, %d bytes saved", name, packed, k.Saved)
		}
		// The encoder tries to compress the next chunk again.
		b, _ = k.Append(nil, chunk.Piece{Index: 2, Off: 9 << 20, Len: 1000, Data: text[:1000]})
		if f := read(t, bytes.NewReader(b)); f.IsCompressed() != c.on {
			t.Errorf("%s: the next chunk is packed: %v", name, f.IsCompressed())
		}
	}
}

// frameOf returns a compressed frame that announces n bytes in its head.
func frameOf(n uint32, data []byte) []byte {
	head := make([]byte, pieceHead)
	binary.LittleEndian.PutUint32(head[12:], n)
	return appendFrame(nil, FramePiece, flagCompressed, head, data)
}

// Compressed data with another length than announced is rejected before memory is allocated for it.
func TestInvalidCompressedDataIsRejected(t *testing.T) {
	good := s2.EncodeSnappy(nil, make([]byte, 1000))
	bomb := s2.EncodeSnappy(nil, make([]byte, 1<<20))
	huge := append(binary.AppendUvarint(nil, 1<<32-1), good[2:]...)
	for name, f := range map[string][]byte{
		"a bomb":              frameOf(1<<20, bomb),
		"a bomb, wrong size":  frameOf(1000, bomb),
		"a huge claim":        frameOf(1<<32-1, huge),
		"less than it says":   frameOf(1001, good),
		"more than it says":   frameOf(999, good),
		"nothing":             frameOf(0, nil),
		"noise":               frameOf(1000, append(good[:2:2], testkit.Bytes(60)...)),
		"cut short":           frameOf(1000, good[:len(good)-1]),
		"no head":             appendFrame(nil, FramePiece, flagCompressed, []byte("short"), good),
		"a truncated digest":  appendFrame(nil, FramePiece, flagCompressed|flagDigest, frameOf(1000, nil)[headerBytes:], good),
		"an unknown flag too": appendFrame(nil, FramePiece, flagCompressed|64, frameOf(1000, nil)[headerBytes:], good),
	} {
		fr := read(t, bytes.NewReader(f))
		room := make([]byte, MaxFrameData)
		if allocs := testing.AllocsPerRun(50, func() {
			if p, err := fr.DecompressPiece(room); !errors.Is(err, ErrProtocol) {
				t.Errorf("%s: %d bytes, %v", name, p.Len, err)
			}
		}); allocs > 20 {
			t.Errorf("%s: %.0f allocations", name, allocs)
		}
	}
	if p, err := read(t, bytes.NewReader(frameOf(1000, good))).DecompressPiece(make([]byte, MaxFrameData)); err != nil || p.Len != 1000 {
		t.Errorf("a good one: %d bytes, %v", p.Len, err)
	}
}

func FuzzDecompress(f *testing.F) {
	f.Add(frameOf(1000, s2.EncodeSnappy(nil, make([]byte, 1000))))
	f.Add(frameOf(1<<20, s2.EncodeSnappy(nil, make([]byte, 1<<20))))
	f.Fuzz(func(t *testing.T, b []byte) {
		b = bytes.Clone(b)
		if len(b) >= headerBytes {
			binary.LittleEndian.PutUint32(b[8:], frameChecksum(b))
		}
		fr, err := ReadFrame(bytes.NewReader(b), make([]byte, MaxFrameSize))
		if err != nil {
			if !errors.Is(err, ErrProtocol) && !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, io.EOF) {
				t.Error(err)
			}
			return
		}
		if p, err := fr.DecompressPiece(make([]byte, MaxFrameData)); err == nil && (p.Len != int64(len(p.Data)) || p.Len > MaxFrameData) {
			t.Errorf("%d bytes of %d", len(p.Data), p.Len)
		}
	})
}

func FuzzZstdPiece(f *testing.F) {
	e := zstdEncoders.Get().(*zstdEncoder)
	e.stream.Reset(&e.out)
	frame, _, _ := e.append(nil, chunk.Piece{Len: 1000, Data: bytes.Repeat([]byte("ab"), 500)})
	data := frame[headerBytes+pieceHead:]
	for _, n := range []uint32{1000, 999, 1001, 0, MaxFrameData + 1} {
		f.Add(n, data)
	}
	f.Add(uint32(1000), data[:len(data)-1])
	f.Fuzz(func(t *testing.T, n uint32, data []byte) {
		b := appendPieceFrame(nil, FramePiece, flagZstd, chunk.Piece{Len: int64(n)}, data[:min(len(data), MaxFrameData)])
		p, err := new(zstdDecoder).piece(read(t, bytes.NewReader(b)), make([]byte, MaxFrameData))
		if err == nil && (p.Len != int64(n) || len(p.Data) != int(n)) || err != nil && !errors.Is(err, ErrProtocol) {
			t.Errorf("%d bytes instead of %d, %v", len(p.Data), n, err)
		}
	})
}
