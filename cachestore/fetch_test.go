package cachestore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

func shortSleep() { time.Sleep(time.Millisecond) }

// The origin sends each byte once, for any number of readers on any level.
func TestConcurrentReadersShareOneFetch(t *testing.T) { synctest.Test(t, checkReadersShareOneFetch) }

func checkReadersShareOneFetch(t *testing.T) {
	data := randomImage(20*64*kib + 777)
	o := &origin{data: data, beforePiece: func(int64) { time.Sleep(time.Millisecond) }} // all readers arrive during the first fetch
	s := openStore(t, testConfig(64), nil)
	home := s.NewLevel("home", o)
	client := s.NewLevel("client", s.NewLevel("zone", home))
	var wg sync.WaitGroup
	for i := range 30 {
		l := client
		if i%3 == 0 {
			l = home
		}
		wg.Go(func() { expectRange(t, l, testObject(data), 0, -1, data) })
	}
	wg.Wait()
	if got, _ := o.stats(); got != int64(len(data)) {
		t.Fatalf("the origin sent %d bytes, want %d", got, len(data))
	}
	if st := s.Stats(); st.SentMemory+st.SentOrigin != 30*int64(len(data)) {
		t.Fatalf("wrong number of sent bytes: %+v", st)
	}
}

// The first reader leaves after more than half of the chunk has arrived. The chunk is completed.
func TestFetchContinuesAfterFirstReaderLeaves(t *testing.T) {
	data := randomImage(64 * kib)
	half := make(chan struct{})
	o := &origin{data: data, beforePiece: func(off int64) {
		if off == 48*kib {
			<-half
		}
	}}
	s := openStore(t, testConfig(8), nil)
	l := s.NewLevel("home", o)
	ctx, cancel := context.WithCancel(t.Context())
	b, err := l.Open(ctx, testObject(data), 0, -1)
	testkit.Must(t, err)
	if _, err := io.ReadFull(b, make([]byte, 40*kib)); err != nil {
		t.Fatal(err)
	}
	cancel()
	b.Close()
	close(half)
	testkit.WaitUntil(t, "the chunk is cached", func() bool {
		ok, _ := l.store.Peek(t.Context(), testObject(data), 0, func([]byte) error { return nil })
		return ok
	})
	expectRange(t, l, testObject(data), 0, -1, data)
	if got, _ := o.stats(); got != int64(len(data)) {
		t.Fatalf("the origin sent %d bytes, want %d", got, len(data))
	}
}

func TestFetchStopsWithoutReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data, gone := randomImage(3*64*kib), make(chan struct{})
		o := &origin{data: data, beforePiece: func(off int64) {
			if off > 0 {
				<-gone
			}
		}}
		s := openStore(t, testConfig(8), nil)
		b, err := s.NewLevel("home", o).Open(t.Context(), testObject(data), 0, -1)
		testkit.Must(t, err)
		b.Close()
		close(gone)
		time.Sleep(time.Second)
		if sent, _ := o.stats(); sent != 16*kib || s.Stats().BuffersInUse != 0 {
			t.Fatalf("the fetch continued without readers to %d bytes: %+v", sent, s.Stats())
		}
	})
}

func TestFirstByteIsSentBeforeChunkIsComplete(t *testing.T) {
	data := randomImage(64 * kib)
	last := make(chan struct{})
	o := &origin{data: data, beforePiece: func(off int64) {
		if off >= 48*kib {
			<-last
		}
	}}
	s := openStore(t, testConfig(4), nil)
	b, err := s.NewLevel("home", o).Open(t.Context(), testObject(data), 0, -1)
	testkit.Must(t, err)
	defer b.Close()
	got := make([]byte, 48*kib)
	if _, err := io.ReadFull(b, got); err != nil || !bytes.Equal(got, data[:48*kib]) {
		t.Fatalf("%v", err)
	}
	close(last)
	rest, err := io.ReadAll(b)
	if err != nil || !bytes.Equal(rest, data[48*kib:]) {
		t.Fatalf("%v", err)
	}
}

