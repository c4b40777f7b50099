package clientconn

import (
	"context"
	"net"
	"syscall"
	"time"

	"glimpse/proxy/sending/delivery"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"

	"golang.org/x/sys/unix"
)

// TCP states of the Linux kernel (include/net/tcp_states.h).
const (
	tcpClose     = 7
	tcpCloseWait = 8
)

// hasDisconnected reports whether the client has closed the connection. A half-closed one counts only while no data
// moves: its client may still read.
func hasDisconnected(conn net.Conn, idle bool) bool {
	tcp, ok := delivery.BelowTLS(conn).(tcpConn)
	if !ok {
		return false
	}
	disconnected := true // Control skips a closed connection
	delivery.Control(tcp, func(fd int) {
		info, err := delivery.TCPInfo(fd)
		disconnected = err != nil || info.State == tcpClose || idle && info.State == tcpCloseWait
	})
	return disconnected
}

// TCPInfo returns nil for a closed connection, and for one without TCP.
func TCPInfo(conn net.Conn) (info *unix.TCPInfo) {
	tcp, ok := delivery.BelowTLS(conn).(syscall.Conn)
	if !ok {
		return nil
	}
	delivery.Control(tcp, func(fd int) {
		if got, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			info = got
		}
	})
	return info
}

// disconnectCheckInterval is the time between two checks of the client's connection. Most requests end earlier.
const disconnectCheckInterval = 250 * time.Millisecond

// ErrDisconnected is the cause with which CancelOnDisconnect ends a context.
var ErrDisconnected error = image.Errorf(image.Timeout, "The client disconnected before the response was ready.")

// CancelOnDisconnect calls cancel when the client disconnects. To end the checks, stop the timer and end ctx.
func CancelOnDisconnect(ctx context.Context, conn net.Conn, cancel context.CancelCauseFunc) *time.Timer {
	return time.AfterFunc(disconnectCheckInterval, func() {
		for !hasDisconnected(conn, true) {
			if pause.For(ctx, disconnectCheckInterval) != nil {
				return
			}
		}
		cancel(ErrDisconnected)
	})
}

// transferCheckInterval is the time between two checks that the client is still connected.
// Nothing else detects a disconnect while the body waits for data.
const transferCheckInterval = time.Second

// CancelOnDisconnect calls cancel and ends all writes when the client disconnects. The checks end with stop or ctx.
func (w *Writer) CancelOnDisconnect(ctx context.Context, cancel context.CancelFunc) (stop func()) {
	before := int64(-1)
	return pause.Every(ctx, transferCheckInterval, func(context.Context) {
		now := w.Sent.Load()
		if hasDisconnected(w.conn, now == before && !w.pacer.isWaiting()) {
			w.disconnected.Store(true)
			cancel()
			w.interrupt()
		}
		before = now
	})
}
