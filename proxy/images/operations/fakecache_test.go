package operations

import (
	"bytes"
	"context"
	"sync"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin/origintest"
)

// fakeCache keeps the published chunks of uploads. It does not cache reads.
type fakeCache struct {
	origintest.Cache

	mu        sync.Mutex
	out, most int // buffers in use, and their maximum
	published map[chunk.Key]map[int][]byte
}

func newFakeCache() *fakeCache { return &fakeCache{published: map[chunk.Key]map[int][]byte{}} }

func (c *fakeCache) lent() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.out
}

func (c *fakeCache) UploadQuota() int { return 8 }

func (c *fakeCache) NewWriter(string, bool) chunk.Writer {
	return &fakeWriter{c: c, kept: map[int][]byte{}}
}

type fakeWriter struct {
	c    *fakeCache
	kept map[int][]byte
}

type fakeBuffer struct {
	c *fakeCache
	b []byte
}

func (b *fakeBuffer) Bytes() []byte { return b.b }
func (b *fakeBuffer) Release() {
	b.c.mu.Lock()
	defer b.c.mu.Unlock()
	b.c.out--
}

func (w *fakeWriter) AcquireBuffers(ctx context.Context, n int) (list []chunk.Buffer, err error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	w.c.mu.Lock()
	defer w.c.mu.Unlock()
	for range n {
		w.c.out++
		w.c.most = max(w.c.most, w.c.out)
		list = append(list, &fakeBuffer{w.c, make([]byte, geometry.ChunkSize)})
	}
	return list, nil
}

func (w *fakeWriter) AddChunk(index int, b chunk.Buffer, n int, _ chunk.Digest, _ bool) {
	w.kept[index] = bytes.Clone(b.Bytes()[:n])
	b.Release()
}

func (w *fakeWriter) Publish(o chunk.Object) {
	w.c.mu.Lock()
	defer w.c.mu.Unlock()
	w.c.published[o.Key] = w.kept
}

func (w *fakeWriter) Cancel() { w.kept = nil }

// scarce is a cache that serves every second request for a buffer. The others wait until
// their context ends.
type scarce struct {
	*fakeCache
	asked int
}

func (c *scarce) NewWriter(token string, memoryOnly bool) chunk.Writer {
	return &scarceWriter{c.fakeCache.NewWriter(token, memoryOnly), c}
}

type scarceWriter struct {
	chunk.Writer
	c *scarce
}

func (w *scarceWriter) AcquireBuffers(ctx context.Context, n int) ([]chunk.Buffer, error) {
	if w.c.asked++; w.c.asked%2 == 1 {
		return w.Writer.AcquireBuffers(ctx, n)
	}
	<-ctx.Done()
	return nil, context.Cause(ctx)
}
