package origin

import (
	"bytes"
	"context"
	"errors"
	"io"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/registry/pause"
)

const (
	// minHole is the number of chunks of zeros that a transfer leaves out. The data after them needs another request
	// to the store, which takes about as long as some chunks.
	minHole = 4
	// firstStream is the number of chunks that a transfer streams before it tries parallel requests again. The number
	// grows until a stream needs streamTime, so that the pauses between the streams cost little.
	firstStream, streamTime = 8, 4 * time.Second
	// narrowStream is the number of chunks after which a transfer that has given way may become wide again.
	narrowStream = 512
	// quotaTime is the period in which some stores count requests. The parallel requests may have used up this quota.
	quotaTime = time.Minute
)

// Lender returns a buffer without waiting, or nil.
type Lender func() chunk.Buffer

// Transfer is ReadAll for copies. It reads no chunks of zeros, so it finds no damage there. With the buffers of lend,
// which may be nil, it reads several chunks at the same time. The caller compares the data with its manifest.
func (s *Source) Transfer(ctx context.Context, r Resolved, lend Lender, w io.Writer) (n int64, err error) {
	t := &transfer{s: s, r: r, to: w, lend: lend, streamChunks: firstStream, ended: make(chan struct{}, 1)}
	if lend != nil {
		t.width = s.transferWidthOf(r)
	}
	t.fallback = backends.FallbackOf(r.Store.Backend)
	t.wide, t.giveWay = context.WithCancel(ctx)
	defer t.dropQueue()
	err = t.run(ctx)
	return t.written, err
}

// transfer writes the data of one location in order.
type transfer struct {
	s     *Source
	r     Resolved
	to    io.Writer
	lend  Lender
	width *transferWidth // nil: one request at a time

	fallback *backends.Fallback // may be nil
	wide     context.Context    // of the parallel requests; after its end, the transfer streams for some time
	giveWay  context.CancelFunc // ends wide
	gaveWay  time.Time

	queue        []*chunkRead  // not written yet; zeros fill the gaps
	ended        chan struct{} // one of the requests has ended
	lacksDigests bool          // the manifest is incomplete
	written      int64
	streamChunks int64
}

// chunkRead is the request for one chunk.
type chunkRead struct {
	off, n int64
	buf    chunk.Buffer
	done   chan struct{}
	err    error
}

func (t *transfer) run(ctx context.Context) error {
	s, r := t.s, t.r
	g, size := s.cfg.Geometry, r.Object.Size
	count := g.ChunkCount(size)
	var segment chunk.Segment
	isZero := func(i int) bool {
		if i == count || !r.Hashed {
			return false
		}
		if i%chunk.SegmentChunks == 0 {
			var err error
			if segment, err = s.Segment(ctx, r.Object.Key, i/chunk.SegmentChunks, count); err != nil {
				segment = nil // all chunks are read
			}
			t.lacksDigests = t.lacksDigests || segment == nil || !segment.IsComplete()
		}
		if segment == nil {
			return false
		}
		_, zero, _ := segment.Digest(i % chunk.SegmentChunks)
		return zero
	}
	var off int64 // the end of the last hole
	zeros := 0    // number of chunks of zeros directly before i
	for i := range count + 1 {
		if isZero(i) {
			zeros++
			continue
		}
		if zeros >= minHole {
			if err := t.request(ctx, off, g.ChunkOffset(i-zeros)); err != nil {
				return err
			}
			off = g.ChunkOffset(i)
		}
		zeros = 0
	}
	err := t.request(ctx, off, size)
	for err == nil && len(t.queue) > 0 {
		err = t.advance(ctx)
	}
	if err != nil {
		return err
	}
	return t.writeZerosUntil(ctx, size)
}

// request returns when all data of a range is written or in the queue.
func (t *transfer) request(ctx context.Context, off, end int64) (err error) {
	chunkSize := t.s.cfg.Geometry.ChunkSize
	for off < end && err == nil {
		switch {
		case t.width == nil:
			return t.stream(ctx, off, end-off)
		case len(t.queue) == 0 && t.isNarrow():
			n := min(narrowStream*chunkSize, end-off)
			err = t.stream(ctx, off, n)
			//mutate:replace TestTransferWidensAgain 2*quotaTime => 100*quotaTime
			if off += n; t.wide.Err() != nil && time.Since(t.gaveWay) > 2*quotaTime {
				t.wide, t.giveWay = context.WithCancel(ctx)
			}
		case !t.isNarrow() && t.start(t.wide, off, min(chunkSize, end-off)):
			off, t.streamChunks = off+chunkSize, firstStream
		case len(t.queue) > 0:
			err = t.advance(ctx)
		default:
			n, began := min(t.streamChunks*chunkSize, end-off), time.Now()
			err = t.stream(ctx, off, n)
			if off += n; time.Since(began) < streamTime {
				t.streamChunks += n / chunkSize
			}
		}
	}
	return err
}

