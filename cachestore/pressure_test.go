package cachestore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

func TestAnyRangeReturnsExactBytes(t *testing.T) {
	data := randomImage(9*64*kib + 4321)
	clear(data[2*64*kib : 4*64*kib])
	for name, d := range map[string]diskTier{"memory": nil, "disk": newFakeDisk()} {
		t.Run(name, func(t *testing.T) {
			s := openStore(t, testConfig(6), d)
			l := s.NewLevel("client", s.NewLevel("home", &origin{data: data}))
			border := rapid.Custom(func(t *rapid.T) int64 {
				b := int64(rapid.IntRange(0, 10).Draw(t, "chunk")) * 64 * kib
				return max(0, min(int64(len(data)), b+int64(rapid.IntRange(-2, 2).Draw(t, "beside"))))
			})
			off := rapid.OneOf(border, rapid.Int64Range(0, int64(len(data))))
			testkit.Property(t, func(rt *rapid.T) {
				a, b := off.Draw(rt, "from"), off.Draw(rt, "to")
				a, b = min(a, b), max(a, b)
				want := data[a:b]
				var got []byte
				var err error
				switch rapid.IntRange(0, 2).Draw(rt, "how") {
				case 0:
					got, err = readRange(context.Background(), l, testObject(data), a, b-a)
				case 1:
					got, err = readInSteps(l, testObject(data), a, b-a, rapid.IntRange(1, 100*kib).Draw(rt, "buffer"))
				default:
					got, err = readStream(l.OpenRange(context.Background(), testObject(data), a, b-a))
				}
				if err != nil || !bytes.Equal(got, want) {
					rt.Fatalf("range %d..%d: %d bytes, %v", a, b, len(got), err)
				}
			})
		})
	}
}

// readInSteps reads a range with Read and a buffer of the given size.
func readInSteps(l *Level, o chunk.Object, off, n int64, size int) ([]byte, error) {
	b, err := l.Open(context.Background(), o, off, n)
	if err != nil {
		return nil, err
	}
	defer b.Close()
	var out []byte
	for buf := make([]byte, size); ; {
		n, err := b.Read(buf)
		out = append(out, buf[:n]...)
		if errors.Is(err, io.EOF) {
			return out, nil
		}
		if err != nil {
			return out, err
		}
	}
}

func TestInvalidRangesAreRejected(t *testing.T) {
	data := randomImage(1000)
	s := openStore(t, testConfig(4), nil)
	l := s.NewLevel("home", &origin{data: data})
	for _, r := range [][2]int64{{-1, 5}, {0, 1001}, {1001, 0}, {1001, -1}, {1 << 62, 1 << 62}} {
		if _, err := l.Open(t.Context(), testObject(data), r[0], r[1]); !errors.Is(err, chunk.ErrRange) {
			t.Errorf("range %v: %v", r, err)
		}
	}
	expectRange(t, l, testObject(data), 1000, -1, nil)
	if _, err := Open(t.Context(), Config{Geometry: testGeometry, Memory: 3 * testGeometry.ChunkSize}); err == nil {
		t.Error("a store with three buffers was opened")
	}
}

// blockedWriter blocks at its first write until the test releases it.
type blockedWriter struct {
	received bytes.Buffer
	blocked  chan<- struct{}
	release  <-chan struct{}
}

func (w *blockedWriter) Write(p []byte) (int, error) {
	if w.blocked != nil {
		w.blocked <- struct{}{}
		w.blocked = nil
	}
	<-w.release
	return w.received.Write(p)
}

// Fifty clients have stopped reading, each at another chunk. The store has the minimum memory,
// and still serves another client.
func TestStalledClientsDoNotBlockOthers(t *testing.T) {
	for _, name := range []string{"memory", "disk"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var d diskTier
				if name == "disk" {
					d = newFakeDisk()
				}
				data := randomImage(60 * 64 * kib)
				s := openStore(t, testConfig(MinBuffers), d)
				l := s.NewLevel("client", s.NewLevel("zone", s.NewLevel("home", &origin{data: data})))
				blocked, release := make(chan struct{}), make(chan struct{})
				resume := sync.OnceFunc(func() { close(release) })
				defer time.AfterFunc(time.Minute, func() {
					t.Error("a download waits for the stalled clients")
					resume()
				}).Stop()
				var wg sync.WaitGroup
				for i := range 50 {
					off := int64(i) * 64 * kib
					w := &blockedWriter{blocked: blocked, release: release}
					wg.Go(func() {
						b, err := l.Open(context.Background(), testObject(data), off, 3*64*kib)
						if err != nil {
							t.Error(err)
							return
						}
						defer b.Close()
						if _, err := b.WriteTo(w); err != nil || !bytes.Equal(w.received.Bytes(), data[off:off+3*64*kib]) {
							t.Errorf("slow client %d: %v", off, err)
						}
					})
					<-blocked
				}
				expectRange(t, l, testObject(data), 0, -1, data)
				resume()
				wg.Wait()
			})
		})
	}
}

