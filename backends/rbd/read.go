//go:build ceph

package rbd

import (
	"context"
	"errors"
	"io"
	"sync"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
)

// blockSize is the size of one read or write. A block is within one RADOS object of the
// usual images.
const blockSize = 1 << 20

var blockPool = sync.Pool{New: func() any { return new([blockSize]byte) }}

// Open opens an image for reading. This does not prevent others from removing it.
func (s *Store) Open(ctx context.Context, at backends.Locator, validator string, off, n int64) (io.ReadCloser, error) {
	src, err := s.callBlocking(ctx, func() (*sharedImage, error) { return s.openShared(ctx, at, validator) }, (*sharedImage).release)
	if err != nil {
		return nil, err
	}
	end := off + n
	if n < 0 {
		end = max(off, src.version.size)
	}
	r := &reader{ctx: ctx, blocks: make(chan block), check: make(chan struct{}), checked: make(chan error, 1), stop: make(chan struct{})}
	if err := s.startCall(); err != nil {
		src.release()
		return nil, err
	}
	go func() {
		defer s.calls.Done()
		src.sendBlocks(r, off, end)
	}()
	return r, nil
}

// block is a part of an image, or the error that ends the read.
type block struct {
	buf  *[blockSize]byte
	data []byte
	last bool // the reader must confirm the snapshot before the end of this block
	err  error
}

// sendBlocks sends the blocks of a range to the reader r, and then releases the image.
func (src *sharedImage) sendBlocks(r *reader, off, end int64) {
	defer src.release()
	q := blockQueue{src: src, off: off, end: end}
	defer q.discard()
	defer close(r.blocks)
	for q.fill(r.ctx); len(q.pending) > 0; q.fill(r.ctx) {
		p := q.take()
		select {
		case r.blocks <- p:
		case <-r.stop:
			return
		case <-r.ctx.Done():
			return
		}
		if p.err != nil {
			return
		}
		if !p.last {
			continue
		}
		select {
		case <-r.check:
			r.checked <- translateError(src.checkSnapshot())
		case <-r.stop:
			return
		case <-r.ctx.Done():
			return
		}
	}
}

// readBlock reads one block.
func (src *sharedImage) readBlock(ctx context.Context, off, end int64) block {
	end = min(end, src.version.size)
	if off >= end {
		return block{err: io.ErrUnexpectedEOF}
	}
	if err := src.s.takeSlot(ctx, src.s.blocked); err != nil {
		return block{err: err}
	}
	defer func() { <-src.s.blocked }()
	want := min(end-off, blockSize-off%blockSize) // ends at the boundary of a RADOS object
	buf := blockPool.Get().(*[blockSize]byte)
	n, err := src.handle.image.ReadAt(buf[:want], off)
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	onlyZeros := src.checksOnlyZeros(ctx)
	//mutate:false TestComparedReadReturnsNoZerosOfRemovedImage
	if err == nil && onlyZeros && chunk.IsZero(buf[:n]) {
		err = src.checkSnapshot()
	}
	if err != nil {
		src.handle.store.dropShutOutCluster(src.handle.cluster, err)
		blockPool.Put(buf)
		return block{err: translateError(err)}
	}
	return block{buf: buf, data: buf[:n], last: off+want == end && !onlyZeros}
}

// reader receives blocks from sendBlocks. Only one goroutine may use it.
type reader struct {
	ctx     context.Context
	blocks  chan block
	check   chan struct{} // requests a check of the snapshot
	checked chan error
	stop    chan struct{}
	current block
	closed  bool
}

func (r *reader) Read(p []byte) (int, error) {
	if r.closed {
		return 0, errors.New("rbd: the reader is closed")
	}
	if r.ctx.Err() != nil {
		return 0, context.Cause(r.ctx)
	}
	if len(r.current.data) == 0 && r.current.err == nil {
		r.releaseBlock()
		select {
		case next, ok := <-r.blocks:
			if !ok {
				next.err = io.EOF
				if r.ctx.Err() != nil {
					next.err = context.Cause(r.ctx)
				}
			}
			r.current = next
		case <-r.ctx.Done():
			return 0, context.Cause(r.ctx)
		}
	}
	if r.current.err != nil {
		return 0, r.current.err
	}
	if r.current.last && len(p) >= len(r.current.data) {
		if r.current.err = r.confirmSnapshot(); r.current.err != nil {
			return 0, r.current.err
		}
	}
	n := copy(p, r.current.data)
	r.current.data = r.current.data[n:]
	return n, nil
}

// confirmSnapshot waits for a check of the snapshot. The reader calls it before it returns
// the last bytes.
func (r *reader) confirmSnapshot() error {
	select {
	case r.check <- struct{}{}:
	case <-r.ctx.Done():
		return context.Cause(r.ctx)
	}
	select {
	case err := <-r.checked:
		return err
	case <-r.ctx.Done():
		return context.Cause(r.ctx)
	}
}

func (r *reader) releaseBlock() {
	if r.current.buf != nil {
		blockPool.Put(r.current.buf)
		r.current = block{}
	}
}

// Close does not wait for a running call of librbd, which has its own memory.
func (r *reader) Close() error {
	if !r.closed {
		r.closed = true
		r.releaseBlock()
		close(r.stop)
	}
	return nil
}
