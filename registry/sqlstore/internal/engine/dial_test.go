package engine

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"glimpse/bench/testkit"
)

// A connection to a server that has disappeared must fail within seconds.
func TestConnectionHasAckTimeout(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer l.Close()
	c, err := dialer.DialContext(t.Context(), "tcp", l.Addr().String())
	testkit.Must(t, err)
	defer c.Close()
	raw, err := c.(*net.TCPConn).SyscallConn()
	testkit.Must(t, err)
	if e := raw.Control(func(fd uintptr) {
		ms, err := unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
		if err != nil || ms != 2500 {
			t.Errorf("%d ms, %v", ms, err)
		}
	}); e != nil {
		t.Fatal(e)
	}
}

// A connection attempt without any answer must fail too.
func TestDialToSilentServerTimesOut(t *testing.T) {
	addr := startSilentServer(t)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	begun := time.Now()
	patient := dialer
	patient.Timeout = 0 // on a busy machine, it could end before ackTimeout
	c, err := patient.DialContext(ctx, "tcp", addr)
	if err == nil {
		c.Close()
	}
	if !errors.Is(err, syscall.ETIMEDOUT) || ctx.Err() != nil {
		t.Errorf("%v", err)
	}
	t.Logf("after %s: %v", time.Since(begun), err)
}

// startSilentServer returns an address that does not answer connection attempts, because the
// queue of the listening socket is full.
func startSilentServer(t *testing.T) string {
	t.Helper()
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = unix.Close(fd) })
	testkit.Must(t, errors.Join(unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}), unix.Listen(fd, 0)))
	at, err := unix.Getsockname(fd)
	testkit.Must(t, err)
	addr := fmt.Sprint("127.0.0.1:", at.(*unix.SockaddrInet4).Port)
	for range 8 { // until the queue is full
		c, err := net.DialTimeout("tcp", addr, 100*time.Millisecond)
		if err != nil {
			return addr
		}
		t.Cleanup(func() { c.Close() })
	}
	t.Fatal("the server still accepts connections")
	return ""
}