// Fifty other nodes have stopped reading, each at another chunk. The data that they are reading stays
// valid.
func TestStalledNodesDoNotBlockOthers(t *testing.T) {
	data := randomImage(60 * 64 * kib)
	s := openStore(t, testConfig(MinBuffers), nil)
	l := s.NewLevel("home", &origin{data: data})
	var pieces []chunk.Piece
	for i := range 50 {
		st, err := l.OpenRange(t.Context(), testObject(data), int64(i)*64*kib, 64*kib)
		testkit.Must(t, err)
		defer st.Close()
		p, err := st.Next()
		testkit.Must(t, err)
		pieces = append(pieces, p)
	}
	expectRange(t, l, testObject(data), 0, -1, data)
	for _, p := range pieces {
		if !bytes.Equal(p.Data, data[p.Off:p.Off+p.Len]) {
			t.Errorf("the piece at %d has changed", p.Off)
		}
	}
}

// Clients read from all levels at the same time.
func TestMinimumMemoryMakesProgress(t *testing.T) {
	data := randomImage(40*64*kib + 1)
	s := openStore(t, testConfig(MinBuffers), newFakeDisk())
	home := s.NewLevel("home", &origin{data: data})
	zone := s.NewLevel("zone", s.NewLevel("home", &origin{data: data}))
	outer := s.NewLevel("client", &origin{data: data}) // as if its source were another node: it needs buffers of its own
	var wg sync.WaitGroup
	for i := range 40 {
		l := []*Level{home, zone, outer}[i%3]
		wg.Go(func() { expectRange(t, l, testObject(data), int64(i)*50*kib, 300*kib, data[i*50*kib:][:300*kib]) })
	}
	wg.Wait()
}

// In virtual time, a request reaches its timeout only if it waits.
func TestBufferPoolEnforcesReservesAndQuota(t *testing.T) { synctest.Test(t, checkReservesAndQuota) }

func checkReservesAndQuota(t *testing.T) {
	s := openStore(t, testConfig(16), nil)
	p := s.pool
	take := func(c class, n int) ([]*buffer, error) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
		defer cancel()
		got, err := p.acquire(ctx, bufferRequest{class: c, count: n})
		return got, err
	}
	var out []*buffer
	grab := func(c class, n int) {
		t.Helper()
		got, err := take(c, n)
		testkit.Must(t, err)
		out = append(out, got...)
	}
	if _, err := p.acquire(t.Context(), bufferRequest{class: classUpload, count: 9}); err == nil {
		t.Fatal("an upload got more than half of the buffers")
	}
	grab(classUpload, 8)
	if _, err := take(classUpload, 1); err == nil {
		t.Fatal("all uploads together got more than half of the buffers")
	}
	grab(classClient, 4)
	if _, err := take(classClient, 1); err == nil {
		t.Fatal("the client level got a buffer of the last quarter")
	}
	if sl := p.tryAcquire(bufferRequest{class: classReadAhead, count: 1}); sl != nil {
		t.Fatal("read-ahead got a buffer of the last quarter")
	}
	grab(classZone, 2)
	if _, err := take(classZone, 1); err == nil {
		t.Fatal("the zone level got a buffer of the last eighth")
	}
	grab(classHome, 2)
	if _, err := take(classHome, 1); err == nil {
		t.Fatal("the home level got more buffers than exist")
	}
	for _, sl := range out {
		p.release(sl)
	}
	if n := s.Stats().BuffersInUse; n != 0 {
		t.Fatalf("%d buffers are still in use", n)
	}
}

func TestHomeLevelOvertakesWhileZoneLevelWaitsForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := openStore(t, testConfig(16), nil).pool
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		held, err := p.acquire(ctx, bufferRequest{class: classZone, count: 14, lane: lane{level: classZone}})
		testkit.Must(t, err)
		go p.acquire(ctx, bufferRequest{class: classClient, count: 1})
		synctest.Wait()
		soon, stop := context.WithTimeout(ctx, time.Millisecond)
		defer stop()
		home, err := p.acquire(soon, bufferRequest{class: classHome, count: 1, lane: lane{level: classHome}})
		if err != nil {
			t.Errorf("the home level got none of its reserved buffers: %v", err)
		}
		cancel()
		synctest.Wait()
		for _, buf := range append(held, home...) {
			p.release(buf)
		}
	})
}

