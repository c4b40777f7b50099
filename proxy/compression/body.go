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
	codec      *codec
	object     chunk.Object
	plain      chunk.Body
	start, end int64
}

// NewBody compresses plain, which has n bytes of an object from off. coding is a result of Choose. Close closes plain.
func (s *Service) NewBody(ctx context.Context, coding Coding, o chunk.Object, off, n int64, plain chunk.Body) *Body {
	return &Body{service: s, ctx: ctx, codec: codecs[coding], object: o, plain: plain, start: off, end: off + n}
}

// WriteTo returns the number of uncompressed bytes.
func (b *Body) WriteTo(w io.Writer) (int64, error) {
	size := b.end - b.start
	f := &filter{Body: b, out: newChunkedWriter(w), sum: b.service.newChecksum(b.object, size, b.codec), pos: b.start}
	defer f.closeForm()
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
	out    *chunkedWriter
	sum    *checksum
	pos    int64      // in the object
	form   chunk.Form // replaces the rest of the current chunk; nil: the data is sent as it is
	header [8]byte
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
	if f.pos == formStart && formEnd <= f.end {
		f.findForm(index)
	}
	next := formEnd
	if f.pos < formStart {
		next = formStart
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
		f.writePlain(p)
	case f.pos < formEnd: // the form follows when all its data has passed the checks of the cache
		return len(p), nil
	default:
		defer f.closeForm()
		sent, err := f.form.WriteTo(f.out)
		if err != nil {
			return 0, err
		}
		s.saved.Add(formEnd - formStart - sent)
	}
	if err := f.out.flush(); err != nil {
		return 0, err
	}
	f.Passed.Store(f.pos - f.start)
	return len(p), nil
}

func (f *filter) findForm(index int) {
	s := f.service
	end := s.geometry.ChunkIndex(f.end)
	if f.end == f.object.Size {
		end = s.geometry.ChunkCount(f.end)
	}
	s.prepareForms(f.object, index, end, f.codec)
	if form, ok := s.awaitForm(f.ctx, f.object, index, f.codec); ok {
		if f.form = form; form.Len() == 0 {
			f.closeForm()
		}
	}
}

func (f *filter) closeForm() {
	if f.form != nil {
		_ = f.form.Close() // opened for reading only
		f.form = nil
	}
}

// writePlain leaves errors to the next flush.
func (f *filter) writePlain(p []byte) {
	for len(p) > 0 {
		n := min(len(p), maxPlainBlock)
		_, _ = f.out.Write(f.codec.plainBlock(f.header[:0], n))
		_, _ = f.out.Write(p[:n])
		p = p[n:]
	}
}

const (
	// maxHTTPChunk also limits what urllib3 reads at once, whatever its caller asks for.
	maxHTTPChunk = 64 << 10
	// chunkHeaderBytes is the length of the longest line before an HTTP chunk.
	chunkHeaderBytes = len("10000\r\n")
)

// chunkedWriter collects data and sends each HTTP chunk with one write. After an error, all calls return this error.
type chunkedWriter struct {
	to  io.Writer
	buf []byte // begins with space for the header
	err error
}

func newChunkedWriter(to io.Writer) *chunkedWriter {
	return &chunkedWriter{to: to, buf: make([]byte, chunkHeaderBytes, chunkHeaderBytes+maxHTTPChunk+len("\r\n"))}
}

func (w *chunkedWriter) Write(p []byte) (n int, _ error) {
	for n < len(p) && w.err == nil {
		space := chunkHeaderBytes + maxHTTPChunk - len(w.buf)
		k := min(len(p)-n, space)
		w.buf = append(w.buf, p[n:n+k]...)
		if n += k; k == space {
			_ = w.flush()
		}
	}
	return n, w.err
}

func (w *chunkedWriter) flush() error {
	if n := len(w.buf) - chunkHeaderBytes; n > 0 && w.err == nil {
		header := fmt.Sprintf("%x\r\n", n)
		w.buf = append(w.buf, "\r\n"...)
		b := w.buf[chunkHeaderBytes-len(header):]
		copy(b, header)
		_, w.err = w.to.Write(b)
		w.buf = w.buf[:chunkHeaderBytes]
	}
	return w.err
}
