package transport_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/cluster/transport"
)

// countingConn counts the bytes read from a connection.
type countingConn struct {
	net.Conn
	n *atomic.Int64
}

func (c countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.n.Add(int64(n))
	return n, err
}

// compressibleCache is a cache with compressible objects.
type compressibleCache struct {
	*fakeCache
	text []byte
}

func (l compressibleCache) OpenRange(_ context.Context, _ cluster.Request, off, n int64) (chunk.Stream, error) {
	return &textStream{rest: l.text[:n], off: off}, nil
}

type textStream struct {
	rest []byte
	off  int64
}

func (s *textStream) Next() (chunk.Piece, error) {
	if len(s.rest) == 0 {
		return chunk.Piece{}, io.EOF
	}
	b := s.rest[:min(len(s.rest), 100_000, int(1<<20-s.off%(1<<20)))]
	p := chunk.Piece{Index: int(s.off >> 20), Off: s.off, Len: int64(len(b)), Data: b}
	s.rest, s.off = s.rest[len(b):], s.off+p.Len
	return p, nil
}

func (s *textStream) Close() error { return nil }

// Only nodes of another zone receive compressed data, and only if that saves enough.
func TestOnlyDataForOtherZonesIsCompressed(t *testing.T) {
	text := bytes.Repeat([]byte("text that repeats itself many times; "), 60_000)[:2<<20]
	s := listen(t, transport.ServerConfig{Local: compressibleCache{text: text}})
	var carried [2]int64
	for i, zone := range []string{"a", "b"} {
		var n atomic.Int64
		p := newClient(t, transport.ClientConfig{
			Compress: func(at placement.Node) bool { return at.Zone != "a" },
			Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
				c, err := (&net.Dialer{}).DialContext(ctx, network, addr)
				return countingConn{c, &n}, err
			},
		})
		at := s.at
		at.Zone = zone
		q := newRangeRequest()
		st, err := p.OpenRange(t.Context(), at, q, 2<<20, 2<<20)
		testkit.Must(t, err)
		var got []byte
		for {
			piece, err := st.Next()
			if errors.Is(err, io.EOF) {
				break
			}
			testkit.Must(t, err)
			got = append(got, piece.Data...)
		}
		st.Close()
		if !bytes.Equal(got, text) {
			t.Errorf("zone %s: %d bytes that are not the %d of the text", zone, len(got), len(text))
		}
		carried[i] = n.Load()
		if saved := p.Stats().SavedBytes; (saved > 1<<20) != (zone == "b") {
			t.Errorf("zone %s: %d bytes saved", zone, saved)
		}
	}
	t.Logf("%d bytes without compression, %d with it", carried[0], carried[1])
	if carried[0] < 2<<20 || carried[1] > 1<<20 {
		t.Error("only zone b should receive compressed data")
	}
}

// Compressed data that the client did not offer to accept is an error.
func TestUnrequestedCompressionIsRejected(t *testing.T) {
	k := transport.PieceEncoder{Compress: true}
	f, _ := k.Append(nil, chunk.Piece{Index: 2, Off: 2 << 20, Len: 1000, Data: bytes.Repeat([]byte("a"), 1000)})
	at := startFaultyPeer(t, func(w io.Writer) { _, _ = w.Write(append(bytes.Clone(opened), f...)) })
	p := newClient(t, transport.ClientConfig{})
	if took, err := readTenBytes(t, p, at, 2<<20); !errors.Is(err, cluster.ErrUnreachable) || took != "" || strings.Contains(err.Error(), "\n") {
		t.Errorf("%q, %v", took, err)
	}
	if n := p.Stats(); n.BadProtocol != 1 || n.SavedBytes != 0 {
		t.Errorf("%+v", n)
	}
}

// The data repeats itself only across frames, and its first part does not shrink at all.
func TestWANCarriesOneZstdStream(t *testing.T) {
	text := bytes.Repeat(testkit.Bytes(200<<10), 11)[:2<<20]
	s := listen(t, transport.ServerConfig{Local: compressibleCache{text: text}})
	p := newClient(t, transport.ClientConfig{Compress: func(placement.Node) bool { return true }, OverWAN: true})
	const answers = 20 // more than the server has encoders
	for range answers {
		st, err := p.OpenRange(t.Context(), s.at, newRangeRequest(), 2<<20, 2<<20)
		testkit.Must(t, err)
		var got []byte
		for err == nil {
			var piece chunk.Piece
			piece, err = st.Next()
			got = append(got, piece.Data...)
		}
		st.Close()
		if !errors.Is(err, io.EOF) || !bytes.Equal(got, text) {
			t.Fatalf("got %d bytes, %v", len(got), err)
		}
	}
	if saved := p.Stats().SavedBytes; saved < (answers-1)*(2<<20-256<<10) {
		t.Errorf("%d bytes saved", saved)
	}
}
