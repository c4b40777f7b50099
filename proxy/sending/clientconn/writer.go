package clientconn

import (
	"cmp"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"glimpse/proxy/sending/delivery"
	"glimpse/registry/base/meter"

	"golang.org/x/sys/unix"
)

// tcpConn has the methods of net.TCPConn that a connection with TLS lacks.
type tcpConn interface {
	io.ReaderFrom
	syscall.Conn
}

// Writer writes a response body to a connection. PauseLimits limit the pauses of the client: the time of
// writing, not the time in which the body waits for data or for the pacer.
type Writer struct {
	Sent atomic.Int64 // bytes; callers only read it

	conn         net.Conn
	batch        *delivery.Batch // nil without TLS
	tcp          tcpConn         // conn itself, unless it uses TLS
	pipes        *pipePool       // for SendPages
	progress     *Progress
	pacer        *Pacer
	disconnected atomic.Bool // see CancelOnDisconnect
	interrupted  atomic.Bool // true: all writes fail
	clientFailed bool        // true: the connection to the client is broken
}

// maxTLSWrite limits one write to a TLS connection, which a deadline in the middle of a record makes unusable. At the
// minimum rate of 1 KiB/s it takes 16 s, less than the default stall timeout.
const maxTLSWrite = delivery.RecordBytes

// maxFileWrite limits the part of a file that is sent under one deadline.
const maxFileWrite = 4 << 20

// NewWriter returns a writer for one response body. m gets the waiting times. m and p may be nil.
func (t *Bodies) NewWriter(conn net.Conn, project string, m *meter.Meter, p *Pacer) *Writer {
	w := &Writer{conn: conn, batch: delivery.NewBatch(conn), pipes: &t.pipes, pacer: p}
	w.progress = t.NewProgress(project, m, w.interrupt)
	w.tcp, _ = conn.(tcpConn)
	delivery.LimitUnsent(conn, unsentLimit(t.writers.Add(1)-1+int64(delivery.Backlog(conn))))
	return w
}

// Stop releases the resources. The owner calls it once, after the last write.
func (w *Writer) Stop() {
	w.progress.Stop()
	if w.Sent.Load() > minUnsent {
		delivery.NoteBacklog(w.conn)
	}
	w.progress.bodies.writers.Add(-1)
}

// IsPaused reports whether the client reads less than the minimum rate.
func (w *Writer) IsPaused() bool { return w.progress.paused.Load() }

// IsAbandoned reports whether the client has disconnected or was too slow.
func (w *Writer) IsAbandoned() bool { return w.clientFailed || w.disconnected.Load() }

// RenewDeadline gives the HTTP server time for its own writes after the body.
func (w *Writer) RenewDeadline() {
	_ = w.conn.SetWriteDeadline(time.Now().Add(w.progress.bodies.limits.PauseAfter))
}

// ResetIfBroken resets the connection if a write has failed because of the client.
func (w *Writer) ResetIfBroken() {
	//mutate:false proxy/api.TestClientThatPausesTooLongIsReset
	if w.clientFailed {
		delivery.Abort(w.conn) // the client has had its time for the bytes in the buffer
	}
}

// interrupt ends the current write and all later ones.
func (w *Writer) interrupt() {
	w.interrupted.Store(true)
	_ = w.conn.SetWriteDeadline(time.Unix(1, 0))
}

func (w *Writer) Write(p []byte) (n int, err error) {
	for n < len(p) {
		allowed, err := w.pacer.allow(int64(len(p) - n))
		if err != nil {
			return n, err
		}
		k, err := w.writeSome(p[n:][:allowed])
		n += int(k)
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

// writeSome writes the first bytes of b. With TLS, these are a batch of records, or one record for a slow client.
func (w *Writer) writeSome(b []byte) (n int64, err error) {
	defer w.batch.Drop()
	err = w.batch.Fill(b)
	if err == nil && w.batch.IsEmpty() {
		if w.tcp == nil {
			b = b[:min(len(b), maxTLSWrite)]
		}
		return w.writeOnce(func() (int64, error) { k, err := w.conn.Write(b); return int64(k), err })
	}
	for err == nil && !w.batch.IsEmpty() {
		var k int64
		k, _, err = w.tryWrite(w.progress.bodies.limits.PauseAfter, w.batch.Send)
		n += k
	}
	return n, err
}

// CanWriteBuffers is false with TLS, which would make a record of each buffer, and with a limit on the rate.
func (w *Writer) CanWriteBuffers() bool { return w.tcp != nil && !w.pacer.HasLimit() }

// WriteBuffers sends several buffers with few system calls (writev). It changes the list, but not the data.
func (w *Writer) WriteBuffers(b net.Buffers) (n int64, err error) {
	for len(b) > 0 && err == nil {
		var k int64
		k, err = w.writeOnce(func() (int64, error) { return b.WriteTo(w.conn) })
		n += k
	}
	return n, err
}

// writeOnce calls write until it has written something. Without TLS, a connection can continue after a deadline, so
// short attempts alternate with checks of the client's progress. TLS has only one attempt.
func (w *Writer) writeOnce(write func() (int64, error)) (n int64, err error) {
	for passed := true; n == 0 && passed && err == nil; {
		n, passed, err = w.tryWrite(w.progress.bodies.limits.PauseAfter, write)
	}
	return n, err
}

// tryWrite calls write once. Without TLS, and for a batch, write ends after the given time, which is not an error.
func (w *Writer) tryWrite(atMost time.Duration, write func() (int64, error)) (n int64, passed bool, err error) {
	canContinue := w.tcp != nil || !w.batch.IsEmpty()
	deadline := w.progress.StartWait()
	if soon := time.Now().Add(atMost); canContinue && soon.Before(deadline) {
		deadline = soon
	}
	if err := w.conn.SetWriteDeadline(deadline); err != nil {
		return 0, false, err
	}
	// This check comes second, because the new deadline may have replaced the deadline of interrupt.
	if w.interrupted.Load() {
		return 0, false, os.ErrDeadlineExceeded
	}
	n, err = write()
	w.Sent.Add(n)
	w.pacer.countSent(n)
	slow := w.progress.EndWait(n)
	if passed = errors.Is(err, os.ErrDeadlineExceeded); passed && canContinue && !w.interrupted.Load() {
		err = nil
	}
	err = cmp.Or(err, slow)
	w.clientFailed = w.clientFailed || isClientError(err)
	return n, passed, err
}

// isClientError distinguishes errors of the client's connection from errors of a file that the kernel sends.
func isClientError(err error) bool {
	known := []error{
		errClientTooSlow, os.ErrDeadlineExceeded, net.ErrClosed, unix.EPIPE, unix.ECONNRESET, unix.ETIMEDOUT,
	}
	return slices.ContainsFunc(known, func(e error) bool { return errors.Is(err, e) })
}

// ReadFrom lets the kernel send an io.LimitedReader over an *os.File directly (sendfile). It copies other readers.
func (w *Writer) ReadFrom(r io.Reader) (n int64, err error) {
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
