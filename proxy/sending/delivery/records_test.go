package delivery

import (
	"crypto/tls"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"glimpse/bench/testkit"

	"golang.org/x/sys/unix"
)

// A batch that the socket does not take would keep its buffer for as long as the client pauses.
func TestBatchRespectsLimitOfUnsentBytes(t *testing.T) {
	original := maxUnsentFile
	t.Cleanup(func() { maxUnsentFile = original })
	maxUnsentFile = filepath.Join(t.TempDir(), "tcp_notsent_lowat")
	testkit.Must(t, os.WriteFile(maxUnsentFile, []byte("65536\n"), 0o600))

	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer ln.Close()
	near, err := testkit.DialWithSmallBuffer(t.Context(), ln.Addr().String())
	testkit.Must(t, err)
	far, err := New(Config{}).Track(ln, true).Accept()
	testkit.Must(t, err)
	t.Cleanup(func() { near.Close(); Abort(far) })
	Control(far.(*conn), func(fd int) { // the option has the same effect as the sysctl
		testkit.Must(t, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUF, 200<<10))
		testkit.Must(t, unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, 65536))
	})
	server := tls.Server(far, testkit.SelfSigned(t, "node").TLS())
	client := tls.Client(near, &tls.Config{InsecureSkipVerify: true})
	done := make(chan error, 1)
	go func() { done <- server.HandshakeContext(t.Context()) }()
	testkit.Must(t, errors.Join(client.HandshakeContext(t.Context()), <-done))

	testkit.Must(t, server.SetWriteDeadline(time.Now().Add(testkit.WaitLimit)))
	data, batch := testkit.Bytes(1<<20), NewBatch(server)
	for count := 0; ; count++ {
		testkit.Must(t, batch.Fill(data))
		if batch.IsEmpty() {
			if count == 0 {
				t.Error("the limit prevents all batches")
			}
			return
		}
		_, err = batch.Send()
		testkit.Must(t, err) // the client reads nothing, so a Send that waits would fail
	}
}
