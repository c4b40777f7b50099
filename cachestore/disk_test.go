package cachestore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

// nothingDirty returns a condition for eventually: no chunk waits for the disk.
func nothingDirty(s *Store) func() bool { return func() bool { return s.Stats().BuffersDirty == 0 } }

// onDisk also waits for the end of each write. A write that still runs removes its file if the chunk leaves the memory.
func onDisk(s *Store, d *fakeDisk, chunks int) func() bool {
	return func() bool { return d.count() == chunks && nothingDirty(s)() }
}

// The image is larger than the memory. Later reads use the disk and not the origin.
func TestEvictedChunksAreReadFromDisk(t *testing.T) {
	for _, once := range []bool{false, true} {
		t.Run(fmt.Sprintf("verify once %v", once), func(t *testing.T) {
			data := randomImage(20*64*kib + 5)
			o := &origin{data: data}
			c := testConfig(4)
			c.VerifyOnce = once
			s := openStore(t, c, newFakeDisk())
			l := s.NewLevel("home", o)
			for range 3 {
				expectRange(t, l, testObject(data), 0, -1, data)
				testkit.WaitUntil(t, "all chunks are on disk", nothingDirty(s))
			}
			if got, _ := o.stats(); got != int64(len(data)) {
				t.Fatalf("the origin sent %d bytes, want %d", got, len(data))
			}
			if st := s.Stats(); st.SentDisk == 0 || st.BytesNotOnDisk != 0 {
				t.Fatalf("unexpected statistics: %+v", st)
			}
		})
	}
}

// After a restart the first chunk is on disk. So the reader finds it without the manifest, and
// read-ahead fetches the next chunks. The origin sends wrong data for them.
func TestReadAheadIsVerifiedAgainstManifest(t *testing.T) {
	data := randomImage(6 * 64 * kib)
	d := newFakeDisk()
	first := openStore(t, testConfig(8), d)
	expectRange(t, first.NewLevel("home", &origin{data: data}), testObject(data), 0, testGeometry.ChunkSize, data[:testGeometry.ChunkSize])
	testkit.WaitUntil(t, "the chunk is on disk", nothingDirty(first))

	var damaged atomic.Int32
	o := &origin{data: data, changePiece: func(p chunk.Piece) chunk.Piece { damaged.Add(1); p.Data[0] ^= 1; return p }}
	c := testConfig(8)
	c.Manifests = manifest(data)
	s := openStore(t, c, d)
	if _, err := readRange(t.Context(), s.NewLevel("home", o), testObject(data), 0, -1); !errors.Is(err, chunk.ErrCorrupt) || damaged.Load() == 0 {
		t.Errorf("the source damaged %d pieces, and the result is %v", damaged.Load(), err)
	}
}

func TestMemoryOnlyObjectIsNotWrittenToDisk(t *testing.T) {
	data := randomImage(3 * 64 * kib)
	d := newFakeDisk()
	s := openStore(t, testConfig(8), d)
	o := testObject(data)
	o.MemoryOnly = true
	expectRange(t, s.NewLevel("home", &origin{data: data}), o, 0, -1, data)
	if d.count() != 0 || s.Stats().BytesNotOnDisk != 0 {
		t.Fatal("the object is on disk")
	}
}

// A chunk on disk becomes corrupt while a reader sends it. The store removes the chunk and
// fetches it again, and the response continues at the same offset.
func TestCorruptDiskChunkIsFetchedAgain(t *testing.T) {
	for name, bad := range map[string]int{"before the first byte is sent": 1, "after some bytes are sent": 64*kib - 1} {
		t.Run(name, func(t *testing.T) {
			data := randomImage(3 * 64 * kib)
			d := newFakeDisk()
			o := &origin{data: data}
			s := openStore(t, testConfig(8), d)
			l := s.NewLevel("home", o)
			expectRange(t, l, testObject(data), 0, -1, data)
			testkit.WaitUntil(t, "all chunks are on disk", nothingDirty(s))
			for _, k := range s.memory.chunksOf("p:test") {
				s.memory.remove(k)
			}
			d.mu.Lock()
			d.chunks[chunkID{"p:test", 1}].badFrom = bad
			d.mu.Unlock()
			got, err := readInSteps(l, testObject(data), 0, -1, 10*kib)
			if err != nil || !bytes.Equal(got, data) {
				t.Fatalf("read %d bytes: %v", len(got), err)
			}
			if n, _ := o.stats(); n != int64(len(data))+64*kib {
				t.Fatalf("the origin sent %d bytes", n)
			}
			if s.Stats().VerifyFailures["disk"] != 1 {
				t.Fatalf("unexpected statistics: %+v", s.Stats())
			}
		})
	}
}

// The client has already received bytes that differ from the correct chunk.
func TestResponseIsCutAfterCorruptDiskBytesWereSent(t *testing.T) {
	data := randomImage(64 * kib)
	d := newFakeDisk()
	s := openStore(t, testConfig(8), d)
	l := s.NewLevel("home", &origin{data: data})
	expectRange(t, l, testObject(data), 0, -1, data)
	testkit.WaitUntil(t, "all chunks are on disk", nothingDirty(s))
	for _, k := range s.memory.chunksOf("p:test") {
		s.memory.remove(k)
	}
	c := d.chunks[chunkID{"p:test", 0}]
	c.badFrom, c.data[100] = 40*kib, c.data[100]^1
	if got, err := readInSteps(l, testObject(data), 0, -1, 10*kib); !errors.Is(err, chunk.ErrCorrupt) || len(got) > 40*kib {
		t.Fatalf("read %d bytes: %v", len(got), err)
	}
}

