package transport_test

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/cluster/transport"
	"glimpse/registry/base/dial"
)

// startFaultyPeer starts a peer that sends the bytes of answer to each request.
func startFaultyPeer(t *testing.T, answer func(w io.Writer)) placement.Node {
	t.Helper()
	return startRawPeer(t, func(c net.Conn, r *bufio.Reader) {
		req, err := http.ReadRequest(r)
		if err != nil {
			return
		}
		_, _ = io.Copy(io.Discard, req.Body)
		fmt.Fprint(c, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
		answer(chunked{c})
		fmt.Fprint(c, "0\r\n\r\n")
		_, _ = r.ReadByte() // wait until the client closes the connection
	})
}

// startRawPeer starts a server that passes each connection to serve.
func startRawPeer(t *testing.T, serve func(c net.Conn, r *bufio.Reader)) placement.Node {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	var (
		wg    sync.WaitGroup
		mu    sync.Mutex
		conns []net.Conn
	)
	wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			mu.Lock()
			conns = append(conns, c)
			mu.Unlock()
			wg.Go(func() {
				defer c.Close()
				serve(c, bufio.NewReader(c))
			})
		}
	})
	t.Cleanup(func() {
		l.Close()
		mu.Lock()
		for _, c := range conns {
			c.Close()
		}
		mu.Unlock()
		wg.Wait()
	})
	return placement.Node{ID: serverID, Peer: l.Addr().String()}
}

type chunked struct{ w io.Writer }

func (c chunked) Write(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	_, err := fmt.Fprintf(c.w, "%x\r\n%s\r\n", len(b), b)
	return len(b), err
}

var opened = transport.AppendFrame(nil, transport.FrameOpened, nil, nil)

func piece(off int64, data string) []byte {
	b, _ := transport.AppendPiece(nil, chunk.Piece{Index: int(off >> 20), Off: off, Len: int64(len(data)), Data: []byte(data)})
	return b
}

func zeros(index int, off, n int64) []byte {
	b, _ := transport.AppendPiece(nil, chunk.Piece{Index: index, Off: off, Len: n, Zero: true})
	return b
}

// flipBit changes one bit of a byte.
func flipBit(b []byte, at int) []byte {
	b[at] ^= 4
	return b
}

func emptyFrame(t transport.FrameType) []byte { return transport.AppendFrame(nil, t, nil, nil) }

// The client accepts only the exact range that it requested: 10 bytes from offset 2 MiB.
func TestInvalidAnswersAreRejected(t *testing.T) {
	const off = 2 << 20
	end := emptyFrame(transport.FrameEnd)
	huge := binary.LittleEndian.AppendUint32([]byte{byte(transport.FramePiece), 0, 16, 0}, 1<<31)
	huge = append(huge, 0, 0, 0, 0)
	for name, c := range map[string]struct {
		frames [][]byte
		took   int // correct bytes before the error
		kind   func(transport.ClientStats) int64
	}{
		"random text":      {[][]byte{[]byte(strings.Repeat("noise", 100))}, 0, badProtocol},
		"nothing":          {nil, 0, brokenConn},
		"half a frame":     {[][]byte{opened[:7]}, 0, brokenConn},
		"not opened":       {[][]byte{piece(off, "0123456789"), end}, 0, badProtocol},
		"opened twice":     {[][]byte{opened, opened}, 0, badProtocol},
		"an unknown frame": {[][]byte{opened, emptyFrame(99)}, 0, badProtocol},
		"an answer":        {[][]byte{opened, emptyFrame(transport.FrameAnswer)}, 0, badProtocol},
		"a huge frame":     {[][]byte{opened, huge}, 0, badProtocol},
		"wrong checksum":   {[][]byte{opened, piece(off, "01234"), flipBit(piece(off+5, "56789"), 30), end}, 5, badChecksum},
		"wrong place":      {[][]byte{opened, flipBit(piece(off, "0123456789"), 12), end}, 0, badChecksum},
		"too little":       {[][]byte{opened, piece(off, "01234"), end}, 5, badProtocol},
		"no end":           {[][]byte{opened, piece(off, "0123456789")}, 10, brokenConn},
		"too much":         {[][]byte{opened, piece(off, "01234567890")}, 0, badProtocol},
		"more":             {[][]byte{opened, piece(off, "0123456789"), piece(off+10, "x")}, 10, badProtocol},
		"after the end":    {[][]byte{opened, piece(off, "0123456789"), end, end}, 10, badProtocol},
		"wrong order":      {[][]byte{opened, piece(off+5, "56789"), piece(off, "01234"), end}, 0, badProtocol},
		"again":            {[][]byte{opened, piece(off, "01234"), piece(off, "01234"), end}, 5, badProtocol},
		"wrong chunk":      {[][]byte{opened, zeros(3, off, 10), end}, 0, badProtocol},
		"two chunks":       {[][]byte{opened, zeros(2, off, 2<<20)}, 0, badProtocol},
		"endless zeros":    {[][]byte{opened, zeros(2, off, 1<<31)}, 0, badProtocol},
		"an empty piece":   {[][]byte{opened, piece(off, "")}, 0, badProtocol},
		"zeros with bytes": {[][]byte{opened, transport.AppendFrame(nil, transport.FrameZero, zeros(2, off, 10)[12:28], []byte("x"))}, 0, badProtocol},
		"a short head":     {[][]byte{opened, transport.AppendFrame(nil, transport.FramePiece, []byte("short"), nil)}, 0, badProtocol},
		"an empty error":   {[][]byte{opened, emptyFrame(transport.FrameError)}, 0, badProtocol},
		"owner without id": {[][]byte{opened, transport.AppendFrame(nil, transport.FrameError, []byte{4}, nil)}, 0, badProtocol},
		"only waiting":     {append([][]byte{opened}, repeatFrame(transport.FrameWaiting)...), 0, badProtocol},
		"only unknown":     {append([][]byte{opened}, repeatFrame(transport.FrameSkippable)...), 0, badProtocol},
	} {
		t.Run(name, func(t *testing.T) {
			at := startFaultyPeer(t, func(w io.Writer) {
				for _, f := range c.frames {
					if _, err := w.Write(f); err != nil {
						return
					}
				}
			})
			p := newClient(t, transport.ClientConfig{})
			took, err := readTenBytes(t, p, at, off)
			if !errors.Is(err, cluster.ErrUnreachable) || errors.Is(err, io.EOF) || strings.Contains(err.Error(), "\n") {
				t.Errorf("%v", err)
			}
			if took != "0123456789"[:c.took] {
				t.Errorf("the client accepted %q", took)
			}
			if n := p.Stats(); c.kind(n) != 1 || badProtocol(n)+brokenConn(n)+badChecksum(n) != 1 {
				t.Errorf("%+v", n)
			}
		})
	}
}

