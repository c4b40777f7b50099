package cachestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/disk"
)

// transfer counts the bytes of one download or upload.
type transfer struct {
	name  string
	bytes atomic.Int64
	done  atomic.Bool
}

// slowClient pauses after each write.
type slowClient struct {
	*transfer
	received testkit.Comparison
}

func (w *slowClient) Write(p []byte) (int, error) {
	time.Sleep(time.Millisecond)
	n, err := w.received.Write(p)
	w.bytes.Add(int64(n))
	return n, err
}

// 500 slow downloads, 20 slow uploads and a scan of twice the cache size run at the same time.
// All of them make progress, and the origin sends each image once.
func TestAllTransfersMakeProgressUnderLoad(t *testing.T) {
	random := testkit.Rand(t)
	const hotChunks, readers, uploads = 24, 500, 20
	hot, cold := randomImage(hotChunks*64*kib), randomImage(2*(16+64)*64*kib)
	c := testConfig(16)
	c.Disk = disk.Config{Path: t.TempDir(), Size: 64 * (64*kib + 8*kib)}
	s := openStoreOnDisk(t, c)
	hotOrigin, coldOrigin := &origin{data: hot}, &origin{data: cold}
	l := s.NewLevel("client", s.NewLevel("zone", s.NewLevel("home", hotOrigin)))
	scan := s.NewLevel("client", s.NewLevel("zone", s.NewLevel("home", coldOrigin)))
	expectRange(t, l, testObject(hot), 0, -1, hot)
	testkit.WaitUntil(t, "the popular image is on disk", nothingDirty(s))
	for range 2 { // the disk protects a chunk from a scan after two hits
		expectRange(t, l, testObject(hot), 0, -1, hot)
	}

	var crowd []*transfer
	join := func(name string) *transfer {
		m := &transfer{name: name}
		crowd = append(crowd, m)
		return m
	}
	var wg sync.WaitGroup
	var peak atomic.Int64
	for i := range readers {
		m := join(fmt.Sprint("reader ", i))
		off := random.Int64N(int64(len(hot) / 2))
		wg.Go(func() {
			defer m.done.Store(true)
			w := &slowClient{transfer: m, received: testkit.Comparison{Want: hot[off:]}}
			b, err := l.Open(context.Background(), testObject(hot), off, -1)
			if err == nil {
				_, err = b.WriteTo(w)
				err = errors.Join(err, b.Close(), w.received.CheckComplete())
			}
			if err != nil {
				t.Errorf("%s: %v", m.name, err)
			}
		})
	}
	for i := range uploads {
		m := join(fmt.Sprint("upload ", i))
		wg.Go(func() {
			defer m.done.Store(true)
			slowUpload(t, s, m)
		})
	}
	m := join("scan")
	wg.Go(func() {
		defer m.done.Store(true)
		o := testObject(cold)
		o.Key = "p:cold"
		b, err := scan.Open(context.Background(), o, 0, -1)
		if err != nil {
			t.Error(err)
			return
		}
		defer b.Close()
		if n, err := io.Copy(io.MultiWriter(io.Discard, countingWriter{m}), b); err != nil || n != int64(len(cold)) {
			t.Errorf("the scan received %d bytes: %v", n, err)
		}
	})
	requireProgress(t, crowd, func() { peak.Store(max(peak.Load(), int64(s.pool.usedCount()))) })
	wg.Wait()
	if n, _ := hotOrigin.stats(); n != int64(len(hot)) {
		t.Errorf("the origin sent %d bytes of the popular image, want %d", n, len(hot))
	}
	if n, _ := coldOrigin.stats(); n != int64(len(cold)) {
		t.Errorf("the origin sent %d bytes of the scanned image, want %d", n, len(cold))
	}
	if peak.Load() > 16 {
		t.Errorf("%d buffers are in use, but there are only 16", peak.Load())
	}
}

type countingWriter struct{ *transfer }

func (c countingWriter) Write(p []byte) (int, error) { c.bytes.Add(int64(len(p))); return len(p), nil }

// slowUpload needs a long time to fill each buffer. If it gets no buffer soon, it continues
// without one, like an upload in proxy/images/operations.
func slowUpload(t *testing.T, s *Store, m *transfer) {
	w := s.NewWriter(m.name, false)
	defer w.Cancel()
	for i := range 8 {
		soon, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
		bufs, err := w.AcquireBuffers(soon, 1)
		cancel()
		for range 16 {
			time.Sleep(5 * time.Millisecond)
			m.bytes.Add(4 * kib)
		}
		switch {
		case err == nil:
			w.AddChunk(i, bufs[0], 64*kib, chunkDigest(bufs[0].Bytes()), false)
		case !errors.Is(err, context.DeadlineExceeded):
			t.Error(err)
		}
	}
}

// requireProgress fails the test if a transfer makes no progress for a minute. A transfer that
// is only slow never reaches this limit.
func requireProgress(t *testing.T, crowd []*transfer, look func()) {
	t.Helper()
	const window = time.Minute // 10 seconds are normal on a machine with a load of 10 per core
	last := make([]int64, len(crowd))
	since := make([]time.Time, len(crowd))
	for i := range since {
		since[i] = time.Now()
	}
	longest := time.Duration(0)
	for busy := true; busy; time.Sleep(20 * time.Millisecond) {
		busy = false
		look()
		for i, m := range crowd {
			if m.done.Load() {
				continue
			}
			busy = true
			if now := m.bytes.Load(); now != last[i] {
				last[i], since[i] = now, time.Now()
			}
			idle := time.Since(since[i])
			if longest = max(longest, idle); idle > window {
				t.Fatalf("%s has made no progress for %v", m.name, idle)
			}
		}
	}
	t.Logf("longest pause of %d transfers: %v", len(crowd), longest.Round(time.Millisecond))
}
