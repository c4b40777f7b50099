package delivery

import (
	"crypto/tls"
	"net"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"
)

// Track returns a listener with the connections of ln, which the Tracker keeps after their Close. The connections have
// all methods of net.TCPConn. withTLS says that they will carry TLS.
func (t *Tracker) Track(ln net.Listener, withTLS bool) net.Listener {
	return &listener{Listener: ln, tracker: t, withTLS: withTLS, maxUnsent: readMaxUnsent()}
}

type listener struct {
	net.Listener
	tracker   *Tracker
	withTLS   bool
	maxUnsent int // of the machine
	closed    atomic.Bool
}

func (l *listener) Close() error {
	l.closed.Store(true)
	return l.Listener.Close()
}

func (l *listener) Accept() (net.Conn, error) {
	if err := l.awaitRoom(); err != nil {
		return nil, err
	}
	c, err := l.Listener.Accept()
	if tcp, ok := c.(*net.TCPConn); ok {
		l.tracker.open.Add(1)
		tracked := &conn{TCPConn: tcp, listener: l, flow: l.tracker.addFlow(tcp)}
		tracked.maxUnsent.Store(int64(l.maxUnsent))
		return tracked, nil
	}
	return c, err
}

type conn struct {
	*net.TCPConn
	listener  *listener
	flow      *flow
	lastWrite atomic.Int64          // bytes
	maxUnsent atomic.Int64          // see LimitUnsent
	watch     atomic.Pointer[watch] // the latest one
	closed    atomic.Bool
	held      heldRecords
}

// release makes room for another connection.
func (c *conn) release() {
	if !c.closed.Swap(true) {
		c.listener.tracker.open.Add(-1)
	}
}

func (c *conn) Write(b []byte) (int, error) {
	if c.listener.withTLS {
		isHeld, err := c.held.hold(b)
		if isHeld {
			c.lastWrite.Store(0) // no alert is at the end of the socket's data
			if err != nil {
				return 0, err
			}
			return len(b), nil
		}
	}
	n, err := c.TCPConn.Write(b)
	c.lastWrite.Store(int64(n))
	return n, err
}

// Close hands a copy of the socket to the Tracker if the client lacks bytes.
func (c *conn) Close() error {
	defer c.release()
	// TLS writes an alert when it closes. A client that lacks only this alert has all responses.
	alert := 0
	//mutate:false TestClientWithAllBytesDoesNotDelayWait
	if c.listener.withTLS {
		alert = int(c.lastWrite.Load())
	}
	kept, w := -1, c.watch.Load()
	Control(c, func(fd int) {
		//mutate:false TestWaitEndsWhenClientHasAllBytes
		if unacknowledged(fd) > alert {
			// Without a free descriptor, the result is -1 and the kernel sends the rest.
			kept, _ = unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
		}
		c.flow.moveTo(kept)
		if kept < 0 && w.check(fd, true) == resetClient {
			resetAtClose(fd)
		}
	})
	err := c.TCPConn.Close()
	if kept >= 0 {
		_ = unix.Shutdown(kept, unix.SHUT_WR) // fails if the client has reset the connection
		c.listener.tracker.keep(&socket{fd: kept, trailer: alert + finLength, watch: w, flow: c.flow})
	}
	return err
}

// Abort closes a connection at once, also below TLS. A client that lacks bytes gets a reset, because the end of the stream
// would wait behind these bytes.
func Abort(c net.Conn) {
	c = BelowTLS(c)
	if tracked, ok := c.(*conn); ok {
		Control(tracked, func(fd int) { tracked.watch.Load().check(fd, true) })
		tracked.flow.moveTo(-1)
		c = tracked.TCPConn
	}
	if tcp, ok := c.(*net.TCPConn); ok {
		Control(tcp, func(fd int) {
			//mutate:false TestAbortResetsOnlyClientThatLacksBytes
			//mutate:true TestAbortResetsOnlyClientThatLacksBytes
			if unacknowledged(fd) > 0 {
				resetAtClose(fd)
			}
		})
	}
	_ = c.Close() // it may be closed already
}

// BelowTLS returns the connection on which TLS runs, or c if it has no TLS.
func BelowTLS(c net.Conn) net.Conn {
	if t, ok := c.(*tls.Conn); ok {
		return t.NetConn()
	}
	return c
}

// Control calls fn with the descriptor of a connection, unless the connection is closed.
func Control(c syscall.Conn, fn func(fd int)) {
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { fn(int(fd)) })
	}
}

const (
	finLength = 1 // TCP counts the end of the stream as a byte
	tcpClose  = 7 // the state after a reset (include/net/tcp_states.h)
)

// unacknowledged returns the bytes that the client can still receive.
func unacknowledged(fd int) int {
	n, err := unix.IoctlGetInt(fd, unix.SIOCOUTQ)
	if err != nil || n == 0 {
		return 0
	}
	// The kernel keeps its count after it has dropped the data.
	//mutate:false TestClientThatHasLeftDoesNotDelayWait
	if info, err := TCPInfo(fd); err != nil || info.State == tcpClose {
		return 0
	}
	return n
}

func resetAtClose(fd int) {
	_ = unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1}) // can't fail for an open socket
}
