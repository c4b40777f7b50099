package cachestore

import (
	"bytes"
	"errors"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"glimpse/bench/testkit"
)

func resize(t *testing.T, s *Store, buffers int) {
	t.Helper()
	testkit.Must(t, s.ResizeMemory(int64(buffers)*testGeometry.ChunkSize))
}

// residentPages counts the pages of the buffers that occupy memory.
func residentPages(t *testing.T, s *Store) (n int) {
	t.Helper()
	for _, m := range s.arena.mapped {
		pages := make([]byte, (len(m)+os.Getpagesize()-1)/os.Getpagesize())
		if _, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&m[0])), uintptr(len(m)), uintptr(unsafe.Pointer(&pages[0]))); errno != 0 {
			t.Fatal(errno)
		}
		n += bytes.Count(pages, []byte{1})
	}
	return n
}

func TestShrinkingMemoryEvictsLeastValuableChunks(t *testing.T) {
	s := openStore(t, testConfig(64), nil)
	popular, rare := randomImage(6*64*kib), randomImage(80*64*kib)
	from := &origin{data: popular}
	l := s.NewLevel("home", from)
	for range 4 {
		expectRange(t, l, testObject(popular), 0, -1, popular)
	}
	o := testObject(rare)
	o.Key = "p:rare"
	expectRange(t, s.NewLevel("home", &origin{data: rare}), o, 0, -1, rare)
	resize(t, s, 8)
	testkit.WaitUntil(t, "8 buffers are left", func() bool { return s.Stats().Buffers == 8 })
	testkit.WaitUntil(t, "the memory of the others is returned", func() bool {
		return residentPages(t, s) <= 8*int(testGeometry.ChunkSize)/os.Getpagesize()
	})
	before, _ := from.stats()
	expectRange(t, l, testObject(popular), 0, -1, popular)
	if after, _ := from.stats(); after != before {
		t.Errorf("%d bytes of the popular image were evicted", after-before)
	}
	resize(t, s, 100)
	if n := s.Stats().Buffers; n != 100 {
		t.Errorf("%d buffers after the growth", n)
	}
	expectRange(t, s.NewLevel("home", &origin{data: rare}), o, 0, -1, rare)
	expectRange(t, l, testObject(popular), 0, -1, popular)
	if s.Stats().MemoryBytes < 80*64*kib {
		t.Errorf("%d bytes are in memory", s.Stats().MemoryBytes)
	}
}

// Clients and uploads continue while the memory changes between the minimum and a large size.
func TestTransfersContinueWhileMemoryChanges(t *testing.T) {
	data := randomImage(40 * 64 * kib)
	s := openStore(t, testConfig(64), newFakeDisk())
	l := s.NewLevel("client", s.NewLevel("zone", s.NewLevel("home", &origin{data: data})))
	outer := s.NewLevel("client", &origin{data: data}) // as if its source were another node
	var stop atomic.Bool
	var wg sync.WaitGroup
	for i := range 12 {
		wg.Go(func() {
			for n := 0; !stop.Load() || n == 0; n++ {
				off := int64((i*7+n)%30) * 64 * kib
				expectRange(t, []*Level{l, outer}[i%2], testObject(data), off, 10*64*kib, data[off:off+10*64*kib])
			}
		})
	}
	for i := range 3 {
		wg.Go(func() {
			for n := 0; !stop.Load() || n == 0; n++ {
				w := s.NewWriter("t"+strconv.Itoa(i)+"."+strconv.Itoa(n), false)
				for index := range 10 {
					b, err := w.AcquireBuffers(t.Context(), 1)
					if err != nil {
						t.Error(err)
						return
					}
					w.AddChunk(index, b[0], copy(b[0].Bytes(), data), [32]byte{1}, false)
				}
				w.Cancel()
			}
		})
	}
	for _, size := range []int{MinBuffers, 64, 8, 200, MinBuffers, 30} {
		resize(t, s, size)
		testkit.WaitUntil(t, "the memory has its new size", func() bool { return s.Stats().Buffers == size })
	}
	stop.Store(true)
	wg.Wait()
}

