package operations

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/backends/mem"
	"glimpse/cachestore/chunk"
)

// pausing is a body whose client pauses for a minute at some offsets.
type pausing struct {
	data   []byte
	at     []int
	n      int
	paused func() // called at the end of each pause
	broken error  // ends the body instead of io.EOF
}

func (p *pausing) Read(b []byte) (int, error) {
	end := len(p.data)
	if len(p.at) > 0 {
		if end = p.at[0]; end == p.n {
			time.Sleep(time.Minute)
			p.paused()
			p.at = p.at[1:]
			return 0, nil
		}
	}
	if p.n == len(p.data) {
		if p.broken != nil {
			return 0, p.broken
		}
		return 0, io.EOF
	}
	n := copy(b, p.data[p.n:end])
	p.n += n
	return n, nil
}

// onStores runs a test with a store that takes bytes as they come, and with one that
// takes two chunks at once.
func onStores(t *testing.T, test func(t *testing.T, b *bench)) {
	t.Helper()
	for name, open := range map[string]func() (backends.Store, *mem.Store){
		"bytes": func() (backends.Store, *mem.Store) { s := mem.New("m"); return s, s },
		"parts": func() (backends.Store, *mem.Store) { s := mem.NewWithParts("m", part); return s, s.Store },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store, memory := open()
				b := newBench(t, func(c *settings) { c.Stores[0].Backend, c.LeaseRenew = store, 20*time.Second })
				b.store = memory
				test(t, b)
			})
		})
	}
}

func TestPausedUploadHoldsNoBuffers(t *testing.T) {
	onStores(t, func(t *testing.T, b *bench) {
		for _, at := range [][]int{{0}, {1}, {63}, {64}, {65}, {127}, {128}, {10, 20, 70, 100}, {100, 228, 300, 420}, {420}} {
			data := backendtest.MakeData(420)
			clear(data[64:128])
			pauses := 0
			body := &pausing{data: data, at: at, paused: func() {
				pauses++
				if n := b.cache.lent(); n != 0 {
					t.Errorf("pauses at %d: %d buffers are held in a pause", at, n)
				}
			}}
			m, err := b.upload(b.queued(nil), body, -1)
			if err != nil {
				t.Fatal(at, err)
			}
			if got, err := b.read(m); err != nil || !bytes.Equal(got, data) || *m.Checksum != md5Of(data) {
				t.Errorf("pauses at %d: %d bytes came back, %v", at, len(got), err)
			}
			if n := b.cache.lent(); n != 0 || pauses == 0 {
				t.Errorf("pauses at %d: %d buffers left after %d pauses", at, n, pauses)
			}
			checkManifest(t, b, m, data)
		}
	})
}

func TestUploadThatBreaksInAPauseLeavesNothing(t *testing.T) {
	onStores(t, func(t *testing.T, b *bench) {
		for _, size := range []int{0, 1, 64, 100, 128, 200} {
			m := b.queued(nil)
			body := &pausing{data: make([]byte, size), at: []int{size}, paused: func() {}, broken: errors.New("reset")}
			if _, err := b.upload(m, body, -1); err == nil {
				t.Errorf("%d bytes: a broken body was accepted", size)
			}
			b.clean(m.ID)
		}
	})
}

// crowded is a cache with few buffers: an upload waits until others give theirs back.
type crowded struct{ *fakeCache }

func (c *crowded) NewWriter(token string, memoryOnly bool) chunk.Writer {
	return &crowdedWriter{c.fakeCache.NewWriter(token, memoryOnly), c}
}

type crowdedWriter struct {
	chunk.Writer
	c *crowded
}

func (w *crowdedWriter) AcquireBuffers(ctx context.Context, n int) ([]chunk.Buffer, error) {
	for w.c.lent()+n > w.c.UploadQuota() {
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	return w.Writer.AcquireBuffers(ctx, n)
}

// A store that takes parts needs buffers for all of a part. Clients that announce large
// images and send nothing must not keep them from others.
func TestPausedUploadsDoNotBlockOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, func(c *settings) {
			c.Stores[0].Backend = mem.NewWithParts("m", part)
			c.Cache = &crowded{fakeCache: c.Cache.(*fakeCache)}
			c.LeaseRenew = 20 * time.Second
		})
		results := make(chan error)
		for range 20 {
			m := b.queued(nil)
			go func() {
				_, err := b.upload(m, &pausing{data: make([]byte, 100), at: []int{1, 1, 1, 1, 1}, paused: func() {}}, -1)
				results <- err
			}()
		}
		time.Sleep(time.Second)
		start := time.Now()
		if _, err := b.upload(b.queued(nil), bytes.NewReader(backendtest.MakeData(1000)), 1000); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(start); took > 2*time.Minute {
			t.Errorf("it took %s", took)
		}
		for range 20 {
			if err := <-results; err != nil {
				t.Error(err)
			}
		}
	})
}