func TestFullDiskDoesNotAffectReaders(t *testing.T) {
	data := randomImage(12 * 64 * kib)
	d := newFakeDisk()
	d.full = true
	s := openStore(t, testConfig(4), d)
	expectRange(t, s.NewLevel("home", &origin{data: data}), testObject(data), 0, -1, data)
	testkit.WaitUntil(t, "the disk has refused all chunks", func() bool { return s.Stats().BytesNotOnDisk >= int64(len(data)) })
}

// At most half of the buffers wait for a slow disk. Then new fetches wait; bytes that have
// arrived are sent.
func TestFetchesWaitForSlowDisk(t *testing.T) {
	data := randomImage(12 * 64 * kib)
	d := newFakeDisk()
	d.blockWrites = make(chan struct{})
	s := openStore(t, testConfig(8), d)
	done := make(chan struct{})
	o := &origin{data: data}
	go func() { defer close(done); expectRange(t, s.NewLevel("home", o), testObject(data), 0, -1, data) }()
	testkit.WaitUntil(t, "half of the buffers are dirty", func() bool { return s.Stats().BuffersDirty >= 4 && s.pool.waiterCount.Load() > 0 })
	if n, _ := o.stats(); n != 4*64*kib {
		t.Fatalf("the origin has sent %d bytes, want 4 chunks", n)
	}
	close(d.blockWrites)
	<-done
	testkit.WaitUntil(t, "all chunks are on disk", nothingDirty(s))
	if d.count() != 12 {
		t.Fatalf("%d chunks are on disk, want 12", d.count())
	}
}

func TestPopularDiskChunkIsCopiedToMemory(t *testing.T) {
	data := randomImage(64 * kib)
	d := newFakeDisk()
	s := openStore(t, testConfig(8), d)
	l := s.NewLevel("home", &origin{data: data})
	expectRange(t, l, testObject(data), 0, -1, data)
	testkit.WaitUntil(t, "the chunk is on disk", nothingDirty(s))
	s.memory.remove(chunkID{"p:test", 0})
	for range readsBeforeCopy + 2 {
		expectRange(t, l, testObject(data), 0, -1, data)
	}
	if !s.memory.contains(chunkID{"p:test", 0}) || d.reads > readsBeforeCopy {
		t.Fatalf("the chunk is not in memory after %d reads from disk", d.reads)
	}
}

// A full disk has refused the chunks. When it has space again, the next read from memory causes
// the write.
func TestRefusedChunkIsWrittenAfterNextRead(t *testing.T) {
	data := randomImage(3 * 64 * kib)
	d := newFakeDisk()
	d.full = true
	o := &origin{data: data}
	s := openStore(t, testConfig(16), d)
	l := s.NewLevel("home", o)
	expectRange(t, l, testObject(data), 0, -1, data)
	testkit.WaitUntil(t, "the disk has refused all chunks", func() bool { return s.Stats().BytesNotOnDisk >= int64(len(data)) && nothingDirty(s)() })
	d.mu.Lock()
	d.full = false
	d.mu.Unlock()
	expectRange(t, l, testObject(data), 0, -1, data)
	testkit.WaitUntil(t, "all chunks are on disk", func() bool { return d.count() == 3 })
	if n, _ := o.stats(); n != int64(len(data)) {
		t.Errorf("the origin sent %d bytes", n)
	}
}

// corruptDisk reports each chunk as corrupt, and cancels the reader at the same moment.
type corruptDisk struct {
	*fakeDisk
	cancelReader context.CancelFunc
}

func (d corruptDisk) OpenChunk(context.Context, chunk.Key, int) (diskChunk, error) {
	d.cancelReader()
	return nil, chunk.ErrCorrupt
}

func TestCorruptDiskChunkIsCountedAfterReaderLeft(t *testing.T) {
	data := randomImage(64 * kib)
	d := newFakeDisk()
	s := openStore(t, testConfig(4), d)
	l := s.NewLevel("home", &origin{data: data})
	expectRange(t, l, testObject(data), 0, -1, data)
	testkit.WaitUntil(t, "the chunk is on disk", nothingDirty(s))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	again := openStore(t, testConfig(4), corruptDisk{d, cancel})
	if _, err := readRange(ctx, again.NewLevel("home", &origin{data: data}), testObject(data), 0, -1); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if n := again.Stats().VerifyFailures["disk"]; n != 1 {
		t.Errorf("%d corrupt chunks were counted, want 1", n)
	}
}

// Readers that read the same chunk from memory at once queue it for the disk only once. Else
// its buffer could be reused while the second write still reads it.
func TestConcurrentReadersQueueChunkOnce(t *testing.T) {
	d := newFakeDisk()
	s := openStore(t, testConfig(8), d)
	data := randomImage(64 * kib)
	o := testObject(data)
	o.MemoryOnly = true
	expectRange(t, s.NewLevel("home", &origin{data: data}), o, 0, -1, data)
	e := s.memory.pin(chunkID{o.Key, 0})
	defer s.memory.unpin(e)

	d.blockWrites = make(chan struct{})
	var wg sync.WaitGroup
	s.pool.mu.Lock() // the readers wait here after they have found the chunk clean
	for range 8 {
		wg.Go(func() { s.disk.enqueueIfMissing(e, s.useOf(chunk.Object{}, 0)) })
	}
	time.Sleep(10 * time.Millisecond)
	s.pool.mu.Unlock()
	wg.Wait()
	if n := s.Stats().BuffersDirty; n != 1 {
		t.Errorf("%d buffers count as dirty, want 1", n)
	}
	close(d.blockWrites)
	testkit.WaitUntil(t, "nothing waits for the disk", nothingDirty(s))
	if d.writes != 1 {
		t.Errorf("the chunk was written %d times", d.writes)
	}
}