// A fetch from a source that never waits doesn't keep the core from the readers.
func TestFirstByteIsSentWhileSourceNeverWaits(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const readers = 8
	c := testConfig(0)
	c.Geometry, c.Memory = chunk.DefaultGeometry, 8*chunk.DefaultGeometry.ChunkSize
	data := randomImage(int(c.Geometry.ChunkSize))
	var s *Store
	var opened atomic.Int32
	atEnd := int32(-1)
	o := &origin{data: data, beforePiece: func(off int64) {
		switch off {
		case 0:
			testkit.WaitUntil(t, "all readers wait", func() bool { return s.waitingOpens.Load() == readers })
		case int64(len(data)) - 16*kib:
			atEnd = opened.Load()
		}
	}}
	s = openStore(t, c, nil)
	l := s.NewLevel("home", o)
	var wg sync.WaitGroup
	for range readers {
		wg.Go(func() {
			b, err := l.Open(t.Context(), testObject(data), 0, -1)
			opened.Add(1)
			if err != nil {
				t.Error(err)
				return
			}
			t.Cleanup(func() { b.Close() }) // a fetch without readers would stop
		})
	}
	wg.Wait()
	testkit.WaitUntil(t, "the fetch has ended", func() bool { return s.Stats().MemoryBytes > 0 })
	if atEnd != readers {
		t.Fatalf("%d of %d readers had their first byte before the last piece arrived", atEnd, readers)
	}
}

// The origin always sends a wrong chunk. No client receives all of it.
func TestEndOfCorruptChunkIsNeverSent(t *testing.T) {
	data := randomImage(2 * 64 * kib)
	c := testConfig(8)
	c.Manifests = manifest(data)
	o := &origin{data: data, changePiece: func(p chunk.Piece) chunk.Piece {
		if p.Off == 64*kib+16*kib {
			p.Data[5] ^= 1
		}
		return p
	}}
	o.beforePiece = func(off int64) {
		if off == int64(len(data)) {
			time.Sleep(20 * time.Millisecond) // gives a reader the time to send too much
		}
	}
	s := openStore(t, c, nil)
	l := s.NewLevel("home", o)
	got, err := readRange(chunk.WithEarlyBytes(t.Context()), l, testObject(data), 0, -1)
	if !errors.Is(err, chunk.ErrCorrupt) {
		t.Fatalf("want ErrCorrupt, got %v", err)
	}
	if len(got) > len(data)-8*kib {
		t.Fatalf("the client received %d of %d bytes", len(got), len(data))
	}
	if n := s.Stats().VerifyFailures["origin"]; n == 0 || n%3 != 0 {
		t.Fatalf("%d verification failures were counted", n)
	}
	o.mu.Lock()
	o.changePiece = nil
	o.mu.Unlock()
	expectRange(t, l, testObject(data), 0, -1, data) // the error is not cached
}

