package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
)

// framesPerWrite limits the size of one write.
const framesPerWrite = 4

var writeBuffers = sync.Pool{New: func() any { return new([framesPerWrite * MaxFrameSize]byte) }}

// answerItem is the next part of an answer: a piece, another frame or an error. io.EOF marks
// the successful end.
type answerItem struct {
	t    FrameType
	head []byte
	data []byte
	p    chunk.Piece
	err  error
}

// release tells the producer that a piece is no longer in use.
func (v answerItem) release(used chan<- struct{}) {
	if v.t == FramePiece && v.err == nil {
		used <- struct{}{}
	}
}

// producer passes the parts of an answer to give, until the end or until give returns false.
// After each piece it must wait for a value on used: the piece is in use until then.
type producer func(ctx context.Context, give func(answerItem) bool, used <-chan struct{})

// produceRange returns a producer of the pieces of a range.
func (s *Server) produceRange(m Message) producer {
	return func(ctx context.Context, give func(answerItem) bool, used <-chan struct{}) {
		st, err := s.cfg.Local.OpenRange(ctx, m.Request, m.Off, m.N)
		if err != nil {
			give(answerItem{err: asRangeError(chunk.MaskEOF(err))})
			return
		}
		defer st.Close()
		//mutate:replace TestRequestsWorkWithAndWithoutTLS (st) => (st) && false
		for g := (answerItem{t: FrameOpened, head: EncodeOpened(cluster.IsPopular(st))}); give(g) && g.err == nil; {
			if g.t == FramePiece {
				<-used
			}
			g = answerItem{t: FramePiece}
			g.p, err = st.Next()
			//mutate:replace cluster/routing.TestOwnerThatCannotReachOnlyCopySendsReadersOn asRangeError(err) => err
			g.err = asRangeError(err)
			if p := g.p; g.err == nil && (p.Len <= 0 || !p.Zero && p.Len != int64(len(p.Data))) {
				g.err = fmt.Errorf("a piece with length %d and %d bytes of data: %w", p.Len, len(p.Data), chunk.ErrUnavailable)
			}
		}
	}
}

// asRangeError sends the client to another node if this node can't reach a third one. Only this node's link may be broken.
func asRangeError(err error) error {
	if errors.Is(err, cluster.ErrUnreachable) {
		return fmt.Errorf("%w: %w", cluster.ErrUnresolved, err)
	}
	return err
}

// writeAnswer sends the parts from g as frames.
func (s *Server) writeAnswer(w http.ResponseWriter, r *http.Request, m Message, g producer) {
	//mutate:replace TestStreamEndsWhenClientDisconnects r.Context() => context.WithoutCancel(r.Context())
	ctx, cancel := context.WithCancel(r.Context())
	out, used := make(chan answerItem), make(chan struct{})
	go func() {
		defer close(out)
		g(ctx, func(v answerItem) bool {
			select {
			case out <- v:
				return true
			case <-ctx.Done():
				return false
			}
		}, used)
	}()
	defer func() { // the producer must end before its request
		cancel()
		for v := range out {
			v.release(used)
		}
	}()
	buffer := writeBuffers.Get().(*[framesPerWrite * MaxFrameSize]byte)
	defer writeBuffers.Put(buffer)
	f := &frameWriter{s: s, w: w, rc: http.NewResponseController(w), buf: buffer[:0], encoder: PieceEncoder{Compress: m.AcceptsCompressed}, long: m.AcceptsLong}
	f.body = s.bodyOf(w, r)
	var release func()
	f.zstd, release = s.takeZstdEncoder(m)
	defer release()
	w.Header().Set("Content-Type", "application/octet-stream")
	if !s.sendItems(ctx, f, m, out, used) {
		s.counts.gone.Add(1)
	}
}

// sendItems reports whether the client received the end of the answer.
func (s *Server) sendItems(ctx context.Context, f *frameWriter, m Message, out <-chan answerItem, used chan<- struct{}) bool {
	beat := time.NewTimer(s.cfg.Heartbeat)
	defer beat.Stop()
	for f.err == nil {
		v, ok := s.waitForItem(ctx, f, out, beat)
		switch {
		case !ok:
			return false
		case errors.Is(v.err, io.EOF):
			f.add(FrameEnd, nil, nil)
			return f.flush()
		case v.err != nil && ctx.Err() != nil:
			return false
		case v.err != nil:
			s.counts.failed.Add(1)
			s.cfg.Log.Debug("a request ended with an error", slog.String("from", m.From), slog.Any("err", v.err))
			f.add(FrameError, EncodeError(v.err), nil)
			return f.flush()
		case v.t == FrameAnswer:
			f.add(FrameAnswer, nil, v.data)
			return f.flush()
		case v.t == FramePiece && !v.p.Zero && s.cfg.SendRate.Limit() > 0:
			f.addLimitedPiece(ctx, v.p)
			v.release(used)
		case v.t == FramePiece:
			f.addPiece(v.p)
			v.release(used)
		default:
			f.add(v.t, v.head, nil)
		}
	}
	return false
}