// stream needs no buffer. The queue must be empty.
func (t *transfer) stream(ctx context.Context, off, n int64) error {
	if err := t.writeZerosUntil(ctx, off); err != nil {
		return err
	}
	for end := off + n; ; {
		mayRepeat := time.Since(t.gaveWay) < quotaTime
		out := &checkedWriter{Writer: t.to}
		got, err := t.s.ReadRange(ctx, t.r, t.written, end-t.written, out)
		t.written += got
		if !mayRepeat || out.hasFailed || !errors.Is(err, backends.ErrSlowDown) ||
			pause.For(ctx, min(time.Second+backends.RetryDelay(err), quotaTime)) != nil {
			return err
		}
	}
}

// checkedWriter tells the errors of the destination from those of the source.
type checkedWriter struct {
	io.Writer
	hasFailed bool
}

func (w *checkedWriter) Write(p []byte) (int, error) {
	n, err := w.Writer.Write(p)
	w.hasFailed = err != nil
	return n, err
}

func (t *transfer) isNarrow() bool { return t.wide.Err() != nil || t.fallback.IsNarrow() }

// dropQueue ends the parallel requests.
func (t *transfer) dropQueue() {
	t.giveWay()
	for _, c := range t.queue {
		<-c.done
		c.buf.Release()
	}
	t.queue = nil
}

// streamQueue reads the chunks of the queue again, with one request for each range between holes.
func (t *transfer) streamQueue(ctx context.Context) (err error) {
	rest := t.queue
	t.dropQueue()
	t.width.slowDown()
	t.gaveWay = time.Now()
	for len(rest) > 0 && err == nil {
		off, n := rest[0].off, int64(0)
		for ; len(rest) > 0 && rest[0].off == off+n; rest = rest[1:] {
			n += rest[0].n
		}
		err = t.stream(ctx, off, n)
	}
	return err
}

// start begins to read a chunk, if the store and the memory have room for it.
func (t *transfer) start(ctx context.Context, off, n int64) bool {
	if t.r.Store.Limited && t.s.accessOf(t.r.Store, t.r.Locator).isAwaited() { // downloads come first
		return false
	}
	request, ok := t.width.begin(len(t.queue))
	if !ok {
		return false
	}
	buf := t.lend()
	if buf == nil {
		t.width.end(request, 0)
		return false
	}
	//mutate:true TestTransferReadsEachByteOnceInParallel
	if t.r.Hashed && !t.lacksDigests {
		ctx = backends.WithCompared(ctx)
	}
	c := &chunkRead{off: off, n: n, buf: buf, done: make(chan struct{})}
	t.queue = append(t.queue, c)
	endExtra := func() {}
	if len(t.queue) > 1 {
		endExtra = t.fallback.AddExtra(t.giveWay)
	}
	once, store := t.r, *t.r.Store
	once.Store, store.Backend = &store, backends.WithoutRetries(store.Backend) // the stream has the retries
	go func() {
		defer close(c.done)
		defer endExtra()
		began := time.Now()
		_, c.err = t.s.ReadRange(ctx, once, off, n, bytes.NewBuffer(buf.Bytes()[:0]))
		var took time.Duration
		if c.err == nil && n == t.s.cfg.Geometry.ChunkSize {
			took = time.Since(began)
		}
		t.width.end(request, took)
		pause.Wake(t.ended)
	}()
	return true
}

// advance writes the first chunk of the queue. It returns earlier if there may be room for another request.
func (t *transfer) advance(ctx context.Context) error {
	c := t.queue[0]
	select {
	case <-t.ended:
		return nil
	case <-t.width.nextTurn():
		return nil
	case <-c.done: // the request ends with ctx
	}
	isRetryable := errors.Is(c.err, backends.ErrUnavailable) || errors.Is(c.err, io.ErrUnexpectedEOF)
	//mutate:false TestTransferStreamsAfterRefusal
	if ctx.Err() == nil && (isRetryable || c.err != nil && t.wide.Err() != nil) {
		return t.streamQueue(ctx)
	}
	t.queue = t.queue[1:]
	defer c.buf.Release()
	//mutate:false TestTransferEndsAtFirstError
	if c.err != nil {
		return c.err
	}
	if err := t.writeZerosUntil(ctx, c.off); err != nil {
		return err
	}
	return t.writeUntil(ctx, c.off+c.n, func() []byte { return c.buf.Bytes()[t.written-c.off:] })
}

var zeroPiece [pieceSize]byte

func (t *transfer) writeZerosUntil(ctx context.Context, end int64) error {
	return t.writeUntil(ctx, end, func() []byte { return zeroPiece[:] })
}

// writeUntil writes in pieces, as a stream does. next returns the data at t.written.
func (t *transfer) writeUntil(ctx context.Context, end int64, next func() []byte) error {
	for t.written < end {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		n, err := t.to.Write(next()[:min(end-t.written, pieceSize)])
		if t.written += int64(n); err != nil {
			return err
		}
	}
	return nil
}