// A response with early bytes continues if it has sent none of the wrong ones. Otherwise it is cut.
func TestWrongChunkIsFetchedAgain(t *testing.T) {
	for name, c := range map[string]struct {
		at  int64 // offset of the wrong byte
		cut bool
	}{
		"wrong bytes were sent":      {at: 20 * kib, cut: true},
		"wrong bytes were held back": {at: 63 * kib},
	} {
		t.Run(name, func(t *testing.T) {
			data := randomImage(64 * kib)
			cfg := testConfig(8)
			cfg.Manifests = manifest(data)
			var once atomic.Bool
			var reported atomic.Int32
			cfg.OnWrongChunk = func(o chunk.Object) {
				if o.Key == testObject(data).Key {
					reported.Add(1)
				}
			}
			read := make(chan struct{})
			o := &origin{data: data}
			o.changePiece = func(p chunk.Piece) chunk.Piece {
				if c.at >= p.Off && c.at < p.Off+p.Len && once.CompareAndSwap(false, true) {
					p.Data[c.at-p.Off] ^= 0xff
				}
				return p
			}
			o.beforePiece = func(off int64) {
				if off == 64*kib { // the reader has read all that it may read before the verification
					<-read
				}
			}
			s := openStore(t, cfg, nil)
			b, err := s.NewLevel("home", o).Open(chunk.WithEarlyBytes(t.Context()), testObject(data), 0, -1)
			testkit.Must(t, err)
			defer b.Close()
			got := make([]byte, 56*kib)
			if _, err := io.ReadFull(b, got); err != nil {
				t.Fatal(err)
			}
			close(read)
			rest, err := io.ReadAll(b)
			if reported.Load() != 1 {
				t.Errorf("the wrong chunk was reported %d times", reported.Load())
			}
			if c.cut {
				if !errors.Is(err, chunk.ErrCorrupt) || len(rest) > 0 {
					t.Fatalf("want a cut response, got %d more bytes, %v", len(rest), err)
				}
				return
			}
			if err != nil || !bytes.Equal(append(got, rest...), data) {
				t.Fatalf("want the correct bytes, got %v", err)
			}
		})
	}
}

// Without a manifest the digest of the first fetch counts as correct. If a later fetch has
// another digest, either copy may be wrong, so the store keeps none.
func TestChangedDigestIsRejectedWithoutManifest(t *testing.T) {
	data := randomImage(64 * kib)
	o := &origin{data: data}
	s := openStore(t, testConfig(4), nil)
	l := s.NewLevel("home", o)
	expectRange(t, l, testObject(data), 0, -1, data)
	for _, k := range s.memory.chunksOf("p:test") {
		s.memory.remove(k) // evicted
	}
	o.data = randomImage(64*kib + 1)[:64*kib]
	if _, err := readRange(t.Context(), l, testObject(data), 0, -1); !errors.Is(err, chunk.ErrCorrupt) {
		t.Fatalf("want ErrCorrupt, got %v", err)
	}
	if ok, _ := s.Peek(t.Context(), testObject(data), 0, func([]byte) error { return nil }); ok {
		t.Fatal("the chunk is still cached")
	}
}

func TestSourceFailureReachesAllReaders(t *testing.T) {
	broken := errors.New("connection reset")
	for name, c := range map[string]struct {
		o    *origin
		want error
	}{
		"ends too early":       {&origin{limit: 100 * kib}, io.ErrUnexpectedEOF},
		"sends too much":       {&origin{extraByte: true}, chunk.ErrUnavailable},
		"the object changes":   {&origin{failAt: failAt(80*kib, chunk.ErrChanged)}, chunk.ErrChanged},
		"breaks permanently":   {&origin{failAt: failAt(80*kib, broken)}, broken},
		"sends a wrong offset": {&origin{changePiece: func(p chunk.Piece) chunk.Piece { p.Off++; return p }}, chunk.ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			data := randomImage(3 * 64 * kib)
			c.o.data = data
			s := openStore(t, testConfig(8), nil)
			l := s.NewLevel("home", c.o)
			var wg sync.WaitGroup
			for range 5 {
				wg.Go(func() {
					got, err := readRange(t.Context(), l, testObject(data), 0, -1)
					if !errors.Is(err, c.want) || !bytes.HasPrefix(data, got) || len(got) == len(data) {
						t.Errorf("got %d bytes, %v", len(got), err)
					}
				})
			}
			wg.Wait()
		})
	}
}

// failAt returns an error for all reads from an offset on.
func failAt(at int64, err error) func(int64) error {
	return func(off int64) error {
		if off >= at {
			return err
		}
		return nil
	}
}

