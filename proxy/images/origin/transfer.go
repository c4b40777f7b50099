package origin

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/registry/base/pause"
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

// ReadAll copies all data of one location to w. It checks stores, so it reads no cache, and never continues from
// another location. It reads several chunks at the same time if that helps.
func (rd *Reader) ReadAll(ctx context.Context, r Resolved, w io.Writer) (int64, error) {
	return rd.ReadRange(ctx, r, 0, r.Object.Size, w)
}

// ReadRange is ReadAll for n bytes from off.
func (rd *Reader) ReadRange(ctx context.Context, r Resolved, off, n int64, w io.Writer) (int64, error) {
	if n <= rd.geometry.ChunkSize {
		return rd.readOnce(ctx, r, off, n, w)
	}
	t := rd.newTransfer(ctx, r, off, w)
	defer t.dropQueue()
	if t.width != nil && pause.HasLimiter(ctx) {
		got, err := rd.readOnce(ctx, r, off, n, &pacedWriter{to: w})
		if !errors.Is(err, errSlowStream) {
			return got, err
		}
		t.written += got
	}
	err := t.finish(ctx, t.written, off+n)
	return t.written - off, err
}

// Transfer is ReadAll for copies. It reads no chunks of zeros, so it finds no damage there. The caller compares the
// data with its manifest.
func (rd *Reader) Transfer(ctx context.Context, r Resolved, w io.Writer) (int64, error) {
	t := rd.newTransfer(ctx, r, 0, w)
	defer t.dropQueue()
	t.isCompared = r.Hashed
	err := t.runWithHoles(ctx)
	return t.written, err
}

func (rd *Reader) newTransfer(ctx context.Context, r Resolved, off int64, w io.Writer) *transfer {
	t := &transfer{rd: rd, r: r, to: w, written: off, streamChunks: firstStream, ended: make(chan struct{}, 1)}
	t.width, t.fallback = rd.transferWidthOf(r), backends.FallbackOf(r.Store.Backend)
	t.wide, t.giveWay = context.WithCancel(ctx)
	return t
}

// transfer writes the data of one location in order.
type transfer struct {
	rd    *Reader
	r     Resolved
	to    io.Writer
	width *transferWidth // nil: one request at a time

	fallback *backends.Fallback // may be nil
	wide     context.Context    // of the parallel requests; after its end, the transfer streams for some time
	giveWay  context.CancelFunc // ends wide
	gaveWay  time.Time

	queue        []*chunkRead  // not written yet; zeros fill the gaps
	ended        chan struct{} // one of the requests has ended
	ahead        int           // see isFarAhead
	isCompared   bool          // see backends.WithCompared
	written      int64         // the offset of the next byte
	streamChunks int64
}

// chunkRead is the request for one chunk.
type chunkRead struct {
	off, n int64
	buf    chunk.Buffer
	done   chan struct{}
	err    error
}

// runWithHoles writes the whole object.
func (t *transfer) runWithHoles(ctx context.Context) error {
	r := t.r
	g, size := t.rd.geometry, r.Object.Size
	count := g.ChunkCount(size)
	var segment chunk.Segment
	isZero := func(i int) bool {
		if i == count || !r.Hashed {
			return false
		}
		if i%chunk.SegmentChunks == 0 {
			var err error
			if segment, err = t.rd.resolver.Segment(ctx, r.Object.Key, i/chunk.SegmentChunks, count); err != nil {
				segment = nil // all chunks are read
			}
			t.isCompared = t.isCompared && segment != nil && segment.IsComplete()
		}
		if segment == nil {
			return false
		}
		_, zero, _ := segment.Digest(i % chunk.SegmentChunks)
		return zero
	}
	mayJump := sync.OnceValue(func() bool { return t.hasRanges(ctx) })
	var off int64 // the end of the last hole
	zeros := 0    // number of chunks of zeros directly before i
	for i := range count + 1 {
		if isZero(i) {
			zeros++
			continue
		}
		if zeros >= minHole && (i == count || mayJump()) {
			if err := t.request(ctx, off, g.ChunkOffset(i-zeros)); err != nil {
				return err
			}
			off = g.ChunkOffset(i)
		}
		zeros = 0
	}
	if err := t.finish(ctx, off, size); err != nil {
		return err
	}
	return t.writeZerosUntil(ctx, size)
}

// hasRanges asks a web server for one byte. Without ranges, the server would send all earlier data again after a hole.
func (t *transfer) hasRanges(ctx context.Context) bool {
	if !t.r.Store.Traits.Anonymous {
		return true
	}
	var skipped bytes.Buffer
	_, err := t.rd.readOnce(backends.WithSkippedData(ctx, &skipped), t.r, 1, 1, io.Discard)
	return err == nil && skipped.Len() == 0
}

// finish writes the queue and a last range.
func (t *transfer) finish(ctx context.Context, off, end int64) error {
	err := t.request(ctx, off, end)
	for err == nil && len(t.queue) > 0 {
		err = t.advance(ctx)
	}
	return err
}

// request returns when all data of a range is written or in the queue.
func (t *transfer) request(ctx context.Context, off, end int64) (err error) {
	chunkSize := t.rd.geometry.ChunkSize
	for off < end && err == nil {
		switch {
		case t.width == nil:
			return t.stream(ctx, off, end-off)
		case len(t.queue) == 0 && t.isNarrow():
			n := min(narrowStream*chunkSize, end-off)
			err = t.stream(ctx, off, n)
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
		got, err := t.rd.readOnce(ctx, t.r, t.written, end-t.written, out)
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
	if t.r.Store.Limited && t.rd.health.accessOf(t.r.Store, t.r.Locator).isAwaited() { // downloads come first
		return false
	}
	if t.isFarAhead() {
		return false
	}
	request, ok := t.width.begin(len(t.queue))
	if !ok {
		return false
	}
	buf := t.rd.buffers.Lend()
	if buf == nil {
		t.width.end(request, 0)
		return false
	}
	//mutate:true TestTransferReadsEachByteOnceInParallel
	if t.isCompared {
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
		_, c.err = t.rd.readOnce(ctx, once, off, n, bytes.NewBuffer(buf.Bytes()[:0]))
		var took time.Duration
		if c.err == nil && n == t.rd.geometry.ChunkSize {
			took = time.Since(began)
		}
		t.width.end(request, took)
		pause.Wake(t.ended)
	}()
	return true
}

// isFarAhead reports whether further requests would only fill memory, because the destination is slower than the store.
// The queue grows while the destination waits for it. It shrinks again as soon as all its requests have ended.
func (t *transfer) isFarAhead() bool {
	switch {
	case !slices.ContainsFunc(t.queue, (*chunkRead).isRunning):
		t.ahead = MinTransferWidth
	case t.queue[0].isRunning():
		t.ahead = max(t.ahead, len(t.queue)+1)
	}
	return len(t.queue) >= t.ahead
}

func (c *chunkRead) isRunning() bool {
	select {
	case <-c.done:
		return false
	default:
		return true
	}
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