// readTenBytes requests 10 bytes from a peer.
func readTenBytes(t *testing.T, p *transport.Client, at placement.Node, off int64) (string, error) {
	st, err := p.OpenRange(t.Context(), at, newRangeRequest(), off, 10)
	if err != nil {
		return "", err
	}
	defer st.Close()
	var b strings.Builder
	for {
		p, err := st.Next()
		if errors.Is(err, io.EOF) {
			return b.String(), nil
		}
		if err != nil {
			return b.String(), err
		}
		b.Write(p.Data)
	}
}

// repeatFrame returns more empty frames than a client accepts.
func repeatFrame(t transport.FrameType) (f [][]byte) {
	for range 20000 { // a working peer sends 5 per second
		f = append(f, emptyFrame(t))
	}
	return f
}

func badProtocol(c transport.ClientStats) int64 { return c.BadProtocol }
func brokenConn(c transport.ClientStats) int64  { return c.Broken }
func badChecksum(c transport.ClientStats) int64 { return c.BadChecksum }

// A later version may add hints, fields and error numbers.
func TestAnswerOfLaterVersionIsAccepted(t *testing.T) {
	const off = 2 << 20
	longer := append(piece(off, "x")[12:28:28], make([]byte, 100)...)
	at := startFaultyPeer(t, func(w io.Writer) {
		for _, f := range [][]byte{
			transport.AppendFrame(nil, transport.FrameSkippable+7, []byte("hint"), nil), opened, transport.AppendFrame(nil, transport.FrameSkippable+9, nil, []byte("hint")),
			transport.AppendFrame(nil, transport.FramePiece, longer, []byte("0")), piece(off+1, "123456789"), emptyFrame(transport.FrameEnd),
		} {
			_, _ = w.Write(f)
		}
	})
	if got, err := readTenBytes(t, newClient(t, transport.ClientConfig{}), at, off); err != nil || got != "0123456789" {
		t.Errorf("%q, %v", got, err)
	}
	at = startFaultyPeer(t, func(w io.Writer) { _, _ = w.Write(transport.AppendFrame(nil, transport.FrameError, []byte{77}, nil)) })
	if _, err := readTenBytes(t, newClient(t, transport.ClientConfig{}), at, off); !errors.Is(err, chunk.ErrUnavailable) || errors.Is(err, cluster.ErrUnreachable) {
		t.Errorf("%v", err)
	}
}

