package farstore

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/backends"
)

const (
	heartbeatInterval = time.Second
	// A call without data can go to another node. A transfer can't, so it waits longer for a silent peer.
	callSilence     = 8 * time.Second
	transferSilence = 45 * time.Second

	// A frame is the length of the message and that of the data, then the message as JSON, then the data. A frame without a
	// message is a heartbeat.
	frameHeader = 8
	maxMessage  = 256 << 10
	maxData     = 2 * blockSize
)

var errClosed = errors.New("the connection is closed")

// link exchanges messages over a connection. Only one goroutine may send and receive. The calling node closes the link
// first: a worker that closes a TCP connection with unread heartbeats could destroy its last message.
type link struct {
	conn    net.Conn
	in      chan message
	out     chan []byte
	silence atomic.Int64    // a time.Duration
	ctx     context.Context // ends with the connection, after all received messages were taken
	fail    context.CancelCauseFunc
	running sync.WaitGroup
}

func newLink(ctx context.Context, conn net.Conn, silence time.Duration) *link {
	l := &link{conn: conn, in: make(chan message), out: make(chan []byte, 1)}
	l.ctx, l.fail = context.WithCancelCause(ctx)
	l.silence.Store(int64(silence))
	l.running.Go(func() {
		// Only the text of the error is kept: io.EOF must not look like the end of an object.
		l.fail(fmt.Errorf("%w: the connection to the other node has ended: %s", backends.ErrUnavailable, l.readMessages().Error()))
	})
	l.running.Go(l.writeFrames)
	return l
}

func (l *link) close() {
	l.fail(errClosed)
	l.conn.Close()
	_ = l.conn.SetDeadline(time.Unix(1, 0)) // Close does not interrupt the streams of edge nodes
	l.running.Wait()
}

// Read reads from the connection, unless the peer is silent for too long.
func (l *link) Read(b []byte) (int, error) {
	//mutate:delete TestSilentWorkerEndsCall
	_ = l.conn.SetReadDeadline(time.Now().Add(time.Duration(l.silence.Load()))) // a closed connection fails below
	if l.ctx.Err() != nil {
		return 0, errClosed
	}
	return l.conn.Read(b)
}

func (l *link) readMessages() error {
	for {
		var header [frameHeader]byte
		if _, err := io.ReadFull(l, header[:]); err != nil {
			return err
		}
		textSize, dataSize := binary.BigEndian.Uint32(header[:]), binary.BigEndian.Uint32(header[4:])
		//mutate:replace TestDamagedFrameEndsRead dataSize > maxData => false
		if textSize > maxMessage || dataSize > maxData {
			return errors.New("a frame is too long")
		}
		body := make([]byte, textSize+dataSize)
		if _, err := io.ReadFull(l, body); err != nil {
			return err
		}
		if textSize == 0 {
			continue
		}
		m := message{data: body[textSize:]}
		if err := json.Unmarshal(body[:textSize], &m); err != nil {
			return err
		}
		select {
		case l.in <- m:
		case <-l.ctx.Done():
			return errClosed
		}
	}
}

// writeFrames drops all frames after an error. The reader then reports the failure, after the last messages of the peer.
func (l *link) writeFrames() {
	tick := time.Tick(heartbeatInterval)
	for failed := false; ; {
		var frame []byte
		select {
		case frame = <-l.out:
		case <-tick:
			//mutate:delete TestSlowStoreAndSlowClientEndNoCall
			frame = make([]byte, frameHeader)
		case <-l.ctx.Done():
			return
		}
		if !failed && frame != nil {
			_, err := l.conn.Write(frame)
			failed = err != nil
		}
	}
}

// send queues a message. It passes the messages that arrive meanwhile to received, so that the link notices a silent peer.
func (l *link) send(ctx context.Context, m message, received func(message)) error {
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}
	frame := make([]byte, frameHeader, frameHeader+len(text)+len(m.data))
	binary.BigEndian.PutUint32(frame, uint32(len(text)))
	binary.BigEndian.PutUint32(frame[4:], uint32(len(m.data)))
	frame = append(append(frame, text...), m.data...)
	in := l.in
	if received == nil {
		in = nil
	}
	for {
		select {
		case l.out <- frame:
			return nil
		case m := <-in:
			received(m)
		case <-l.ctx.Done():
			return context.Cause(l.ctx)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (l *link) receive(ctx context.Context) (message, error) {
	select {
	case m := <-l.in:
		return m, nil
	case <-l.ctx.Done():
		return message{}, context.Cause(l.ctx)
	case <-ctx.Done():
		return message{}, context.Cause(ctx)
	}
}