func TestBrokenStreamResumesAtItsOffset(t *testing.T) {
	data := randomImage(2 * 64 * kib)
	var once atomic.Bool
	o := &origin{data: data, failAt: func(off int64) error {
		if off == 32*kib && once.CompareAndSwap(false, true) {
			return errors.New("connection reset")
		}
		return nil
	}}
	s := openStore(t, testConfig(8), nil)
	expectRange(t, s.NewLevel("home", o), testObject(data), 0, -1, data)
	if got, _ := o.stats(); got != int64(len(data)) {
		t.Fatalf("the origin sent %d bytes, want %d", got, len(data))
	}
}

// Chunks of zeros occupy no buffer, and are fetched only once.
func TestZeroChunksUseNoBuffer(t *testing.T) {
	data := make([]byte, 10*64*kib)
	copy(data[5*64*kib:], "not empty")
	d := newFakeDisk()
	o := &origin{data: data}
	s := openStore(t, testConfig(4), d)
	l := s.NewLevel("home", o)
	for range 2 {
		expectRange(t, l, testObject(data), 0, -1, data)
	}
	if got, _ := o.stats(); got != int64(len(data)) {
		t.Fatalf("the origin sent %d bytes, want %d", got, len(data))
	}
	testkit.WaitUntil(t, "9 zero marks and 1 chunk are on disk", func() bool { d.mu.Lock(); defer d.mu.Unlock(); return len(d.zeros) == 9 && len(d.chunks) == 1 })
	if st := s.Stats(); st.MemoryBytes != 64*kib {
		t.Fatalf("%d bytes are in memory, want one chunk", st.MemoryBytes)
	}
	if ok, err := s.Peek(t.Context(), testObject(data), 0, func(b []byte) error {
		if !chunk.IsZero(b) || len(b) != 64*kib {
			t.Error("the chunk does not consist of zeros")
		}
		return nil
	}); !ok || err != nil {
		t.Fatal(ok, err)
	}
}

func TestZeroChunksOfManifestNeedNoOrigin(t *testing.T) {
	data := make([]byte, 4*64*kib)
	c := testConfig(4)
	c.Manifests = manifest(data)
	o := &origin{data: data}
	s := openStore(t, c, nil)
	expectRange(t, s.NewLevel("home", o), testObject(data), 0, -1, data)
	if _, opens := o.stats(); opens != 0 {
		t.Fatal("the origin was read")
	}
}

func TestRangeInsideChunkFetchesOneChunk(t *testing.T) {
	data := randomImage(40 * 64 * kib)
	o := &origin{data: data}
	s := openStore(t, testConfig(64), nil)
	off := int64(17*64*kib + 1000)
	expectRange(t, s.NewLevel("home", o), testObject(data), off, 2000, data[off:off+2000])
	if got, opens := o.stats(); got != 64*kib || opens != 1 {
		t.Fatalf("the origin sent %d bytes in %d streams", got, opens)
	}
}

func TestReadAheadUsesConfiguredStreams(t *testing.T) {
	data := randomImage(16 * 64 * kib)
	var now, most atomic.Int32
	release := make(chan struct{})
	o := &origin{data: data}
	c := testConfig(32)
	c.ReadAhead, c.FetchStreams = 8, 4
	s := openStore(t, c, nil)
	var inside sync.Map
	o.beforePiece = func(off int64) {
		if _, again := inside.LoadOrStore(off, true); !again && off%(2*64*kib) == 0 {
			most.Store(max(most.Load(), now.Add(1)))
			<-release
			now.Add(-1)
		}
	}
	done := make(chan struct{})
	go func() { defer close(done); expectRange(t, s.NewLevel("home", o), testObject(data), 0, -1, data) }()
	testkit.WaitUntil(t, "four streams are open", func() bool { return now.Load() == 4 })
	close(release)
	<-done
	if most.Load() != 4 {
		t.Fatalf("%d streams were open at once, want 4", most.Load())
	}
	if got, opens := o.stats(); got != int64(len(data)) || opens > 12 {
		t.Fatalf("the origin sent %d bytes in %d streams", got, opens)
	}
}
