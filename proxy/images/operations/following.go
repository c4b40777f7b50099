package operations

import (
	"context"
	"io"
	"sync"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
)

// followingBody continues at another location when its own location leaves the image.
type followingBody struct {
	ctx      context.Context
	cancel   context.CancelFunc
	s        *Downloader
	copies   origin.Copies
	pos, end int64

	mu   sync.Mutex // for Close, which any goroutine may call
	body chunk.Body
}

func newFollowingBody(
	ctx context.Context, s *Downloader, c origin.Copies, body chunk.Body, off, n int64,
) *followingBody {
	b := &followingBody{s: s, copies: c, pos: off, end: off + n, body: body}
	b.ctx, b.cancel = context.WithCancel(ctx)
	return b
}

func (b *followingBody) Read(p []byte) (int, error) {
	for {
		n, err := b.body.Read(p)
		b.pos += int64(n)
		if err == nil || !b.follow(err) {
			return n, err
		}
		if n > 0 {
			return n, nil
		}
	}
}

// WriteTo passes w on as it is, so that the cache can still send without a copy.
func (b *followingBody) WriteTo(w io.Writer) (int64, error) {
	for start := b.pos; ; {
		n, err := b.body.WriteTo(w)
		b.pos += n
		if err == nil || !b.follow(err) {
			return b.pos - start, err
		}
	}
}

// follow reports whether the rest of the range is open at another location.
func (b *followingBody) follow(cause error) bool {
	// With chunk.WithEarlyBytes, the manifest has not proven a partial chunk.
	if b.pos == b.end || b.copies.Hashed && b.pos%b.s.geometry.ChunkSize != 0 {
		return false
	}
	next, ok := b.copies.FindSuccessor(b.ctx, cause, b.s.registry.Get)
	if !ok {
		return false
	}
	_ = b.body.Close() // the next reader may need its buffers
	body, err := b.s.cache.Open(b.ctx, next.Object, b.pos, b.end-b.pos)
	if err != nil {
		return false
	}
	b.mu.Lock()
	b.copies, b.body = next, body
	b.mu.Unlock()
	if b.ctx.Err() != nil { // Close may have seen the former body
		_ = body.Close()
		return false
	}
	return true
}

func (b *followingBody) Close() error {
	b.cancel()
	b.mu.Lock()
	body := b.body
	b.mu.Unlock()
	return body.Close()
}
