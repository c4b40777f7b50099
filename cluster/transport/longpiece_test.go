package transport_test

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/transport"
)

// The client puts the data directly into the memory of the caller, in parts of at most 64 KiB.
func TestDataIsReadIntoMemoryOfCaller(t *testing.T) {
	data := bytes.Repeat([]byte("0123456789abcdef"), 64<<10)
	s := listen(t, transport.ServerConfig{Local: compressibleCache{text: data}})
	st, err := newClient(t, transport.ClientConfig{}).OpenRange(t.Context(), s.at, newRangeRequest(), 0, int64(len(data)))
	testkit.Must(t, err)
	defer st.Close()
	got := make([]byte, len(data))
	for n := 0; n < len(got); {
		p, err := chunk.NextInto(st, got[n:])
		testkit.Must(t, err)
		if p.Off != int64(n) || p.Len > transport.MaxFrameData {
			t.Fatalf("%d bytes at offset %d instead of %d", p.Len, p.Off, n)
		}
		if &p.Data[0] != &got[n] && p.Len > 16<<10 {
			t.Fatalf("the %d bytes at offset %d are elsewhere", p.Len, p.Off)
		}
		n += copy(got[n:], p.Data)
	}
	if !bytes.Equal(got, data) {
		t.Error("the data has changed")
	}
	if _, err := st.Next(); !errors.Is(err, io.EOF) {
		t.Error(err)
	}
}

// Data without a checksum is an error if the cache can't verify it.
func TestUnrequestedLongPieceIsRejected(t *testing.T) {
	f := transport.AppendLongPiece(nil, chunk.Piece{Len: 1000, Data: make([]byte, 1000)})
	at := startFaultyPeer(t, func(w io.Writer) { _, _ = w.Write(append(append(bytes.Clone(opened), f...), make([]byte, 1000)...)) })
	p := newClient(t, transport.ClientConfig{})
	q := newRangeRequest()
	q.Object.Size = -1
	st, err := p.OpenRange(t.Context(), at, q, 0, -1)
	testkit.Must(t, err)
	defer st.Close()
	if got, err := st.Next(); !errors.Is(err, cluster.ErrUnreachable) {
		t.Errorf("%d bytes, %v", got.Len, err)
	}
}
