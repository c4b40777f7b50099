package cachestore

import (
	"bytes"
	"fmt"
	"io"
	"testing"
	"testing/synctest"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

// fillMemoryWithPopularChunks fills the memory with chunks that were read several times.
func fillMemoryWithPopularChunks(t *testing.T, s *Store) {
	t.Helper()
	data := randomImage(s.pool.size() * 64 * kib)
	o := testObject(data)
	o.Key = "p:popular"
	l := s.NewLevel("home", &origin{data: data})
	for off := int64(0); off < o.Size; off += 64 * kib {
		for range 3 {
			expectRange(t, l, o, off, 64*kib, data[off:off+64*kib])
		}
	}
}

// openColdImage opens an image that has no other reader.
func openColdImage(t *testing.T, s *Store, name string, data []byte) (*reader, *origin) {
	t.Helper()
	from, o := &origin{data: data}, testObject(data)
	o.Key = chunk.Key("p:" + name)
	b, err := s.NewLevel("client", s.NewLevel("zone", s.NewLevel("home", from))).Open(t.Context(), o, 0, -1)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = b.Close() })
	return b.(*reader), from
}

// readStep reads n bytes at off. Then it waits until all requested chunks have arrived, like a
// very slow reader.
func readStep(t *testing.T, r *reader, data []byte, off, n int) {
	t.Helper()
	want := data[off:min(off+n, len(data))]
	got := make([]byte, len(want))
	if _, err := io.ReadFull(r, got); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("read %d bytes at offset %d: %v", len(got), off, err)
	}
	testkit.WaitUntil(t, "all requested chunks have arrived", func() bool {
		for _, f := range r.window.fetches {
			if !f.isDone() {
				return false
			}
		}
		return r.current.fetch == nil || r.current.fetch.isDone()
	})
}

// fillBuffersWithUploads uploads chunks into all buffers that an upload can get.
func fillBuffersWithUploads(t *testing.T, s *Store) {
	t.Helper()
	w := s.NewWriter("token", true)
	defer w.Cancel()
	var all []*buffer
	for {
		sl := s.pool.tryAcquire(bufferRequest{class: classUpload, count: 1})
		if sl == nil {
			break
		}
		all = append(all, sl)
	}
	if len(all) == 0 {
		t.Fatal("the upload got no buffer")
	}
	for i, sl := range all {
		sl.data[0] = 1
		w.AddChunk(i, &uploadBuffer{store: s, buffer: sl}, 64*kib, chunkDigest(sl.data), false)
	}
}

// A slow reader keeps its current chunk and its read-ahead in memory, although popular chunks
// and uploads compete for the buffers.
func TestReservedChunksAreNotFetchedTwice(t *testing.T) {
	full := newFakeDisk()
	full.full = true
	for name, d := range map[string]diskTier{"memory": nil, "full disk": full} {
		for _, uploads := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, uploads %v", name, uploads), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := openStore(t, testConfig(16), d)
					fillMemoryWithPopularChunks(t, s)
					data := randomImage(40*64*kib - 5)
					r, from := openColdImage(t, s, "cold", data)
					for off := 0; off < len(data); off += 32 * kib {
						readStep(t, r, data, off, 32*kib)
						synctest.Wait() // the chunks that are read ahead have arrived, and could be evicted
						if uploads {
							fillBuffersWithUploads(t, s)
						}
					}
					if n, _ := from.stats(); n != int64(len(data)) {
						t.Errorf("the origin sent %d bytes, want %d", n, len(data))
					}
				})
			})
		}
	}
}

// Two clients download a new image, and one of them is some chunks behind. The memory is full of popular chunks, but the
// origin sends the new image only once.
func TestNewImageStaysInMemoryForSlowerClient(t *testing.T) {
	const chunks, behind = 40, 8
	s := openStore(t, testConfig(32), nil)
	fillMemoryWithPopularChunks(t, s)
	data := randomImage(chunks * 64 * kib)
	earlier, _ := openColdImage(t, s, "earlier", data) // the cache now knows which chunks are popular
	readStep(t, earlier, data, 0, len(data))
	first, from := openColdImage(t, s, "cold", data)
	b, err := first.level.Open(t.Context(), first.object, 0, -1)
	testkit.Must(t, err)
	defer b.Close()
	for i := range chunks + behind {
		if i < chunks {
			readStep(t, first, data, i*64*kib, 64*kib)
		}
		if i >= behind {
			readStep(t, b.(*reader), data, (i-behind)*64*kib, 64*kib)
		}
	}
	if n, _ := from.stats(); n != int64(len(data)) {
		t.Errorf("the origin sent %d bytes, want %d", n, len(data))
	}
}

