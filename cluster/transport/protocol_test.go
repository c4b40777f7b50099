package transport

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
)

func read(t *testing.T, r io.Reader) Frame {
	t.Helper()
	f, err := ReadFrame(r, make([]byte, MaxFrameSize))
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestLargePieceIsSplitIntoFrames(t *testing.T) {
	data := bytes.Repeat([]byte("0123456789abcde"), 10000)
	p := chunk.Piece{Index: 3, Off: 1 << 41, Len: int64(len(data)), Data: data, Digest: chunk.Digest{1, 2}}
	var b []byte
	rest := p
	for rest.Len > 0 {
		b, rest = AppendPiece(b, rest)
	}
	zero := chunk.Piece{Index: 4, Off: p.Off + p.Len, Zero: true, Len: 4 << 20}
	b, rest = AppendPiece(b, zero)
	if rest.Len > 0 {
		t.Fatal("a piece of zeros was split")
	}
	b = AppendFrame(b, FrameEnd, nil, nil)

	r := bytes.NewReader(b)
	var got []byte
	for len(got) < len(data) {
		q, err := read(t, r).Piece()
		if err != nil {
			t.Fatal(err)
		}
		if q.Off != p.Off+int64(len(got)) || q.Index != 3 || q.Digest != p.Digest || q.Len > MaxFrameData {
			t.Fatalf("%+v", q)
		}
		got = append(got, q.Data...)
	}
	if !bytes.Equal(got, data) {
		t.Error("other bytes")
	}
	if q, err := read(t, r).Piece(); err != nil || !cmp.Equal(q, zero) {
		t.Errorf("%+v, %v", q, err)
	}
	if f := read(t, r); f.Type != FrameEnd {
		t.Errorf("type %d", f.Type)
	}
	if _, err := ReadFrame(r, make([]byte, MaxFrameSize)); !errors.Is(err, io.EOF) {
		t.Errorf("after the last frame: %v", err)
	}
}

func TestFlippedBitInFrameIsDetected(t *testing.T) {
	b, _ := AppendPiece(nil, chunk.Piece{Index: 1, Off: 64, Len: 100, Data: make([]byte, 100), Digest: chunk.Digest{9}})
	for i := range len(b) * 8 {
		bad := bytes.Clone(b)
		bad[i/8] ^= 1 << (i % 8)
		if _, err := ReadFrame(bytes.NewReader(bad), make([]byte, MaxFrameSize)); err == nil {
			t.Errorf("bit %d", i)
		}
	}
	for n := range b {
		if _, err := ReadFrame(bytes.NewReader(b[:n]), make([]byte, MaxFrameSize)); n > 0 && !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("cut after %d bytes: %v", n, err)
		}
	}
}

func TestPiecesOutsideRequestAreRejected(t *testing.T) {
	at := func(index int, off, n int64) chunk.Piece {
		return chunk.Piece{Index: index, Off: off, Len: n, Zero: true}
	}
	for name, p := range map[string]chunk.Piece{
		"a gap":         at(1, 110, 10),
		"again":         at(0, 90, 10),
		"two chunks":    at(1, 100, 101),
		"another chunk": at(2, 100, 10),
		"empty":         at(1, 100, 0),
		"negative":      at(1, 100, -1),
		"wrong length":  {Index: 1, Off: 100, Len: 2, Data: []byte{1}},
	} {
		if tr := (PieceTracker{Pos: 100, End: 250, Chunk: 100}); !errors.Is(tr.Accept(p), ErrProtocol) || tr.Pos != 100 {
			t.Error(name)
		}
	}
	tr := PieceTracker{Pos: 100, End: 250, Chunk: 100}
	if err := errors.Join(tr.Accept(at(1, 100, 100)), tr.Accept(at(2, 200, 20))); err != nil {
		t.Fatal(err)
	}
	if !errors.Is(tr.CheckEnd(), ErrProtocol) || !errors.Is(tr.Accept(at(2, 220, 31)), ErrProtocol) {
		t.Error("the tracker accepts too little or too much data")
	}
	if err := errors.Join(tr.Accept(at(2, 220, 30)), tr.CheckEnd()); err != nil {
		t.Error(err)
	}
}

func TestUnrequestedPieceFormatIsRejected(t *testing.T) {
	var head [pieceHead]byte
	head[12] = 3
	f := read(t, bytes.NewReader(appendFrame(nil, FramePiece, 2, head[:], []byte("abc"))))
	if p, err := f.Piece(); !errors.Is(err, ErrProtocol) {
		t.Errorf("%+v, %v", p, err)
	}
}