// Fetches of the client level use all buffers that they may use. The buffers for the other levels
// stay, because the fetches may wait for them.
func TestShrinkingMemoryKeepsReserves(t *testing.T) {
	s := openStore(t, testConfig(16), nil)
	var held []*buffer
	take := func(c class, n int) {
		for range n {
			b, err := s.pool.acquire(t.Context(), bufferRequest{class: c, count: 1})
			testkit.Must(t, err)
			held = append(held, b...)
		}
	}
	take(classClient, 8)
	resize(t, s, MinBuffers)
	testkit.WaitUntil(t, "the free buffers without the reserves are gone", func() bool { return s.Stats().Buffers == 10 })
	for range 50 {
		shortSleep()
	}
	take(classHome, 2)
	for _, b := range held {
		s.pool.release(b)
	}
	testkit.WaitUntil(t, "the released buffers are gone", func() bool { return s.Stats().Buffers == MinBuffers })
}

// A stalled client keeps a chunk in memory, and receives the rest after the memory has shrunk.
func TestStalledClientContinuesAfterMemoryShrinks(t *testing.T) {
	data := randomImage(20 * 64 * kib)
	s := openStore(t, testConfig(64), nil)
	b, err := s.NewLevel("client", s.NewLevel("home", &origin{data: data})).Open(t.Context(), testObject(data), 0, -1)
	testkit.Must(t, err)
	blocked, release := make(chan struct{}), make(chan struct{})
	w := &blockedWriter{blocked: blocked, release: release}
	ended := make(chan error, 1)
	go func() { _, err := b.WriteTo(w); ended <- errors.Join(err, b.Close()) }()
	<-blocked
	resize(t, s, MinBuffers)
	testkit.WaitUntil(t, "the memory has shrunk", func() bool { return s.Stats().Buffers == MinBuffers })
	close(release)
	if err := <-ended; err != nil || !bytes.Equal(w.received.Bytes(), data) {
		t.Errorf("received %d bytes, %v", w.received.Len(), err)
	}
}

func TestTooSmallMemoryIsRefused(t *testing.T) {
	s := openStore(t, testConfig(8), nil)
	if err := s.ResizeMemory(3 * testGeometry.ChunkSize); err == nil || !strings.Contains(err.Error(), "too few") || s.Stats().Buffers != 8 {
		t.Errorf("%v, %d buffers", err, s.Stats().Buffers)
	}
}

// A part of an upload waits for buffers, and would never get them in the smaller memory. It is served
// first, because later uploads wait behind it.
func TestShrinkingMemoryServesWaitingUpload(t *testing.T) {
	s := openStore(t, testConfig(32), nil)
	q := bufferRequest{class: classUpload, count: 12}
	held, err := s.pool.acquire(t.Context(), q)
	testkit.Must(t, err)
	type result struct {
		buffers []*buffer
		err     error
	}
	served := make(chan result, 1)
	go func() {
		b, err := s.pool.acquire(t.Context(), q)
		served <- result{b, err}
	}()
	testkit.WaitUntil(t, "the second upload waits", func() bool { return s.Stats().BufferWaiters == 1 })
	resize(t, s, 8)
	testkit.WaitUntil(t, "free buffers are removed", func() bool { return s.Stats().Buffers == 24 })
	for _, b := range held {
		s.pool.release(b)
	}
	var r result
	testkit.WaitUntil(t, "the second upload is served", func() bool {
		select {
		case r = <-served:
			return true
		default:
			return false
		}
	})
	if r.err != nil {
		t.Fatal(r.err)
	}
	for _, b := range r.buffers {
		s.pool.release(b)
	}
	testkit.WaitUntil(t, "the memory has shrunk", func() bool { return s.Stats().Buffers == 8 })
}

func TestFailedGrowthKeepsLimits(t *testing.T) {
	s := openStore(t, testConfig(8), nil)
	if err := s.ResizeMemory(1 << 55); err == nil {
		t.Fatal("the memory has grown to 32 PiB")
	}
	if n := s.memory.maxDirectSends.Load(); n != 2 || s.Stats().Buffers != 8 {
		t.Errorf("slow clients may keep %d of %d buffers", n, s.Stats().Buffers)
	}
}
