package operations

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
	"glimpse/registry/base/meter"
	"glimpse/registry/base/vfs/gate"
	"glimpse/registry/image"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
)

// minPartRoom is the number of buffers that an upload may ask for, however small the cache is.
const minPartRoom = 16

// partSender is the consumer for stores that receive parts. It keeps the buffers of a part until the store has
// accepted it, because the driver may have to send it again.
type partSender struct {
	meter   *meter.Meter // may be nil
	p       *pipeline
	w       backends.PartWriter
	explain func(error) error // converts the errors of w
	size    int64             // of the current part
	next    chan int64
	held    []*block
	n       int64
	sending errgroup.Group
	failed  atomic.Bool

	allBytes *atomic.Int64 // of the parts that all uploads are sending
	spare    chunk.Lender  // may be nil

	// Parts whose blocks may still be in use, the oldest first. The reader of the body uses them.
	reading *heldPart
	parts   []*heldPart // before reading
	room    int64       // see acquire
}

// heldPart is a part of which the upload holds buffers.
type heldPart struct {
	size  int64          // within the quota of uploads; 0: the buffers are borrowed
	inUse sync.WaitGroup // blocks that consumers still use
}

func newPartSender(p *pipeline, w backends.PartWriter, a *attempt) *partSender {
	s := &partSender{p: p, w: w, meter: a.meter, explain: a.writeError, size: w.PartSize(), next: make(chan int64, 1)}
	s.allBytes = &a.s.partBytes
	if spare := a.s.buffers; spare != nil {
		s.spare = spare.Lend
	}
	w.FitParts(a.s.limits.SizeCap, int64(a.s.uploadQuota())*p.chunk*3/4) // leaves memory to other uploads
	s.next <- s.size
	return s
}

func (s *partSender) start(bufs ...[]byte) (wait func() error) {
	stored := s.w.StartPart(bufs...)
	return func() error {
		defer s.meter.Begin(meter.Store).End()
		return s.check(stored())
	}
}

// check ends the upload if a part has failed.
func (s *partSender) check(err error) error {
	if err = s.explain(err); err != nil {
		s.failed.Store(true)
		s.p.fail(err)
	}
	return err
}

// beginPart waits until the store is fast enough for another part.
func (s *partSender) beginPart(size, room int64) {
	s.w.AwaitRoom(size)
	if s.reading != nil {
		s.parts = append(s.parts, s.reading)
	}
	s.reading, s.room = &heldPart{}, room
}

// acquire waits for the buffers of the current part. Beyond one part and minPartRoom, the parts of all uploads must fit
// into room bytes. Further parts can only borrow the memory for optional work, for which no request waits.
func (p *pipeline) acquire(ctx context.Context, size int64) ([]chunk.Buffer, error) {
	s, n, sum := p.parts, int((size+p.chunk-1)/p.chunk), size
	if s == nil {
		return p.keep.AcquireBuffers(ctx, n)
	}
	for _, part := range s.parts {
		sum += part.size
	}
	for len(s.parts) > 0 && sum > minPartRoom*p.chunk && max(sum, s.allBytes.Load()+size) > s.room {
		if s.allBytes.Load()+size > s.room {
			if bufs := s.spare.Borrow(size); bufs != nil {
				s.reading.size = 0
				return bufs, nil
			}
		}
		s.parts[0].inUse.Wait()
		sum -= s.parts[0].size
		s.parts = s.parts[1:]
	}
	s.reading.size = size
	return p.keep.AcquireBuffers(ctx, n)
}

func (s *partSender) run(in <-chan *block) error {
	for b := range in {
		s.held, s.n = append(s.held, b), s.n+int64(b.size)
		if s.n == s.size {
			s.flush(true)
		}
	}
	if s.n > 0 {
		s.flush(s.p.whole.Load())
	}
	return s.sending.Wait()
}

// flush begins to send the collected part if send is true. Its buffers are released when the store has it.
func (s *partSender) flush(send bool) {
	held, size := s.held, s.held[0].part.size
	s.allBytes.Add(size)
	wait := func() error { return nil }
	if send && !s.failed.Load() {
		bufs := make([][]byte, len(held))
		for i, b := range held {
			bufs[i] = b.data
		}
		wait = s.start(bufs...)
	}
	s.sending.Go(func() error {
		err := wait()
		s.allBytes.Add(-size)
		for _, b := range held {
			s.p.done(b)
		}
		return err
	})
	s.held, s.n, s.size = nil, 0, s.w.PartSize()
	s.next <- s.size
}

