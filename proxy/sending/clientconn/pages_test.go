package clientconn

import (
	"bytes"
	"io"
	"net"
	"testing"
	"time"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"

	"golang.org/x/sys/unix"
)

func newTCPPair(t *testing.T) (server, client net.Conn) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer ln.Close()
	client, err = net.Dial("tcp", ln.Addr().String())
	testkit.Must(t, err)
	t.Cleanup(func() { client.Close() })
	server, err = ln.Accept()
	testkit.Must(t, err)
	t.Cleanup(func() { server.Close() })
	return server, client
}

func TestPagesReachClientsThatPause(t *testing.T) {
	conn, client := newTCPPair(t)
	all := newTestBodies(10)
	defer all.Close()
	w := all.NewWriter(conn, "p", nil, nil)
	defer w.Stop()

	data := backendtest.MakeData(32<<20 + 5)
	sent := make(chan error, 1)
	go func() {
		for _, b := range [][]byte{data[:77], data[77 : 9<<20], data[9<<20:]} {
			n, err := w.SendPages(b)
			if err == nil && n != len(b) {
				err = io.ErrShortWrite
			}
			if err != nil {
				conn.Close()
				sent <- err
				return
			}
		}
		sent <- nil
	}()
	got := make([]byte, len(data))
	for off := 0; off < len(got); {
		n, err := io.ReadFull(client, got[off:min(len(got), off+6<<20)])
		testkit.Must(t, err)
		off += n
		time.Sleep(2 * maxPipeTime)
	}
	testkit.Must(t, <-sent)
	if !bytes.Equal(got, data) {
		t.Error("the client has received wrong bytes")
	}
	if w.Sent.Load() != int64(len(data)) {
		t.Errorf("counted %d bytes of %d", w.Sent.Load(), len(data))
	}
}

// A security module or a sandbox may refuse splice.
func TestPagesAreCopiedIfKernelRefusesToSendThem(t *testing.T) {
	server, client := newTCPPair(t)
	all := newTestBodies(10)
	defer all.Close()
	p := all.pipes.take()
	defer unix.Close(p.out) // until then the pipe accepts data
	var err error
	p.out, err = unix.Open("/dev/null", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	testkit.Must(t, err)
	all.pipes.release(p)
	w := all.NewWriter(server, "p", nil, nil)
	defer w.Stop()

	data := backendtest.MakeData(10_000)
	if n, err := w.SendPages(data); n != len(data) || err != nil {
		t.Fatalf("sent %d bytes, %v", n, err)
	}
	got := make([]byte, len(data))
	_, err = io.ReadFull(client, got)
	testkit.Must(t, err)
	if !bytes.Equal(got, data) {
		t.Error("the client has received wrong bytes")
	}
}