// An upload waits for four buffers at once. Later fetches wait until it has them.
func TestLaterFetchesDoNotOvertakeWaitingUpload(t *testing.T) {
	s := openStore(t, testConfig(16), nil)
	p := s.pool
	var held []*buffer
	for range 16 {
		sl, err := p.acquire(t.Context(), bufferRequest{class: classHome, count: 1})
		testkit.Must(t, err)
		held = append(held, sl...)
	}
	var got []chunk.Buffer
	served := make(chan struct{})
	w := s.NewWriter("t", true)
	var wg sync.WaitGroup
	wg.Go(func() {
		var err error
		if got, err = w.AcquireBuffers(t.Context(), 4); err != nil {
			t.Error(err)
		}
		close(served)
	})
	testkit.WaitUntil(t, "the upload waits", func() bool { return p.waiterCount.Load() == 1 })
	for range 12 { // long fetches that begin after the upload
		wg.Go(func() {
			next, err := p.acquire(t.Context(), bufferRequest{class: classHome, count: 1})
			if err != nil {
				t.Error(err)
				return
			}
			<-served
			p.release(next[0])
		})
	}
	testkit.WaitUntil(t, "the fetches wait", func() bool { return p.waiterCount.Load() == 13 })
	for _, sl := range held[:12] {
		p.release(sl)
	}
	isServed := func() bool {
		select {
		case <-served:
			return true
		default:
			return false
		}
	}
	for i := 0; !isServed(); i++ {
		if i == 2000 {
			t.Error("12 buffers were released, and the upload that waits longest got none")
			p.close() // ends all waits, so that the test ends
		}
		shortSleep()
	}
	wg.Wait()
	for _, b := range got {
		b.Release()
	}
	for _, sl := range held[12:] {
		p.release(sl)
	}
}

func TestStoreCloseEndsReaders(t *testing.T) {
	data := randomImage(4 * 64 * kib)
	gate := make(chan struct{})
	o := &origin{data: data, beforePiece: func(off int64) {
		if off >= 16*kib {
			<-gate
		}
	}}
	c := testConfig(8).withDefaults()
	s := openStore(t, c, nil)
	b, err := s.NewLevel("home", o).Open(t.Context(), testObject(data), 0, -1)
	testkit.Must(t, err)
	defer b.Close()
	ended := make(chan error, 1)
	go func() { _, err := io.Copy(io.Discard, b); ended <- err }()
	go close(gate)
	go func() { _ = s.Close(context.Background()) }()
	if err := <-ended; err != nil && !errors.Is(err, chunk.ErrUnavailable) {
		t.Fatal(err)
	}
	testkit.WaitUntil(t, "the store is closed", func() bool {
		b, err := s.NewLevel("home", o).Open(t.Context(), testObject(data), 0, -1)
		if err == nil {
			_ = b.Close() // Store.Close waits for it
		}
		return errors.Is(err, chunk.ErrUnavailable)
	})
}

func TestBodyCloseEndsWriteTo(t *testing.T) {
	data := randomImage(64 * kib)
	gate := make(chan struct{})
	o := &origin{data: data, beforePiece: func(off int64) {
		if off == 16*kib {
			<-gate
		}
	}}
	s := openStore(t, testConfig(8), nil)
	b, err := s.NewLevel("home", o).Open(t.Context(), testObject(data), 0, -1)
	testkit.Must(t, err)
	ended := make(chan error, 1)
	go func() { _, err := b.WriteTo(io.Discard); ended <- err }()
	b.Close()
	if err := <-ended; !errors.Is(err, io.ErrClosedPipe) {
		t.Fatal(err)
	}
	close(gate)
}

func TestUploadsToSilentStoreLeaveBuffersToOtherStores(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openStore(t, testConfig(32), nil)
		upload := func(store string, takes time.Duration) {
			w := s.NewWriter(store, true).(chunk.SharingWriter)
			w.SetStore(store)
			buffers, err := w.AcquireBuffers(t.Context(), 4)
			if err != nil {
				t.Error(err)
			}
			time.Sleep(takes)
			for _, b := range buffers {
				b.Release()
			}
		}
		var silent sync.WaitGroup
		defer silent.Wait()
		for range 10 {
			silent.Go(func() { upload("silent", time.Minute) })
		}
		synctest.Wait()
		began := time.Now()
		if upload("healthy", 0); time.Since(began) > 0 {
			t.Errorf("the upload to the healthy store has waited for %s", time.Since(began))
		}
	})
}