// waitForItem waits for the next part of the answer, and sends waiting frames meanwhile.
func (s *Server) waitForItem(ctx context.Context, f *frameWriter, out <-chan answerItem, beat *time.Timer) (v answerItem, ok bool) {
	select {
	case v, ok = <-out:
		return v, ok
	default:
	}
	if f.complete {
		beat.Reset(flushDelay)
		select {
		case v, ok = <-out:
			return v, ok
		case <-ctx.Done():
			return answerItem{}, false
		case <-beat.C:
		}
	}
	for f.flush() {
		beat.Reset(s.cfg.Heartbeat)
		select {
		case v, ok = <-out:
			return v, ok
		case <-ctx.Done():
			return answerItem{}, false
		case <-beat.C:
			s.counts.waits.Add(1)
			f.add(FrameWaiting, nil, nil)
		}
	}
	return answerItem{}, false
}

// frameWriter writes frames in batches. After an error it writes nothing.
type frameWriter struct {
	s       *Server
	w       http.ResponseWriter
	body    io.Writer // writes to w
	rc      *http.ResponseController
	buf     []byte
	encoder PieceEncoder
	zstd    *zstdEncoder // replaces encoder for data; may be nil
	long    bool         // the message accepts long pieces
	dirty   bool         // written but not flushed
	// complete is set if the client has received all data: a flush would only send the end of
	// an HTTP chunk.
	complete bool
	err      error
}

const (
	// minLongPiece is the size from which a piece is written without a copy. It is larger than the
	// buffers of net/http.
	minLongPiece = 16 << 10
	// flushDelay is the time for which a complete answer waits for the next piece.
	flushDelay = 5 * time.Millisecond
)

func (f *frameWriter) add(t FrameType, head, data []byte) {
	f.makeRoom()
	f.buf = AppendFrame(f.buf, t, head, data)
}

// addPiece writes p directly from its memory, or copies it into frames.
func (f *frameWriter) addPiece(p chunk.Piece) {
	if !p.Zero {
		f.s.counts.bytes.Add(p.Len)
	}
	for p.Len > 0 {
		f.makeRoom()
		if f.zstd == nil && f.long && !p.Zero && p.Len >= minLongPiece && f.encoder.skips(p) {
			f.writeLongPiece(p)
			return
		}
		p = f.encode(p)
	}
	f.write()
}

// encode adds one frame with the beginning of p to the buffer.
func (f *frameWriter) encode(p chunk.Piece) (rest chunk.Piece) {
	if f.zstd == nil || p.Zero {
		f.buf, rest = f.encoder.Append(f.buf, p)
		return rest
	}
	var err error
	f.buf, rest, err = f.zstd.append(f.buf, p)
	f.err = cmp.Or(f.err, err)
	return rest
}

func (f *frameWriter) writeLongPiece(p chunk.Piece) {
	f.buf = AppendLongPiece(f.buf, p)
	f.write()
	if f.err == nil {
		_, f.err = f.body.Write(p.Data)
		f.complete = true
	}
}

// makeRoom writes the buffer if it has no space for another frame.
func (f *frameWriter) makeRoom() {
	if cap(f.buf)-len(f.buf) < MaxFrameSize {
		f.write()
	}
}

func (f *frameWriter) write() {
	if f.err == nil && len(f.buf) > 0 {
		f.s.extendWriteDeadline(f.w)
		_, f.err = f.body.Write(f.buf)
		f.dirty, f.complete = true, false
	}
	f.buf = f.buf[:0]
}

// flush sends all frames and reports whether that succeeded.
func (f *frameWriter) flush() bool {
	f.write()
	if f.err == nil && f.dirty {
		f.err = f.rc.Flush()
		f.dirty, f.complete = false, false
	}
	return f.err == nil
}