func TestErrorsKeepTheirKind(t *testing.T) {
	for _, want := range []error{
		cluster.ErrUnresolved, cluster.ErrNotResident, chunk.ErrChanged, chunk.ErrNotFound, chunk.ErrCorrupt, chunk.ErrCorrected, chunk.ErrRange, chunk.ErrUnavailable,
	} {
		got := DecodeError(EncodeError(fmt.Errorf("at http://user:secret@host/: %w", want)))
		if !errors.Is(got, want) || strings.Contains(got.Error(), "secret") || errors.Is(got, cluster.ErrUnreachable) {
			t.Errorf("%v became %v", want, got)
		}
	}
	var other *cluster.OtherOwnerError
	if err := DecodeError(EncodeError(&cluster.OtherOwnerError{NodeID: "n7"})); !errors.As(err, &other) || other.NodeID != "n7" {
		t.Errorf("ask other became %v", err)
	}
	// An unreachable third node does not mean that the peer is unreachable.
	if err := DecodeError(EncodeError(cluster.ErrUnreachable)); errors.Is(err, cluster.ErrUnreachable) || !errors.Is(err, chunk.ErrUnavailable) {
		t.Errorf("away became %v", err)
	}
	if err := DecodeError([]byte{200}); !errors.Is(err, chunk.ErrUnavailable) {
		t.Errorf("a later kind: %v", err)
	}
	// A later version's heads are longer.
	for _, want := range []error{chunk.ErrChanged, chunk.ErrUnavailable, &cluster.OtherOwnerError{NodeID: "n7"}} {
		if got := DecodeError(append(EncodeError(want), "\x00more"...)); !errors.Is(got, want) && !(errors.As(got, &other) && other.NodeID == "n7") {
			t.Errorf("%v with more became %v", want, got)
		}
	}
	for _, bad := range []string{"", "\x00more", strings.Repeat("i", maxNodeID+1)} {
		if err := DecodeError(append([]byte{errorOtherOwner}, bad...)); !errors.Is(err, ErrProtocol) {
			t.Errorf("the id %q: %v", bad, err)
		}
	}
}

var geo = chunk.Geometry{ChunkSize: 1 << 20, ChunksPerExtent: 4}

func good() Message {
	return Message{
		Object:   chunk.Object{Key: "p:1", Size: 9 << 20, Validator: "\"\xff\xfe\"", Ref: "img/1"},
		Geometry: geo, Owner: cluster.HomeOwner, ResidentOnly: true, From: "a", PeerAddress: "10.0.0.1:9293",
		To: "b", Off: 4 << 20, N: 4 << 20,
	}
}

func TestMessageRoundTrip(t *testing.T) {
	m := good()
	b, err := m.Encode()
	if err != nil {
		t.Fatal(err)
	}
	got, err := DecodeMessage(b)
	if err != nil || !cmp.Equal(got, m) {
		t.Error(err, cmp.Diff(m, got))
	}
	if err := got.ValidateRange(geo); err != nil {
		t.Error(err)
	}
	whole := m
	whole.Object.Size, whole.Off, whole.N = -1, 0, -1
	if err := whole.ValidateRange(geo); err != nil {
		t.Error("all of an object of unknown size:", err)
	}
	tr := NewPieceTracker(whole)
	if err := errors.Join(tr.Accept(chunk.Piece{Len: 7, Zero: true}), tr.CheckEnd()); err != nil {
		t.Error(err)
	}
	later := append([]byte(`{"of a later version":1,`), b[1:]...)
	if got, err := DecodeMessage(later); err != nil || !cmp.Equal(got, m) {
		t.Error("with an unknown field:", err)
	}
}

