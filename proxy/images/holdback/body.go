package holdback

import (
	"context"
	"io"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
)

// body passes data on as far as its gate allows.
type body struct {
	from   chunk.Body
	gate   Gate
	check  Check
	ctx    context.Context
	cancel context.CancelFunc

	pos, allowed int64
	answer       chan answer // of the running question; nil: none runs
	err          error

	mu     sync.Mutex
	asking sync.WaitGroup
}

type answer struct {
	allowed int64
	err     error
}

// awaitAnswer asks the gate, unless a question runs. It returns after patience without an answer, too.
func (b *body) awaitAnswer(patience time.Duration) error {
	if b.err != nil {
		return b.err
	}
	if b.answer == nil {
		b.answer = b.ask(b.pos)
	}
	select {
	case a := <-b.answer:
		if b.answer, b.err = nil, a.err; a.err == nil {
			b.allowed = max(b.allowed, a.allowed)
		}
	case <-b.ctx.Done():
		b.err = context.Cause(b.ctx)
	case <-time.After(patience):
		//mutate:true TestEndFollowsOnlyAfterCheck
		if b.pos < b.gate.size-1 {
			b.allowed = b.pos + 1
		}
	}
	return b.err
}

func (b *body) ask(pos int64) chan answer {
	c := make(chan answer, 1)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ctx.Err() == nil {
		b.asking.Go(func() {
			allowed, err := b.gate.ask(b.ctx, b.check, pos)
			c <- answer{allowed, err}
		})
	}
	return c
}

// pass writes p to w, each part when it is allowed.
func (b *body) pass(w io.Writer, p []byte) (n int, err error) {
	if int64(len(p)) > b.gate.size-b.pos {
		return 0, chunk.ErrRange
	}
	for n < len(p) && err == nil {
		if b.pos >= b.allowed {
			err = b.awaitAnswer(trickleInterval)
			continue
		}
		var k int
		k, err = w.Write(p[n:][:min(int64(len(p)-n), b.allowed-b.pos)])
		n, b.pos = n+k, b.pos+int64(k)
	}
	return n, err
}

type writer struct {
	body *body
	to   io.Writer
}

func (w writer) Write(p []byte) (int, error) { return w.body.pass(w.to, p) }

func (b *body) WriteTo(w io.Writer) (int64, error) { return b.from.WriteTo(writer{b, w}) }

func (b *body) Read(p []byte) (int, error) {
	if b.err != nil {
		return 0, b.err
	}
	n, err := b.from.Read(p)
	if k, refusal := b.pass(io.Discard, p[:n]); refusal != nil {
		return k, refusal
	}
	return n, err
}

// Close ends a running call.
func (b *body) Close() error {
	b.mu.Lock()
	b.cancel()
	b.mu.Unlock()
	defer b.asking.Wait()
	return b.from.Close()
}