// readParts reads the body part by part. It reserves all buffers of a part at once: so each part that has begun can
// end, and no upload waits for ever for buffers that others hold.
func (p *pipeline) readParts(ctx context.Context, a *attempt) error {
	for index := 0; ; {
		if p.size == a.u.Announced {
			_, _, err := p.fill(ctx, a, make([]byte, 1)) // the body should end here
			return err
		}
		var size int64
		select {
		case size = <-p.parts.next:
		case <-ctx.Done():
			return bodyError(ctx, ctx.Err())
		}
		part := size
		if a.u.Announced >= 0 {
			size = min(size, a.u.Announced-p.size)
		}
		room := int64(a.s.uploadQuota()) * p.chunk
		if size > room { // for a known size, the first part is the largest, so no byte was read yet
			return image.Errorf(image.TooLarge,
				"The store receives images in parts of %d bytes, but this node has memory for only %d.", size, room)
		}
		if a.s.sharesUploadQuota(a.st.ID) {
			room = room * 3 / 4 // the cache gives one store no more
		}
		// If these parts and those of the next upload hang, a third upload still finds room for a part.
		//
		if a.s.cache != nil {
			room -= max(part, minPartRoom*p.chunk) + part
		}
		p.parts.beginPart(size, room)
		bufs, err := p.acquire(ctx, size)
		if err != nil {
			return bodyError(ctx, err)
		}
		if end, err := p.receive(ctx, a, index, size, bufs); end || err != nil {
			return err
		}
		index += len(bufs)
	}
}

// CheckParts returns an error if the parts of a store don't fit into the upload quota of the cache.
func (s *Uploader) CheckParts() error {
	for _, st := range s.stores.All() {
		quota := int64(s.cache.UploadQuota()) * s.geometry.ChunkSize
		if err := CheckPart(st.ID, st.Backend.Caps().PartSize, quota, s.geometry); err != nil {
			return err
		}
	}
	return nil
}

// ErrPartsTooLarge ends the error of CheckPart if the memory is too small. Only another configuration helps.
var ErrPartsTooLarge = errors.New("increase cache.memory.size or use smaller parts")

// CheckPart returns an error if two parts of a store don't fit into the upload quota of the
// cache. Otherwise an upload could wait for ever for the memory of its next part.
func CheckPart(store string, part, quota int64, g chunk.Geometry) error {
	switch {
	case part%g.ChunkSize != 0:
		return fmt.Errorf("stores.%s: the part size of %d bytes must be a multiple of %d", store, part, g.ChunkSize)
	case part > quota/2:
		return fmt.Errorf("stores.%s: two parts of %d bytes do not fit into the %d bytes of memory for uploads: %w",
			store, part, quota, ErrPartsTooLarge)
	}
	return nil
}

// maxBufferTime is the time for which an upload may hold cache buffers that are not full.
const maxBufferTime = 10 * time.Second

// partBuffer receives one part of a body in buffers of the cache. A part is one chunk, or more if the store needs larger parts.
// If the client is slow, the data moves to a temporary file, so that other uploads can use the buffers. It moves back when the
// part is complete.
type partBuffer struct {
	p     *pipeline
	a     *attempt
	first int   // index of the first chunk
	size  int64 // size of the part in bytes

	mu   sync.Mutex     // not held while the upload waits for its client
	bufs []chunk.Buffer // one for each chunk; nil while the data is in the file
	sent []*block       // chunks that are hashed, or queued for it; the store still needs their data
	n    int64          // bytes received
	file *os.File       // nil if the client is fast enough
	over bool
}

// receive reads the part and passes its chunks to the consumers. It takes over bufs. end: the body has ended.
func (p *pipeline) receive(ctx context.Context, a *attempt, first int, size int64, bufs []chunk.Buffer) (end bool, err error) {
	g := &partBuffer{p: p, a: a, first: first, size: size, bufs: bufs}
	timer := time.AfterFunc(maxBufferTime, func() { g.spill(ctx) })
	defer timer.Stop()
	g.mu.Lock()
	defer g.mu.Unlock()
	defer g.close()
	for g.n < size && !end {
		piece := p.memory()
		piece = piece[:min(int64(len(piece)), size-g.n)]
		var n int
		g.mu.Unlock()
		n, end, err = p.fill(ctx, a, piece)
		g.mu.Lock()
		if err == nil {
			err = g.write(ctx, piece[:n])
		}
		if err == nil && !end && ctx.Err() != nil {
			err = bodyError(ctx, ctx.Err())
		}
		if err != nil {
			return end, err
		}
	}
	if g.bufs == nil && g.n > 0 {
		if err := g.reload(ctx); err != nil {
			return end, err
		}
	}
	g.send(g.n)
	return end, nil
}

func (g *partBuffer) write(ctx context.Context, b []byte) error {
	if g.bufs == nil {
		err := g.a.s.temp.WriteAt(ctx, g.file, b, g.n)
		g.n += int64(len(b))
		return fileError(err)
	}
	for len(b) > 0 {
		i, off := g.n/g.p.chunk, g.n%g.p.chunk
		k := copy(g.bufs[i].Bytes()[off:g.p.chunk], b)
		g.n += int64(k)
		b = b[k:]
	}
	g.send(g.n / g.p.chunk * g.p.chunk)
	return nil
}

// send passes the chunks before the offset end to the consumers, if they don't have them yet.
func (g *partBuffer) send(end int64) {
	for i := len(g.sent); int64(i)*g.p.chunk < end; i++ {
		data := g.chunk(i, end)
		b := &block{index: g.first + i, buf: g.bufs[i], data: data, size: len(data), last: true}
		g.sent = append(g.sent, b)
		g.p.send(b)
	}
}

