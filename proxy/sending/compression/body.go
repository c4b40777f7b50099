package compression

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"glimpse/cachestore/chunk"
)

// Body is a compressed response body, in the chunked encoding of HTTP without its last chunk. Only WriteTo can read it.
type Body struct {
	Passed atomic.Int64 // bytes of the uncompressed data that the client has got

	service    *Service
	ctx        context.Context
	client     Client
	codec      *codec
	object     chunk.Object
	plain      chunk.Body
	start, end int64
}

// Client is the receiver of a Body.
type Client struct {
	Coding  Coding // a result of Choose
	Address string // for the tally
	Meter   Meter
	// ReadsInTurn says that the client requests many ranges on one connection. Its earlier responses then count as the
	// probe.
	ReadsInTurn bool
}

// NewBody compresses plain, which has n bytes of an object from off. Close closes plain.
func (s *Service) NewBody(ctx context.Context, c Client, o chunk.Object, off, n int64, plain chunk.Body) *Body {
	return &Body{service: s, ctx: ctx, client: c, codec: codecs[c.Coding], object: o, plain: plain, start: off, end: off + n}
}

// WriteTo returns the number of uncompressed bytes.
func (b *Body) WriteTo(w io.Writer) (int64, error) {
	size := b.end - b.start
	f := &filter{Body: b, out: newChunkedWriter(w), sum: b.service.newChecksum(b.object, size, b.codec), pos: b.start}
	f.link = newLink(b.client.Meter, b.service.geometry.ChunkSize)
	if b.client.ReadsInTurn {
		f.link.older = Delivery{}
	}
	defer f.finish()
	if err := f.sum.reach(f.pos); err != nil {
		return 0, err
	}
	_, _ = f.out.Write(b.codec.begin(nil, size)) // the next flush returns the error
	_, err := b.plain.WriteTo(f)
	//mutate:false TestBodyOfAnotherLengthHasNoEnd
	if err == nil && f.pos != b.end {
		err = fmt.Errorf("the body ended at %d of %d bytes", f.pos-b.start, size)
	}
	//mutate:true TestFailedBodyHasNoEnd
	if err == nil {
		_, _ = f.out.Write(b.codec.end(nil, f.sum.hash, size))
		err = f.out.flush()
	}
	return b.Passed.Load(), err
}

func (b *Body) Read([]byte) (int, error) { return 0, errors.ErrUnsupported }

// Close ends a running WriteTo, if the context has ended too.
func (b *Body) Close() error { return b.plain.Close() }

// filter receives the uncompressed data.
type filter struct {
	*Body
	out       *chunkedWriter
	sum       *checksum
	pos       int64      // in the object
	form      chunk.Form // replaces the rest of the current chunk; nil: the data is sent as it is
	formStart int64

	link       link
	probing    bool // the start of the current chunk measures the connection
	saved      int64
	fast, lost int // chunks without a form: the form would have come too late, or the cache has lost it
}

// finish counts the download, and leaves the chunks that it has not waited for to the background.
func (f *filter) finish() {
	f.closeForm()
	s := f.service
	if f.fast > 0 {
		s.compressLater(f.object, f.codec)
	}
	switch {
	case float64(f.saved) >= minSavings*float64(f.pos-f.start):
		s.tally.Use()
	case f.lost > f.fast:
		s.Skip(SmallCache, f.client.Address)
	case f.fast > 0:
		s.Skip(FastConnection, f.client.Address)
	default:
		s.Skip(DoesNotShrink, f.client.Address)
	}
}

func (f *filter) Write(p []byte) (n int, err error) {
	if int64(len(p)) > f.end-f.pos {
		return 0, errors.New("the body is longer than its range")
	}
	for n < len(p) && err == nil {
		var k int
		k, err = f.pass(p[n:])
		n += k
	}
	return n, err
}

