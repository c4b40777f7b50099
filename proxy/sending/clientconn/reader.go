package clientconn

import (
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"time"

	"glimpse/registry/base/meter"
	"glimpse/registry/image"
)

// Reader reads the body of an upload, with limits for pauses. A short body is an error, unlike in fasthttp.
type Reader struct {
	Received atomic.Int64 // bytes; callers only read it

	conn          net.Conn
	stream        io.Reader
	size          int64 // Content-Length; negative: chunked
	progress      *Progress
	interrupted   atomic.Bool // true: all reads fail
	tooManyPaused atomic.Bool // true: interrupted because too many transfers paused
	complete      bool        // true: the whole body was read
	failed        bool        // true: the connection can't be read any more
	hasEndedEarly bool
}

// NewReader returns a reader for stream, which is the body of a request on conn. A negative size means a chunked body.
// m gets the waiting times, and may be nil.
func (t *Bodies) NewReader(conn net.Conn, stream io.Reader, size int64, project string, m *meter.Meter) *Reader {
	b := &Reader{conn: conn, stream: stream, size: size}
	b.progress = t.NewProgress(project, m, func() { b.tooManyPaused.Store(true); b.Interrupt() })
	return b
}

// Stop releases the resources. The owner calls it after the last Read.
func (b *Reader) Stop() { b.progress.Stop() }

// IsComplete reports whether the whole body was read.
func (b *Reader) IsComplete() bool { return b.complete }

// HasMore reports whether the client may still be sending the body.
func (b *Reader) HasMore() bool { return !b.complete && !b.failed }

// IsAbandoned reports whether the client or its connection has ended the body early.
func (b *Reader) IsAbandoned() bool { return b.failed || b.hasEndedEarly }

// HasLeft asks the kernel whether the client has closed the connection.
func (b *Reader) HasLeft() bool { return hasDisconnected(b.conn, true) }

// IsInterrupted reports whether Interrupt was called. The connection then can't carry another request.
func (b *Reader) IsInterrupted() bool { return b.interrupted.Load() }

// Interrupt ends the current Read and all later ones.
func (b *Reader) Interrupt() {
	b.interrupted.Store(true)
	_ = b.conn.SetReadDeadline(time.Unix(1, 0))
}

func (b *Reader) Read(p []byte) (int, error) {
	if err := b.conn.SetReadDeadline(b.progress.StartWait()); err != nil {
		return 0, errIncompleteBody(err)
	}
	// This check comes second, because the new deadline may have replaced the deadline of Interrupt.
	if b.interrupted.Load() {
		return 0, b.readError(os.ErrDeadlineExceeded)
	}
	n, err := b.stream.Read(p)
	b.Received.Add(int64(n))
	b.progress.bodies.received.Add(int64(n))
	slow := b.progress.EndWait(int64(n))
	switch {
	case err == io.EOF: // not errors.Is: an error that wraps io.EOF is not the end of the body
		return n, b.checkEnd()
	case err != nil:
		return n, b.readError(err)
	case slow != nil:
		return n, image.Errorf(image.Timeout, "The body arrived too slowly.")
	}
	return n, nil
}

func (b *Reader) checkEnd() error {
	if b.size >= 0 && b.Received.Load() != b.size {
		b.hasEndedEarly = true
		return image.Errorf(image.Invalid, "The body ended after %d of %d bytes.", b.Received.Load(), b.size)
	}
	b.complete = true
	return io.EOF
}

func (b *Reader) readError(err error) error {
	if _, isDamaged := errors.AsType[*image.Error](err); isDamaged { // a decoder refuses what has arrived
		return err
	}
	b.failed = !b.interrupted.Load()
	switch {
	case b.tooManyPaused.Load():
		return image.Errorf(image.Timeout, "The upload was cut, because too many transfers paused. Try again later.")
	case errors.Is(err, os.ErrDeadlineExceeded) && !b.interrupted.Load():
		return image.Errorf(image.Timeout, "No data arrived for %s.", b.progress.MaxPause())
	}
	return errIncompleteBody(err)
}

func errIncompleteBody(err error) error {
	return image.Wrap(image.Invalid, err, "The body could not be read completely.")
}