// Twelve slow readers together read only as far ahead as the memory allows. At the start their
// windows are too large, so a reader may fetch up to two chunks twice.
func TestReadAheadWindowsShrinkToMemory(t *testing.T) {
	const readers, chunks = 12, 40
	s := openStore(t, testConfig(32), nil)
	fillMemoryWithPopularChunks(t, s)
	data := randomImage(chunks * 64 * kib)
	var rs [readers]*reader
	var from [readers]*origin
	for i := range rs {
		rs[i], from[i] = openColdImage(t, s, fmt.Sprint("cold ", i), data)
	}
	for off := 0; off < len(data); off += 64 * kib {
		for _, r := range rs {
			readStep(t, r, data, off, 64*kib)
		}
	}
	twice := int64(0)
	for _, o := range from {
		n, _ := o.stats()
		twice += n/(64*kib) - chunks
	}
	if twice > 2*readers {
		t.Errorf("%d readers of %d chunks fetched %d chunks twice", readers, chunks, twice)
	}
}

// The reservations of stalled readers become stale. The stalled readers can continue later.
func TestStalledReadersDoNotBlockReadAhead(t *testing.T) {
	s := openStore(t, testConfig(16), nil)
	fillMemoryWithPopularChunks(t, s)
	data := randomImage(80 * 64 * kib)
	var stalled [6]*reader
	for i := range stalled {
		stalled[i], _ = openColdImage(t, s, fmt.Sprint("stalled ", i), data)
		readStep(t, stalled[i], data, 0, 64*kib)
	}
	r, from := openColdImage(t, s, "scan", data)
	for off := 0; off < len(data); off += 64 * kib {
		readStep(t, r, data, off, 64*kib)
		if ahead := len(r.window.fetches); off == len(data)/2 && ahead < 2 {
			t.Errorf("the reader is only %d chunks ahead", ahead)
		}
	}
	if n, _ := from.stats(); n != int64(len(data)) {
		t.Errorf("the origin sent %d bytes, want %d", n, len(data))
	}
	for _, r := range stalled {
		for off := 64 * kib; off < len(data); off += 64 * kib {
			readStep(t, r, data, off, 64*kib)
		}
	}
}

// Twenty readers stall in the middle of a chunk. Uploads and fetches still get all the buffers
// of their class.
func TestReservationsDoNotPinBuffers(t *testing.T) {
	s := openStore(t, testConfig(16), nil)
	data := randomImage(2 * 64 * kib)
	for i := range 20 {
		r, _ := openColdImage(t, s, fmt.Sprint("stalled ", i), data)
		readStep(t, r, data, 0, 32*kib)
	}
	testkit.WaitUntil(t, "no fetch is running", func() bool { return s.pool.availableCount() == 16 })
	var held []*buffer
	take := func(c class, all int) {
		t.Helper()
		got := 0
		for {
			sl := s.pool.tryAcquire(bufferRequest{class: c, count: 1})
			if sl == nil {
				break
			}
			held = append(held, sl)
			got++
		}
		if got != all {
			t.Errorf("class %d got %d buffers, want %d", c, got, all)
		}
	}
	take(classUpload, 8)
	take(classClient, 4)
	take(classHome, 4)
	for _, sl := range held {
		s.pool.release(sl)
	}
}

func TestReservedChunksAreEvictedLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openStore(t, testConfig(16), nil)
		r, _ := openColdImage(t, s, "cold", randomImage(40*64*kib))
		synctest.Wait()
		evictAll := func(evictReserved bool) {
			for buf := s.memory.evict(evictReserved); buf != nil; buf = s.memory.evict(evictReserved) {
				s.pool.mu.Lock()
				s.pool.free = append(s.pool.free, buf)
				s.pool.mu.Unlock()
			}
		}
		if evictAll(false); !s.IsResident(r.object, 1) {
			t.Error("the chunk that was read ahead is evicted")
		}
		if evictAll(true); s.IsResident(r.object, 1) {
			t.Error("a reservation pins its chunk")
		}
	})
}