func TestInvalidRangesAreRefused(t *testing.T) {
	for name, c := range map[string]struct {
		spoil func(*Message)
		want  error
	}{
		"geometry":       {func(a *Message) { a.Geometry.ChunksPerExtent = 16 }, ErrGeometry},
		"no level":       {func(a *Message) { a.Owner = 0 }, ErrProtocol},
		"two extents":    {func(a *Message) { a.N++ }, ErrProtocol},
		"nothing":        {func(a *Message) { a.N = 0 }, ErrProtocol},
		"all":            {func(a *Message) { a.N = -1 }, ErrProtocol},
		"before":         {func(a *Message) { a.Off = -1 }, ErrProtocol},
		"far":            {func(a *Message) { a.Off, a.N = 1<<63-1, 1<<63-1 }, ErrProtocol},
		"huge":           {func(a *Message) { a.N = 1 << 62 }, ErrProtocol},
		"past the end":   {func(a *Message) { a.Off = 8 << 20; a.N = 2 << 20 }, chunk.ErrRange},
		"no key":         {func(a *Message) { a.Object.Key = "" }, ErrProtocol},
		"an upload":      {func(a *Message) { a.Object.Key = "u:1" }, ErrProtocol},
		"negative size":  {func(a *Message) { a.Object.Size = -2 }, ErrProtocol},
		"long validator": {func(a *Message) { a.Object.Validator = strings.Repeat("v", maxText+1) }, ErrProtocol},
	} {
		m := good()
		c.spoil(&m)
		if err := m.ValidateRange(geo); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// ReadFrame returns an error, or a frame within the limits that can be encoded and read again.
func FuzzFrames(f *testing.F) {
	b, _ := AppendPiece(nil, chunk.Piece{Index: 1, Off: 64, Len: 3, Data: []byte("abc"), Digest: chunk.Digest{9}})
	b, _ = AppendPiece(b, chunk.Piece{Index: 1, Off: 64, Len: 3, Zero: true})
	f.Add(append(AppendFrame(b, FrameError, EncodeError(chunk.ErrChanged), nil), AppendFrame(nil, FrameEnd, nil, nil)...), false)
	f.Add(AppendFrame(nil, FrameSkippable+1, []byte("hint"), nil), true)
	f.Fuzz(func(t *testing.T, b []byte, mend bool) {
		if mend && len(b) >= headerBytes { // otherwise almost no input has a correct checksum
			b = bytes.Clone(b)
			s := frameChecksum(b)
			b[8], b[9], b[10], b[11] = byte(s), byte(s>>8), byte(s>>16), byte(s>>24)
		}
		buf := make([]byte, MaxFrameSize)
		for r := bytes.NewReader(b); ; {
			fr, err := ReadFrame(r, buf)
			if err != nil {
				return
			}
			if len(fr.head) > maxHead || len(fr.data) > MaxFrameData {
				t.Fatalf("%d + %d bytes", len(fr.head), len(fr.data))
			}
			switch fr.Type {
			case FrameError:
				if fr.Err() == nil {
					t.Fatal("an error that is none")
				}
			case FramePiece, FrameZero:
				p, err := fr.Piece()
				if err != nil {
					continue
				}
				if p.Len <= 0 || p.Off < 0 || !p.Zero && p.Len != int64(len(p.Data)) {
					t.Fatalf("%+v", p)
				}
				again, rest := AppendPiece(nil, p)
				fr, err := ReadFrame(bytes.NewReader(again), make([]byte, MaxFrameSize))
				if err != nil || rest.Len > 0 {
					t.Fatal(err, rest.Len)
				}
				if q, err := fr.Piece(); err != nil || !cmp.Equal(p, q) && len(p.Data) > 0 {
					t.Fatal(err, cmp.Diff(p, q))
				}
			}
		}
	})
}

func FuzzMessages(f *testing.F) {
	b, _ := good().Encode()
	f.Add(b)
	f.Add([]byte(`{"object":{"key":"cA==","size":-5},"off":-1}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := DecodeMessage(b)
		if err != nil || m.ValidateRange(geo) != nil {
			return
		}
		if m.Off < 0 || (m.N <= 0 && m.Object.Size != -1) || m.N > 4<<20 || m.Object.Key.IsUpload() {
			t.Fatalf("%+v", m)
		}
	})
}

func FuzzPages(f *testing.F) {
	q := cluster.InventoryRequest{From: "a", Geometry: geo, Owner: cluster.ZoneOwner, After: cluster.Cursor{Key: "p:1", Index: 3}}
	b, _ := EncodePage(cluster.InventoryPage{
		Objects: []cluster.CachedObject{{Object: good().Object, Runs: []cluster.ChunkRun{{First: 0, Count: 1}}}},
		Next:    cluster.Cursor{Key: "p:2"},
	})
	f.Add(b)
	f.Add([]byte(`{"holdings":[{"object":{"key":"cA==","size":5},"runs":[[0,9223372036854775807]]}],"after":"cA=="}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := DecodePage(b, q)
		if err != nil {
			return
		}
		for _, h := range p.Objects {
			for _, r := range h.Runs {
				if r.First < 0 || r.Count <= 0 || r.First+r.Count > geo.ChunkCount(h.Object.Size) || h.Object.Key.IsUpload() {
					t.Fatalf("%+v", h)
				}
			}
		}
		if p.Next != (cluster.Cursor{}) && !q.After.Less(p.Next) {
			t.Fatalf("%+v", p.Next)
		}
	})
}
