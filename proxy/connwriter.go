package proxy

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"glimpse/proxy/delivery"

	"golang.org/x/sys/unix"
)

// tcpConn has the methods of net.TCPConn that a connection with TLS lacks.
type tcpConn interface {
	io.ReaderFrom
	syscall.Conn
}

// connWriter writes a response body to a connection. pausedTransfers limits the pauses of the client: the time of
// writing, not the time in which the body waits for data or for the pacer.
type connWriter struct {
	conn         net.Conn
	tcp          tcpConn   // conn itself, unless it uses TLS
	pipes        *pipePool // for SendPages
	progress     *clientProgress
	pacer        *pacer
	sent         atomic.Int64
	interrupted  atomic.Bool // true: all writes fail
	clientFailed bool        // true: the connection to the client is broken
}

// maxTLSWrite limits one write to a TLS connection, which a deadline in the middle of a record makes unusable. At the
// minimum rate of 1 KiB/s it takes 16 s, less than the default stall timeout.
const maxTLSWrite = 16 << 10

// maxFileWrite limits the part of a file that is sent under one deadline.
const maxFileWrite = 4 << 20

func newConnWriter(conn net.Conn, pipes *pipePool, all *pausedTransfers, project string) *connWriter {
	w := &connWriter{conn: conn, pipes: pipes}
	w.progress = all.newProgress(project, w.interrupt)
	w.tcp, _ = conn.(tcpConn)
	return w
}

// interrupt ends the current write and all later ones.
func (w *connWriter) interrupt() {
	w.interrupted.Store(true)
	_ = w.conn.SetWriteDeadline(time.Unix(1, 0))
}

