package origin

import (
	"bytes"
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/registry/base/pause"
)

// chunkPace is a limiter with a time for each chunk.
type chunkPace time.Duration

func (p chunkPace) WaitRequest(context.Context) error { return nil }

func (p chunkPace) WaitBytes(ctx context.Context, n int64) error {
	return pause.For(ctx, time.Duration(p)*time.Duration(n)/64)
}

// tricklingStore sends a chunk in 100 ms on each request.
type tricklingStore struct{ backends.Store }

func (s tricklingStore) Open(ctx context.Context, at backends.Locator, v string, off, n int64) (io.ReadCloser, error) {
	body, err := s.Store.Open(ctx, at, v, off, n)
	return tricklingBody{body}, err
}

type tricklingBody struct{ io.ReadCloser }

func (b tricklingBody) Read(p []byte) (int, error) {
	time.Sleep(100 * time.Millisecond)
	return b.ReadCloser.Read(p[:min(len(p), 64)])
}

func TestServiceBorrowsOnlyIfStoreIsSlowerThanItsRate(t *testing.T) {
	for pace, isParallel := range map[time.Duration]bool{time.Second: false, time.Millisecond: true} {
		synctest.Test(t, func(t *testing.T) {
			s, b := newLateStore(t, true), new(bytes.Buffer)
			s.Store = tricklingStore{s.Store}
			ctx := pause.WithLimiter(t.Context(), chunkPace(pace))
			want := s.data[70:]
			n, err := s.bench.Reader.ReadRange(ctx, s.r, 70, int64(len(want)), pause.NewWriter(ctx, b))
			if err != nil || n != int64(len(want)) || !bytes.Equal(b.Bytes(), want) {
				t.Errorf("%s for a chunk: %d bytes, %v", pace, n, err)
			}
			if isParallel && s.most < 16 || !isParallel && (s.opens != 1 || s.mostLent != 0) {
				t.Errorf("%s for a chunk: %d requests, %d at once, %d buffers", pace, s.opens, s.most, s.mostLent)
			}
		})
	}
}
