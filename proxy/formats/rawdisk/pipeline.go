package rawdisk

import (
	"context"
	"fmt"
	"io"
	"runtime/debug"
	"sync"
)

const (
	// maxPending is the number of parts of a response that are read at the same time.
	maxPending = 4
	// maxAhead limits the parts of all responses that are in memory before their client needs them. A part has at
	// most 256 KiB.
	maxAhead = 256
)

// pipeline reads the parts of a response, and some of them ahead. So several processors decode the same disk, and
// the image store sends several chunks at the same time.
type pipeline struct {
	cache  *Cache
	ctx    context.Context
	cancel context.CancelFunc
	read   func(ctx context.Context, i int64) ([][]byte, error)
	free   func(data [][]byte) // called after the last use of a part; may be nil
	count  int64               // of parts

	mu      sync.Mutex // held by take
	started int64
	pending []chan part
	current part
	running sync.WaitGroup
}

type part struct {
	data    [][]byte
	err     error
	isAhead bool // counts for maxAhead
}

// take returns the next part. It is valid until the next call. The error is io.EOF after the last part.
func (p *pipeline) take() ([][]byte, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.release(p.current)
	p.current = part{}
	for len(p.pending) < maxPending && p.started < p.count {
		isAhead := len(p.pending) > 0
		if isAhead && !p.cache.ahead.TryAcquire(1) {
			break
		}
		i, to := p.started, make(chan part, 1)
		p.started, p.pending = p.started+1, append(p.pending, to)
		p.running.Go(func() {
			data, err := p.readRecovered(i)
			to <- part{data, err, isAhead}
		})
	}
	if len(p.pending) == 0 {
		return nil, io.EOF
	}
	p.current = <-p.pending[0] // the read ends with ctx
	p.pending = p.pending[1:]
	return p.current.data, p.current.err
}

// readRecovered converts a panic to an error, because it would end the process.
func (p *pipeline) readRecovered(i int64) (data [][]byte, err error) {
	defer func() {
		if why := recover(); why != nil {
			err = fmt.Errorf("panic: %v\n%s", why, debug.Stack())
		}
	}()
	return p.read(p.ctx, i)
}

func (p *pipeline) release(r part) {
	if r.isAhead {
		p.cache.ahead.Release(1)
	}
	if r.data != nil && p.free != nil {
		p.free(r.data)
	}
}

// close ends running reads and waits for them. Any goroutine may call it, more than once.
func (p *pipeline) close() {
	p.cancel()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running.Wait()
	for _, from := range p.pending {
		p.release(<-from)
	}
	p.release(p.current)
	p.pending, p.current, p.started = nil, part{}, p.count
}
