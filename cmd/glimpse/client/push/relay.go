package push

import (
	"context"
	"io"
	"sync"
	"time"
)

const (
	// blockSize is the data that is compressed at once. Smaller blocks shrink less.
	blockSize = 1 << 20
	// maxFillTime ends a block of a slow pipe early, because a load balancer closes a silent connection.
	maxFillTime = 100 * time.Millisecond
)

// relay passes blocks from one goroutine to another. When put returns, the receiver no longer needs the previous
// block. So the sender takes turns with two buffers.
type relay struct {
	ctx    context.Context // ends the waits of put and Read
	blocks chan block
	rest   block // that the receiver has not taken yet
}

// block is data, and the error that follows it.
type block struct {
	data []byte
	err  error
}

func newRelay(ctx context.Context) *relay { return &relay{ctx: ctx, blocks: make(chan block)} }

// put reports whether the receiver has taken the block.
func (r *relay) put(b block) bool {
	select {
	case r.blocks <- b:
		return true
	case <-r.ctx.Done():
		return false
	}
}

// take returns the next block. The end of ctx loses no data, and a later call gets it.
func (r *relay) take(ctx context.Context) block {
	if r.rest.err != nil {
		return block{err: r.rest.err}
	}
	select {
	case b := <-r.blocks:
		r.rest.err = b.err
		return b
	case <-ctx.Done():
		return block{err: context.Cause(ctx)}
	}
}

// Read implements io.Reader.
func (r *relay) Read(p []byte) (int, error) {
	for len(r.rest.data) == 0 {
		b := r.take(r.ctx)
		if r.rest.data = b.data; len(b.data) == 0 && b.err != nil {
			return 0, b.err
		}
	}
	n := copy(p, r.rest.data)
	r.rest.data = r.rest.data[n:]
	return n, nil
}

// readAhead reads and hashes the next block while the receiver compresses the current one. It ends with ctx.
func readAhead(ctx context.Context, from io.Reader, owner *sync.WaitGroup) *relay {
	r := newRelay(ctx)
	owner.Go(func() {
		for buf, other := make([]byte, blockSize), make([]byte, blockSize); ; buf, other = other, buf {
			var n int
			var err error
			for began := time.Now(); n < len(buf) && err == nil && time.Since(began) < maxFillTime; {
				var k int
				k, err = from.Read(buf[n:])
				n += k
			}
			if !r.put(block{buf[:n], err}) || err != nil {
				return
			}
		}
	})
	return r
}
