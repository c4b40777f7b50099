package testkit

import (
	"context"
	"errors"
	"net"
	"syscall"
)

// DialWithSmallBuffer connects to addr with the smallest receive buffer. Of a response with 16 KiB or more, most bytes then
// stay in the buffer of the server until the test reads them.
func DialWithSmallBuffer(ctx context.Context, addr string) (net.Conn, error) {
	d := net.Dialer{Control: func(_, _ string, raw syscall.RawConn) (err error) {
		failed := raw.Control(func(fd uintptr) { err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 1) })
		return errors.Join(failed, err)
	}}
	return d.DialContext(ctx, "tcp", addr)
}
