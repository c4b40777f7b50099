package clientconn

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/sending/delivery"

	"golang.org/x/sys/unix"
)

// newTLSPair returns both ends of a connection after the handshake. With isNarrow, the socket of the server takes far
// less than its send buffer promises, as on a machine with the sysctl tcp_notsent_lowat.
func newTLSPair(t *testing.T, isNarrow bool) (server, client *tls.Conn) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer ln.Close()
	var near net.Conn
	if isNarrow {
		near, err = testkit.DialWithSmallBuffer(t.Context(), ln.Addr().String())
	} else { // the kernel's cost of tiny packets differs between its versions
		near, err = net.Dial("tcp", ln.Addr().String())
	}
	testkit.Must(t, err)
	far, err := delivery.New(delivery.Config{}).Track(ln, true).Accept()
	testkit.Must(t, err)
	t.Cleanup(func() { near.Close(); far.Close() })
	if isNarrow {
		delivery.Control(far.(syscall.Conn), func(fd int) {
			testkit.Must(t, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUF, 200<<10))
			testkit.Must(t, unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, 4<<10))
		})
	}
	server = tls.Server(far, testkit.SelfSigned(t, "node").TLS())
	client = tls.Client(near, &tls.Config{InsecureSkipVerify: true})
	done := make(chan error, 1)
	go func() { done <- server.HandshakeContext(t.Context()) }()
	testkit.Must(t, errors.Join(client.HandshakeContext(t.Context()), <-done))
	return server, client
}

// writeToPausedClient returns when the client counts as paused. The channel then gets the result of the write.
func writeToPausedClient(t *testing.T, server net.Conn, data []byte) (*Writer, <-chan error) {
	all := NewBodies(PauseLimits{PauseAfter: 5 * time.Millisecond, MinRate: 1, MaxPause: time.Hour, MaxPaused: 1})
	w := all.NewWriter(server, "p", nil, nil)
	t.Cleanup(w.Stop)
	result := make(chan error, 1)
	go func() {
		n, err := w.Write(data)
		if int64(n) != w.Sent.Load() || (n == len(data)) != (err == nil) {
			t.Errorf("%d of %d bytes are written, and %d are counted: %v", n, len(data), w.Sent.Load(), err)
		}
		result <- err
	}()
	testkit.WaitUntil(t, "the client counts as paused", func() bool { return w.IsPaused() && w.Sent.Load() > 0 })
	return w, result
}

func TestRecordsReachClientThatPauses(t *testing.T) {
	data := testkit.Bytes(16<<20 + 5)
	for _, isNarrow := range []bool{false, true} {
		server, client := newTLSPair(t, isNarrow)
		_, result := writeToPausedClient(t, server, data)
		time.Sleep(50 * time.Millisecond) // several deadlines pass
		got := make([]byte, len(data))
		_, err := io.ReadFull(client, got)
		testkit.Must(t, errors.Join(err, <-result, server.Close()))
		rest, err := io.ReadAll(client)
		if !bytes.Equal(got, data) || len(rest) > 0 || err != nil {
			t.Errorf("narrow: %v: the client got other bytes, or no clean end: %v", isNarrow, err)
		}
	}
}

func TestInterruptedBatchGivesNoCleanEnd(t *testing.T) {
	server, client := newTLSPair(t, true)
	w, result := writeToPausedClient(t, server, testkit.Bytes(16<<20))
	w.interrupt()
	err := <-result
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the write ends with %v", err)
	}
	testkit.Must(t, server.SetWriteDeadline(time.Time{}))
	_, err = server.Write([]byte("next"))
	if err == nil {
		t.Error("a write succeeds after the loss of records")
	}
	_ = server.Close()
	got, _ := io.ReadAll(client)
	if int64(len(got)) > w.Sent.Load()+delivery.RecordBytes {
		t.Errorf("the client got %d bytes, and %d are counted", len(got), w.Sent.Load())
	}
}

func TestBatchTakesOnlyWhatTheSocketHasRoomFor(t *testing.T) {
	server, _ := newTLSPair(t, false)
	testkit.Must(t, server.SetWriteDeadline(time.Now().Add(testkit.WaitLimit)))
	data, batch := testkit.Bytes(1<<20), delivery.NewBatch(server)
	var largest int64
	for {
		testkit.Must(t, batch.Fill(data))
		if batch.IsEmpty() {
			break
		}
		n, err := batch.Send()
		testkit.Must(t, err) // the client reads nothing, so a Send that waits would fail
		largest = max(largest, n)
	}
	if largest <= delivery.RecordBytes {
		t.Errorf("the largest batch has %d bytes", largest)
	}
}

func TestOtherRecordsDoNotOvertakeBatch(t *testing.T) {
	server, client := newTLSPair(t, false)
	data, batch := testkit.Bytes(2*delivery.RecordBytes), delivery.NewBatch(server)
	testkit.Must(t, batch.Fill(data))
	testkit.Must(t, server.CloseWrite()) // writes an alert
	testkit.Must(t, server.SetWriteDeadline(time.Time{}))
	go func() {
		n, err := batch.Send()
		if n != int64(len(data)) || err != nil {
			t.Errorf("%d bytes are sent: %v", n, err)
		}
		server.NetConn().Close()
	}()
	got, err := io.ReadAll(client)
	if !bytes.Equal(got, data) || err != nil {
		t.Errorf("the client got %d of %d bytes: %v", len(got), len(data), err)
	}
	_, _ = io.Copy(io.Discard, client.NetConn()) // waits for the goroutine
}
