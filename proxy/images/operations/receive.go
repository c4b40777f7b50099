package operations

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/formats/inspect"
	"glimpse/registry/image"

	"golang.org/x/sync/errgroup"
)

const (
	// ahead is the number of chunks that the body may be read ahead of the slowest consumer.
	ahead = 2
	// bufferWait is the longest wait for a cache buffer, because slow clients may hold them for long. After it, the
	// chunk goes to the store only.
	bufferWait = 100 * time.Millisecond
	// privateBytes is the memory that each upload has in addition to cache buffers.
	privateBytes = 128 << 10
)

// received has the results of reading a body.
type received struct {
	size     int64
	md5      string
	key      chunk.Key // content key, with the hash of the data
	late     bool      // the queue of package hashing computes the hashes of the record
	manifest [][]byte
	format   inspect.Result
	tables   *inspect.Tables // nil unless the file must be whole
	virtual  *int64
	verified bool // the image is signed, and the signature is right
}

// receive reads the body once. Each consumer has its own goroutine and reads the same
// buffers. After all consumers have finished with a buffer, it goes to the cache.
func (a *attempt) receive(ctx context.Context) (received, error) {
	tables := a.u.newTables(ctx) // they outlive this call
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	p := newPipeline(a, tables, cancel)
	var g errgroup.Group
	for i, c := range p.consumers {
		g.Go(func() error { return c(p.in[i]) })
	}
	g.Go(func() error {
		err := p.read(ctx, a)
		p.end(err == nil)
		return err
	})
	err := g.Wait()
	if err == nil && a.u.Announced >= 0 && p.size != a.u.Announced {
		err = image.Errorf(image.Invalid, "The body has %d bytes, %d were announced.", p.size, a.u.Announced)
	}
	if err == nil && a.expected != "" {
		err = a.expected.Check(image.SumOf(p.compared))
	}
	if err != nil {
		return received{}, err
	}
	return p.result(), nil
}

// read reads the body chunk by chunk and passes the chunks to the consumers.
func (p *pipeline) read(ctx context.Context, a *attempt) error {
	if p.parts != nil {
		return p.readParts(ctx, a)
	}
	for index := 0; ; index++ {
		if skipped, err := p.skipHole(ctx, a, index); err != nil {
			return err
		} else if skipped {
			continue
		}
		buf, err := a.buffer(ctx)
		if err != nil {
			return bodyError(ctx, err)
		}
		take := p.readPrivately
		if buf != nil {
			take = func(ctx context.Context, a *attempt, index int) (bool, error) {
				return p.receive(ctx, a, index, p.chunk, []chunk.Buffer{buf})
			}
		}
		if end, err := take(ctx, a, index); end || err != nil {
			return err
		}
		if ctx.Err() != nil {
			return bodyError(ctx, ctx.Err())
		}
	}
}

// skipHole passes a chunk of zeros to the consumers without reading it, if the body knows that it is one.
func (p *pipeline) skipHole(ctx context.Context, a *attempt, index int) (skipped bool, err error) {
	body, ok := a.u.Body.(*diskBody)
	if !ok {
		return false, nil
	}
	n, err := body.skipHole()
	if err != nil || ctx.Err() != nil {
		return false, bodyError(ctx, err)
	}
	if n == 0 {
		return false, nil
	}
	if p.zeros == nil {
		p.zeros = make([]byte, p.chunk)
	}
	p.size += n
	p.send(&block{index: index, data: p.zeros[:n], size: int(n), last: true, hole: true})
	return true, a.fits(ctx, p.size)
}

var errNoFreeBuffer = errors.New("the cache has no free buffer")

// buffer returns nil if the cache has no free buffer in time.
func (a *attempt) buffer(ctx context.Context) (chunk.Buffer, error) {
	soon, cancel := context.WithTimeoutCause(ctx, bufferWait, errNoFreeBuffer)
	defer cancel()
	bufs, err := a.keep.AcquireBuffers(soon, 1)
	switch {
	case err == nil:
		return bufs[0], nil
	case errors.Is(err, errNoFreeBuffer) && ctx.Err() == nil:
		return nil, nil
	}
	return nil, err
}

// memory returns the upload's own buffer.
func (p *pipeline) memory() []byte {
	if p.private == nil {
		p.private = make([]byte, min(privateBytes, p.chunk))
	}
	return p.private
}

// readPrivately reads a chunk in pieces through the upload's own buffer.
func (p *pipeline) readPrivately(ctx context.Context, a *attempt, index int) (end bool, err error) {
	memory := p.memory()
	for left := p.chunk; left > 0 && !end; {
		var n int
		if n, end, err = p.fill(ctx, a, memory[:min(left, int64(len(memory)))]); err != nil {
			return end, err
		}
		left -= int64(n)
		if n == 0 && left == p.chunk {
			return end, nil // the previous chunk was the last one
		}
		b := &block{index: index, data: memory[:n], size: n, last: end || left == 0, over: make(chan struct{})}
		p.send(b)
		<-b.over
	}
	return end, nil
}

// fill reads until the buffer is full, or to the end of the body. Only io.EOF itself marks that end: a cut body has
// an error that wraps io.ErrUnexpectedEOF, which io.ReadFull also returns for a short one.
func (p *pipeline) fill(ctx context.Context, a *attempt, to []byte) (n int, end bool, err error) {
	for n < len(to) && err == nil {
		var k int
		k, err = a.u.Body.Read(to[n:])
		n += k
	}
	if n == len(to) && !isEndOfBody(err) {
		err = nil // the next read returns the error again
	}
	//mutate:replace proxy/api.TestInterruptedChunkedUploadLeavesNothing isEndOfBody(err) => isEndOfBody(err) || errors.Is(err, io.ErrUnexpectedEOF)
	end = isEndOfBody(err)
	if err != nil && !end {
		return n, end, bodyError(ctx, err)
	}
	p.size += int64(n)
	return n, end, a.fits(ctx, p.size)
}

func isEndOfBody(err error) bool {
	return err == io.EOF //nolint:errorlint // an error that wraps it is no end
}

// fits returns an error if the body is larger than allowed or announced.
func (a *attempt) fits(ctx context.Context, size int64) error {
	if size > a.s.limits.SizeCap {
		return tooLarge(a.s.limits)
	}
	if a.u.Announced >= 0 && size > a.u.Announced {
		return image.Errorf(image.Invalid, "The body has more than the %d bytes that were announced.", a.u.Announced)
	}
	//mutate:replace TestUploadOfUnknownSizeStopsAtTheQuota a.space.Grow(ctx, size) => nil
	return a.space.Grow(ctx, size)
}

// bodyError returns the reason why the body could not be read: the cause of the context's end, if that came first.
func bodyError(ctx context.Context, err error) error {
	err = cmp.Or(context.Cause(ctx), err)
	if _, ok := errors.AsType[*image.Error](err); ok {
		return err
	}
	return image.Wrap(image.Invalid, err, "The body could not be read to its end.")
}