// pass handles the start of p, up to the place where a form begins or ends.
func (f *filter) pass(p []byte) (n int, err error) {
	s, g := f.service, f.service.geometry
	index := g.ChunkIndex(f.pos)
	formStart := g.ChunkOffset(index) + s.plainBytes()
	formEnd := g.ChunkOffset(index) + g.ChunkLen(index, f.object.Size)
	probeEnd := g.ChunkOffset(index) + s.probeBytes()
	if f.pos == formStart && formEnd <= f.end || f.pos == probeEnd && f.probing {
		f.findForm(index)
	}
	next := formEnd
	if f.pos < formStart {
		next = formStart
	} else if f.probing {
		next = probeEnd
	}
	p = p[:min(int64(len(p)), next-f.pos)]
	f.sum.add(p)
	if f.pos += int64(len(p)); f.pos == formEnd {
		if err := f.sum.reach(f.pos); err != nil {
			return 0, err
		}
	}
	switch {
	case f.form == nil:
		f.out.writePlain(f.codec, p)
	case f.pos < formEnd: // the form follows when all its data has passed the checks of the cache
		return len(p), nil
	default:
		defer f.closeForm()
		sent, err := f.form.WriteTo(f.out)
		if err != nil {
			return 0, err
		}
		f.saved += formEnd - f.formStart - sent
		s.saved.Add(formEnd - f.formStart - sent)
	}
	if err := f.out.flush(); err != nil {
		return 0, err
	}
	f.Passed.Store(f.pos - f.start)
	return len(p), nil
}

// findForm sets the form for the rest of the chunk, if the cache has it or waiting for it pays.
func (f *filter) findForm(index int) {
	s, afterProbe := f.service, f.probing
	f.probing = false
	f.link.update()
	form, ok := s.openForm(f.ctx, f.object, index, f.codec)
	if ok {
		f.prepareForms(index + 1)
	} else if f.awaitForm(index) {
		form, ok = s.openForm(f.ctx, f.object, index, f.codec)
	}
	if !ok {
		return
	}
	f.form, f.formStart = form, f.pos
	if afterProbe {
		f.form, ok = s.skipProbe(form, jobID{f.object.Key, index, f.codec})
	}
	left := s.geometry.ChunkOffset(index) + s.geometry.ChunkLen(index, f.object.Size) - f.pos
	if !ok || form.Len() == 0 || int64(f.form.Len()) >= left {
		f.closeForm()
	}
}

// awaitForm waits for a missing form where that delivers the chunk sooner. It returns true if the form may be there now.
func (f *filter) awaitForm(index int) bool {
	s, c := f.service, f.codec
	//mutate:false TestSmallCacheCausesNoRepeatedCompression
	if s.cache.HasLostForm(f.object, index, c.kind) {
		f.lost++
		return false
	}
	ctx, cancel := context.WithTimeout(f.ctx, s.patience)
	defer cancel()
	// Data that trickles in from the image store would pass every connection at once, and make it look fast.
	if s.awaitChunk(ctx, f.object, index) != nil {
		f.fast++
		return false
	}
	switch {
	case s.hasConstantForm(f.object, index):
	case !f.isMeasured() && s.geometry.ChunkLen(index, f.object.Size) > s.probeBytes():
		f.probing = true
		return false
	//mutate:false TestOnlySlowConnectionsWaitForCompression
	case !f.waitingPays(index):
		f.fast++
		return false
	default:
		s.startJob(f.object, index, c)
		f.prepareForms(index + 1)
		if s.awaitJob(ctx, f.object, index, c); ctx.Err() != nil {
			f.fast++
		}
	}
	return true
}

// prepareForms starts the jobs for the next chunks from first on, so that they run while a slow client reads.
func (f *filter) prepareForms(first int) {
	s, c := f.service, f.codec
	for i := first; i < min(f.endIndex(), first+cap(s.workers)); i++ {
		if s.needsJob(f.object, i, c) && f.waitingPays(i) {
			s.startJob(f.object, i, c)
		}
	}
}

// endIndex returns the first chunk that the client does not need whole.
func (f *filter) endIndex() int {
	if f.end == f.object.Size {
		return f.service.geometry.ChunkCount(f.end)
	}
	return f.service.geometry.ChunkIndex(f.end)
}

func (f *filter) closeForm() {
	if f.form != nil {
		_ = f.form.Close() // opened for reading only
		f.form = nil
	}
}