// chunk returns the received data of a chunk; end is the number of bytes received of the part.
func (g *partBuffer) chunk(i int, end int64) []byte {
	return g.bufs[i].Bytes()[:min(g.p.chunk, end-int64(i)*g.p.chunk)]
}

// spill moves the data to a file and releases the buffers, unless the part is complete.
func (g *partBuffer) spill(ctx context.Context) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.over {
		return
	}
	if err := g.save(ctx); err != nil {
		g.a.s.log.Warn("a slow upload keeps its cache buffers, because its data could not be moved to a temporary file", "image", g.a.up.ImageID, "error", err)
		return
	}
	g.p.hashed.Wait()
	for _, b := range g.sent {
		b.buf, b.data = nil, nil
	}
	chunk.Release(g.bufs)
	g.bufs = nil
}

func (g *partBuffer) save(ctx context.Context) error {
	s := g.a.s
	if s.temp.Silence() > maxBufferTime { // else each part would wait for the timeout
		return gate.ErrSilent
	}
	f, err := s.temp.Get(ctx, func() (*os.File, error) {
		f, err := os.CreateTemp(s.tempDir, "glimpse-upload-")
		if err != nil {
			return nil, err
		}
		if err := os.Remove(f.Name()); err != nil { // the open file disappears with the process
			return nil, errors.Join(err, f.Close())
		}
		return f, nil
	}, func(late *os.File) { late.Close() })
	if err != nil {
		return err
	}
	g.file = f
	for i := 0; int64(i)*g.p.chunk < g.n; i++ {
		if err := s.temp.WriteAt(ctx, f, g.chunk(i, g.n), int64(i)*g.p.chunk); err != nil {
			return err
		}
	}
	return nil
}

// reload reads the part from the file into new buffers.
func (g *partBuffer) reload(ctx context.Context) error {
	bufs, err := g.p.acquire(ctx, g.n)
	if err != nil {
		return bodyError(ctx, err)
	}
	g.bufs = bufs
	for i := range bufs {
		if err := g.a.s.temp.ReadAt(ctx, g.file, g.chunk(i, g.n), int64(i)*g.p.chunk); err != nil {
			chunk.Release(bufs)
			g.bufs = nil
			return fileError(err)
		}
	}
	for i, b := range g.sent {
		b.buf, b.data = bufs[i], g.chunk(i, g.n)
	}
	return nil
}

func (g *partBuffer) close() {
	g.over = true
	if g.bufs != nil {
		chunk.Release(g.bufs[len(g.sent):])
	}
	if g.file != nil {
		g.a.s.temp.Go(func() { _ = g.file.Close() }) // its data is no longer needed
	}
}

func fileError(err error) error {
	if err == nil {
		return nil
	}
	return image.Wrap(image.Unavailable, fmt.Errorf("temporary file of a slow upload: %w", err), "The service has no room for slow uploads now.")
}

// commandBuffers is the number of chunks that all uploads of a command hold together. A command has no cache.
const commandBuffers = 32

func (s *Uploader) newWriter(token, store string, memoryOnly bool) chunk.Writer {
	if s.cache == nil {
		return memoryWriter{s.geometry.ChunkSize, s.commandMemory}
	}
	w := s.cache.NewWriter(token, memoryOnly)
	if shared, ok := w.(chunk.SharingWriter); ok && s.sharesUploadQuota(store) {
		shared.SetStore(store)
	}
	return w
}

// sharesUploadQuota reports whether uploads to other stores need buffers of the cache too.
func (s *Uploader) sharesUploadQuota(store string) bool {
	isOther := func(other origin.Store) bool { return other.ID != store && !other.ReadOnly }
	return s.cache != nil && slices.ContainsFunc(s.stores.All(), isOther)
}

// uploadQuota returns the number of buffers that all uploads may use together.
func (s *Uploader) uploadQuota() int {
	if s.cache == nil {
		return commandBuffers
	}
	return s.cache.UploadQuota()
}

// memoryWriter provides the buffers of an upload, and keeps no chunks.
type memoryWriter struct {
	size int64
	free *semaphore.Weighted
}

type memoryBuffer struct {
	data []byte
	free *semaphore.Weighted
}

func (b memoryBuffer) Bytes() []byte { return b.data }
func (b memoryBuffer) Release()      { b.free.Release(1) }

func (w memoryWriter) AcquireBuffers(ctx context.Context, n int) ([]chunk.Buffer, error) {
	if err := w.free.Acquire(ctx, int64(n)); err != nil {
		return nil, context.Cause(ctx)
	}
	list := make([]chunk.Buffer, n)
	for i := range list {
		list[i] = memoryBuffer{make([]byte, w.size), w.free}
	}
	return list, nil
}

func (memoryWriter) AddChunk(_ int, b chunk.Buffer, _ int, _ chunk.Digest, _ bool) { b.Release() }
func (memoryWriter) Publish(chunk.Object)                                          {}
func (memoryWriter) Cancel()                                                       {}
