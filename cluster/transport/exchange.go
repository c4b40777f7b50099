package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

var errClosed = errors.New("the stream is closed")

var frameBuffers = sync.Pool{New: func() any { return new([MaxFrameSize]byte) }}

// exchange is one request and its answer. It holds a slot until end.
type exchange struct {
	peer         *peer
	ctx          context.Context // of the caller
	exchangeCtx  context.Context // of the exchange
	cancel       context.CancelCauseFunc
	detachBase   func() bool
	releaseSlot  func()
	stall        *stallTimer
	reportResult func(error) // informs the circuit breaker
	body         io.ReadCloser
	buf          *[MaxFrameSize]byte
	frameStart   time.Time // time at which the current frame began
}

func (at *peer) beginExchange(ctx context.Context, semaphore chan struct{}) (*exchange, error) {
	release, err := at.acquireSlot(ctx, semaphore)
	if err != nil {
		return nil, err
	}
	report, err := at.breaker.Allow()
	if err != nil {
		release()
		at.client.counts.leftAlone.Add(1)
		return nil, at.unreachable("it failed repeatedly and is skipped for a moment")
	}
	x := &exchange{peer: at, ctx: ctx, releaseSlot: release, reportResult: report, buf: frameBuffers.Get().(*[MaxFrameSize]byte)}
	x.exchangeCtx, x.cancel = context.WithCancelCause(ctx)
	x.detachBase = context.AfterFunc(at.client.base, func() { x.cancel(errCallerLeft) })
	x.stall = at.client.newStallTimer(at.client.cfg.StallTimeout, x.cancel)
	return x, nil
}

// exchange sends a request with fn, which reads the answer.
func (at *peer) exchange(ctx context.Context, semaphore chan struct{}, fn func(*exchange) ([]byte, error)) ([]byte, error) {
	x, err := at.beginExchange(ctx, semaphore)
	if err != nil {
		return nil, err
	}
	defer x.end()
	defer x.releaseBuffer()
	b, err := fn(x)
	if err != nil {
		return nil, x.classifyError(err)
	}
	x.reportResult(nil)
	return b, nil
}

// end releases the slot. It closes the connection, unless the answer was read to its end. No
// read may follow.
func (x *exchange) end() {
	x.cancel(errClosed)
	x.stall.stop()
	x.detachBase()
	if x.body != nil {
		x.body.Close()
	}
	x.releaseSlot()
}

// releaseBuffer returns the buffer to the pool.
func (x *exchange) releaseBuffer() {
	frameBuffers.Put(x.buf)
	x.buf = nil
}

func (x *exchange) classifyError(err error) error {
	return x.peer.classifyError(x.ctx, x.exchangeCtx, x.reportResult, err)
}

// reportLateFailure informs the circuit breaker of a stream that failed after it was opened.
func (at *peer) reportLateFailure(err error) {
	if err == nil || errors.Is(err, errCallerLeft) {
		return
	}
	if report, denied := at.breaker.Allow(); denied == nil {
		report(err)
	}
}

// open sends a request for a range and waits until the peer serves it.
func (x *exchange) open(m Message) (popular bool, err error) {
	f, err := x.readFirstFrame(PathOpen, m, FrameOpened)
	return err == nil && f.IsPopular(), err
}

// call sends a request and returns the complete answer. The answer is valid until the buffer
// is released.
func (x *exchange) call(path string, m Message) ([]byte, error) {
	f, err := x.readFirstFrame(path, m, FrameAnswer)
	if err == nil {
		err = x.readEnd(nil)
	}
	return f.Data(), err
}

// readFirstFrame sends a request and returns the first frame of the answer, without waiting
// frames.
func (x *exchange) readFirstFrame(path string, m Message, want FrameType) (Frame, error) {
	defer x.stall.stop()
	body, err := x.peer.sendRequest(x.exchangeCtx, x.stall, path, m)
	if err != nil {
		return Frame{}, err
	}
	x.body = body
	f, err := x.readFrame()
	switch {
	case err != nil:
		return f, err
	case f.Type == FrameError:
		return f, x.readEnd(f.Err())
	case f.Type != want:
		return f, fmt.Errorf("%w: the answer begins with a frame of type %d", ErrProtocol, f.Type)
	}
	return f, nil
}

// readFrame returns the next frame. It skips waiting frames and unknown optional frames.
func (x *exchange) readFrame() (Frame, error) {
	var idle idleFrameLimit
	for {
		x.frameStart = time.Now()
		f, err := ReadFrame((*progressReader)(x), x.buf[:])
		switch {
		case errors.Is(err, io.EOF):
			return f, io.ErrUnexpectedEOF // an answer always ends with an end or error frame
		case err != nil:
			return f, err
		//mutate:replace TestAnswerOfLaterVersionIsAccepted && f.Type < FrameSkippable =>
		case f.Type != FrameWaiting && f.Type < FrameSkippable:
			return f, nil
		case !idle.allow(x.frameStart):
			return f, fmt.Errorf("%w: too many frames without data", ErrProtocol)
		case f.Type == FrameWaiting:
			x.peer.client.counts.waits.Add(1)
		}
	}
}

// readEnd checks that no data follows the last frame, and returns said. This makes the
// connection reusable. A connection that breaks here has delivered everything.
func (x *exchange) readEnd(err error) error {
	var b [1]byte
	if n, _ := (*progressReader)(x).Read(b[:]); n > 0 {
		return fmt.Errorf("%w: data after the last frame", ErrProtocol)
	}
	return err
}

// progressReader reads the answer and resets the stall timer with each read.
type progressReader exchange

func (x *progressReader) Read(b []byte) (int, error) {
	n, err := x.body.Read(b)
	if n > 0 {
		x.stall.heard()
		if time.Since(x.frameStart) > x.peer.client.cfg.FrameTimeout {
			return n, errSlow
		}
	}
	return n, err
}

// idleFrameLimit limits the rate of frames without data. A waiting peer sends five per
// second.
type idleFrameLimit struct {
	since time.Time
	n     int
}

func (i *idleFrameLimit) allow(now time.Time) bool {
	if i.n == 0 {
		i.since = now
	}
	i.n++
	return i.n <= 32+int(now.Sub(i.since)/(50*time.Millisecond))
}