// The server does not speak the protocol, or its answer is too long.
func TestServerWithOtherProtocolIsUnreachable(t *testing.T) {
	for name, answer := range map[string]string{
		"noise":        "\x00\x01\x02\r\n\r\n",
		"a web server": "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello",
		"a redirect":   "HTTP/1.1 301 Moved\r\nLocation: http://elsewhere/\r\nContent-Length: 0\r\n\r\n",
		"headers":      "HTTP/1.1 200 OK\r\nX: " + strings.Repeat("x", 1<<20) + "\r\n\r\n",
		"long":         "HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n" + string(transport.AppendFrame(nil, transport.FrameAnswer, nil, make([]byte, transport.MaxFrameData))) + strings.Repeat("x", 100000),
	} {
		at := startRawPeer(t, func(c net.Conn, r *bufio.Reader) {
			if req, err := http.ReadRequest(r); err == nil {
				_, _ = io.Copy(io.Discard, req.Body)
				_, _ = io.WriteString(c, answer)
			}
		})
		p := newClient(t, transport.ClientConfig{})
		if _, err := readTenBytes(t, p, at, 0); !errors.Is(err, cluster.ErrUnreachable) {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := p.Stat(t.Context(), at, chunk.Object{}); !errors.Is(err, cluster.ErrUnreachable) {
			t.Errorf("%s: a stat: %v", name, err)
		}
	}
}

// A peer that sends nothing, or too little in time, counts as unreachable. This does not
// depend on the speed of the machine, because the data never arrives.
func TestSilentPeerTimesOut(t *testing.T) {
	stop := make(chan struct{})
	defer close(stop)
	for name, frames := range map[string][][]byte{
		"at once":    nil,
		"when open":  {opened},
		"in a frame": {opened, piece(0, "01234")[:30]},
		"after some": {opened, piece(0, "01234")},
	} {
		at := startFaultyPeer(t, func(w io.Writer) {
			for _, f := range frames {
				_, _ = w.Write(f)
			}
			<-stop
		})
		p := newClient(t, transport.ClientConfig{StallTimeout: 100 * time.Millisecond})
		if _, err := readTenBytes(t, p, at, 0); !errors.Is(err, cluster.ErrUnreachable) || errors.Is(err, context.Canceled) {
			t.Errorf("%s: %v", name, err)
		}
		if step := p.Fault(at.ID); step != dial.Stall {
			t.Errorf("%s: the step is %q", name, step)
		}
		if n := p.Stats(); n.Stalled != 1 || n.Broken+n.BadProtocol > 0 {
			t.Errorf("%s: %+v", name, n)
		}
	}
}

func TestSlowFrameTimesOut(t *testing.T) {
	at := startFaultyPeer(t, func(w io.Writer) {
		_, _ = w.Write(opened)
		for _, b := range piece(0, strings.Repeat("x", 10)) {
			time.Sleep(20 * time.Millisecond)
			if _, err := w.Write([]byte{b}); err != nil {
				return
			}
		}
	})
	p := newClient(t, transport.ClientConfig{FrameTimeout: 100 * time.Millisecond})
	if _, err := readTenBytes(t, p, at, 0); !errors.Is(err, cluster.ErrUnreachable) || p.Stats().Slow != 1 {
		t.Errorf("%v, %+v", err, p.Stats())
	}
}

// After three failures, the client skips the peer for a while. One good answer ends this.
func TestFailingPeerIsSkippedForCooldown(t *testing.T) {
	var asked atomic.Int64
	var good atomic.Bool
	at := startFaultyPeer(t, func(w io.Writer) {
		asked.Add(1)
		if good.Load() {
			for _, f := range [][]byte{opened, piece(0, "0123456789"), emptyFrame(transport.FrameEnd)} {
				_, _ = w.Write(f)
			}
		}
	})
	p := newClient(t, transport.ClientConfig{Cooldown: 200 * time.Millisecond})
	testkit.WaitUntil(t, "the peer is skipped", func() bool {
		_, err := readTenBytes(t, p, at, 0)
		if !errors.Is(err, cluster.ErrUnreachable) {
			t.Fatal(err)
		}
		return p.Stats().Skipped > 0
	})
	if asked.Load() < 3 {
		t.Errorf("skipped after only %d failures", asked.Load())
	}
	good.Store(true)
	testkit.WaitUntil(t, "the peer is used again", func() bool {
		got, err := readTenBytes(t, p, at, 0)
		return err == nil && got == "0123456789"
	})
	if p.IsSkipped(at.ID) {
		t.Error("the peer is still skipped")
	}
	p.Forget(at.ID)
}

func TestPeerWithoutListenerIsUnreachable(t *testing.T) {
	p := newClient(t, transport.ClientConfig{})
	at := placement.Node{ID: serverID, Peer: "127.0.0.1:1"}
	if _, err := readTenBytes(t, p, at, 0); !errors.Is(err, cluster.ErrUnreachable) || p.Stats().Unreachable != 1 {
		t.Errorf("%v, %+v", err, p.Stats())
	}
}

// The client does not wait for a peer that does not complete the TLS handshake.
func TestUnfinishedHandshakeTimesOut(t *testing.T) {
	at := startRawPeer(t, func(_ net.Conn, r *bufio.Reader) { _, _ = io.Copy(io.Discard, r) })
	p := newClient(t, transport.ClientConfig{Identity: newAuthority(t).node(label, clientID), ConnectTimeout: 100 * time.Millisecond})
	if err := p.Ping(t.Context(), at); !errors.Is(err, cluster.ErrUnreachable) || p.Stats().Unreachable != 1 {
		t.Errorf("%v, %+v", err, p.Stats())
	}
}