func (w *connWriter) Write(p []byte) (n int, err error) {
	for n < len(p) {
		allowed, err := w.pacer.allow(int64(len(p) - n))
		if err != nil {
			return n, err
		}
		b := p[n:][:allowed]
		if w.tcp == nil {
			b = b[:min(len(b), maxTLSWrite)]
		}
		k, err := w.writeOnce(func() (int64, error) { k, err := w.conn.Write(b); return int64(k), err })
		n += int(k)
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

// CanWriteBuffers is false with TLS, which would make a record of each buffer, and with a limit on the rate.
func (w *connWriter) CanWriteBuffers() bool { return w.tcp != nil && !w.pacer.hasLimit() }

// WriteBuffers sends several buffers with few system calls (writev). It changes the list, but not the data.
func (w *connWriter) WriteBuffers(b net.Buffers) (n int64, err error) {
	for len(b) > 0 && err == nil {
		var k int64
		k, err = w.writeOnce(func() (int64, error) { return b.WriteTo(w.conn) })
		n += k
	}
	return n, err
}

// writeOnce calls write until it has written something. Without TLS, a connection can continue after a deadline, so
// short attempts alternate with checks of the client's progress. TLS has only one attempt.
func (w *connWriter) writeOnce(write func() (int64, error)) (n int64, err error) {
	for passed := true; n == 0 && passed && err == nil; {
		n, passed, err = w.tryWrite(w.progress.transfers.pauseAfter, write)
	}
	return n, err
}

// tryWrite calls write once. Without TLS, write ends after the given time, which is not an error.
func (w *connWriter) tryWrite(atMost time.Duration, write func() (int64, error)) (n int64, passed bool, err error) {
	deadline := w.progress.startWait()
	if soon := time.Now().Add(atMost); w.tcp != nil && soon.Before(deadline) {
		deadline = soon
	}
	if err := w.conn.SetWriteDeadline(deadline); err != nil {
		return 0, false, err
	}
	if w.interrupted.Load() { // checked after the deadline was set, because that may have replaced the deadline of interrupt
		return 0, false, os.ErrDeadlineExceeded
	}
	n, err = write()
	w.sent.Add(n)
	w.pacer.countSent(n)
	slow := w.progress.endWait(n)
	if passed = errors.Is(err, os.ErrDeadlineExceeded); passed && w.tcp != nil && !w.interrupted.Load() {
		err = nil
	}
	if err == nil {
		err = slow
	}
	w.clientFailed = w.clientFailed || isClientError(err)
	return n, passed, err
}

// isClientError distinguishes errors of the client's connection from errors of a file that the kernel sends.
func isClientError(err error) bool {
	known := []error{errClientTooSlow, os.ErrDeadlineExceeded, net.ErrClosed, unix.EPIPE, unix.ECONNRESET, unix.ETIMEDOUT}
	return slices.ContainsFunc(known, func(e error) bool { return errors.Is(err, e) })
}

// ReadFrom lets the kernel send an io.LimitedReader over an *os.File directly (sendfile). It copies other readers.
func (w *connWriter) ReadFrom(r io.Reader) (n int64, err error) {
	l, ok := r.(*io.LimitedReader)
	if !ok || w.tcp == nil {
		return io.CopyBuffer(writeOnly{w}, r, make([]byte, 64<<10))
	}
	for l.N > 0 {
		allowed, err := w.pacer.allow(min(l.N, maxFileWrite))
		if err != nil {
			return n, err
		}
		piece := &io.LimitedReader{R: l.R, N: allowed}
		k, err := w.writeOnce(func() (int64, error) { return w.tcp.ReadFrom(piece) })
		n += k
		l.N -= k
		if err != nil {
			return n, err
		}
		if k == 0 {
			return n, io.ErrUnexpectedEOF
		}
	}
	return n, nil
}

type writeOnly struct{ io.Writer }

// TCP states of the Linux kernel (include/net/tcp_states.h).
const (
	tcpClose     = 7
	tcpCloseWait = 8
)

// hasDisconnected reports whether the client has closed the connection. A half-closed one counts only while no data
// moves: its client may still read.
func hasDisconnected(conn net.Conn, idle bool) bool {
	if t, ok := conn.(*tls.Conn); ok {
		conn = t.NetConn()
	}
	tcp, ok := conn.(tcpConn)
	if !ok {
		return false
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return true
	}
	disconnected := false
	err = raw.Control(func(fd uintptr) {
		info, err := delivery.TCPInfo(int(fd))
		disconnected = err != nil || info.State == tcpClose || idle && info.State == tcpCloseWait
	})
	return disconnected || err != nil
}

const (
	// pipeBytes is the largest size of a pipe that Linux gives every user. Smaller pipes need more CPU time.
	pipeBytes = 1 << 20
	// maxPipes keeps the memory of all pipes at half of Linux's limit for a user without privileges.
	maxPipes = 32
	// maxPipeTime is the time in which a client must read the content of a pipe. Then others get the pipe.
	maxPipeTime = 20 * time.Millisecond
)

// SendPages is Write without a copy of the data: the kernel sends the pages of b. It may do so long after the
// return, so the caller must never change these pages; see lentPages in package cachestore. SendPages copies the
// data if the connection uses TLS, the rate has a limit, the client is slow, no pipe is free, or the system doesn't allow this.
func (w *connWriter) SendPages(b []byte) (n int, err error) {
	//mutate:replace TestEachWayOfSendingKeepsRate && !w.pacer.hasLimit() =>
	if w.tcp != nil && !w.pacer.hasLimit() {
		if p := w.pipes.take(); p != nil {
			n, err = w.sendThroughPipe(p, b)
			w.pipes.release(p)
		}
	}
	if err != nil || n == len(b) {
		return n, err
	}
	k, err := w.Write(b[n:])
	return n + k, err
}

// sendThroughPipe stops early if the client is slow.
func (w *connWriter) sendThroughPipe(p *pipe, b []byte) (n int, err error) {
	for n < len(b) && p.length == 0 && err == nil {
		if !p.fill(b[n:]) {
			return n, nil
		}
		var k int64
		k, _, err = w.tryWrite(maxPipeTime, func() (int64, error) { return p.empty(w) })
		n += int(k)
	}
	return n, err
}

// pipe takes pages from memory to a connection. Linux has no direct way.
type pipe struct {
	in, out int // file descriptors
	length  int // bytes in the pipe
}

// fill puts the first pages of b into the empty pipe. It returns false if the system doesn't allow that.
func (p *pipe) fill(b []byte) bool {
	v := unix.Iovec{Base: &b[0]}
	v.SetLen(len(b))
	n, err := unix.Vmsplice(p.in, []unix.Iovec{v}, unix.SPLICE_F_NONBLOCK)
	p.length = max(0, n)
	return err == nil && n > 0
}

// empty sends the content of the pipe. It ends early at the write deadline of the connection. It also ends if the
// kernel refuses to send: then the caller sends a copy, which returns the error of a broken connection.
func (p *pipe) empty(w *connWriter) (sent int64, err error) {
	raw, err := w.tcp.SyscallConn()
	if err != nil {
		return 0, err
	}
	err = raw.Write(func(fd uintptr) bool {
		for p.length > 0 {
			n, err := unix.Splice(p.out, nil, int(fd), nil, p.length, unix.SPLICE_F_NONBLOCK)
			switch {
			case err == unix.EINTR:
				continue
			case err == unix.EAGAIN:
				return false // wait until the connection takes more data
			case err != nil || n <= 0:
				return true
			}
			p.length -= int(n)
			sent += int64(n)
		}
		return true
	})
	return sent, err
}

func (p *pipe) close() {
	unix.Close(p.in)
	unix.Close(p.out)
}

// pipePool holds the pipes of a server. The zero value is ready to use.
type pipePool struct {
	mu     sync.Mutex
	unused []*pipe
	count  int // of all pipes
}

// take returns an empty pipe, or nil if none is available.
func (s *pipePool) take() *pipe {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.unused); n > 0 {
		p := s.unused[n-1]
		s.unused = s.unused[:n-1]
		return p
	}
	if s.count == maxPipes {
		return nil
	}
	var fds [2]int
	if unix.Pipe2(fds[:], unix.O_CLOEXEC|unix.O_NONBLOCK) != nil {
		return nil
	}
	p := &pipe{in: fds[1], out: fds[0]}
	if _, err := unix.FcntlInt(uintptr(p.in), unix.F_SETPIPE_SZ, pipeBytes); err != nil {
		p.close()
		return nil
	}
	s.count++
	return p
}

// release returns a pipe to the pool. It closes a pipe that still has data, which discards the data.
func (s *pipePool) release(p *pipe) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.length > 0 {
		p.close()
		s.count--
		return
	}
	s.unused = append(s.unused, p)
}

// close closes all pipes. None may be in use.
func (s *pipePool) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.unused {
		p.close()
	}
	s.count -= len(s.unused)
	s.unused = nil
}
