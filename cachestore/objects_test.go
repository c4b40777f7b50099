package cachestore

import (
	"bytes"
	"context"
	"io"
	"sync"
	"testing"

	"glimpse/bench/testkit"
)

// A response that runs during a rename continues with the same chunks, and the new key has all
// of them.
func TestReaderContinuesAfterRename(t *testing.T) {
	for name, d := range map[string]diskTier{"memory": nil, "disk": newFakeDisk()} {
		t.Run(name, func(t *testing.T) {
			data := randomImage(8 * 64 * kib)
			o := &origin{data: data}
			s := openStore(t, testConfig(16), d)
			l := s.NewLevel("home", o)
			expectRange(t, l, testObject(data), 0, -1, data)
			b, err := l.Open(t.Context(), testObject(data), 0, -1)
			testkit.Must(t, err)
			defer b.Close()
			head := make([]byte, 100*kib)
			if _, err := io.ReadFull(b, head); err != nil {
				t.Fatal(err)
			}
			to := testObject(data)
			to.Key = "c:sha512:abc:1"
			s.Rename("p:test", to)
			rest, err := io.ReadAll(b)
			if err != nil || !bytes.Equal(append(head, rest...), data) {
				t.Fatal(err)
			}
			expectRange(t, l, to, 0, -1, data)
			if n, _ := o.stats(); n != int64(len(data)) {
				t.Fatalf("the origin sent %d bytes, want %d", n, len(data))
			}
		})
	}
}

// An object gets its new key while clients read it. The race detector checks how they read the ids of its chunks.
func TestReadersAndRenamesShareChunks(t *testing.T) {
	data := randomImage(100)
	s := openStore(t, testConfig(16), nil)
	l := s.NewLevel("home", &origin{data: data})
	first, second := testObject(data), withKey(testObject(data), "c:sha512:abc:1")
	expectRange(t, l, first, 0, -1, data)
	var renaming sync.WaitGroup
	defer renaming.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	renaming.Go(func() {
		for ctx.Err() == nil {
			s.Rename(first.Key, second)
			s.Rename(second.Key, first)
		}
	})
	for range 3000 {
		expectRange(t, l, first, 0, -1, data)
	}
}

func TestChunkDroppedDuringFetchIsNotCached(t *testing.T) {
	data := randomImage(64 * kib)
	gate, at := make(chan struct{}), make(chan struct{})
	d := newFakeDisk()
	o := &origin{data: data, beforePiece: func(off int64) {
		if off == 32*kib {
			close(at)
			<-gate
		}
	}}
	s := openStore(t, testConfig(8), d)
	l := s.NewLevel("home", o)
	b, err := l.Open(t.Context(), testObject(data), 0, 10*kib)
	testkit.Must(t, err)
	defer b.Close()
	head := make([]byte, 2*kib) // the rest is sent only after verification
	if _, err := io.ReadFull(b, head); err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		rest := make([]byte, 8*kib)
		if _, err := b.Read(rest); err != nil || !bytes.Equal(append(head, rest...), data[:10*kib]) {
			t.Error(err)
		}
	}()
	<-at
	testkit.WaitUntil(t, "the reader waits for the fetch", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		f := l.fetches[chunkID{"p:test", 0}]
		f.batch.mu.Lock()
		defer f.batch.mu.Unlock()
		return f.waiters > 0
	})
	s.Drop("p:test")
	close(gate)
	<-done
	testkit.WaitUntil(t, "the chunk has left memory and disk", func() bool { return s.Stats().MemoryBytes == 0 && d.count() == 0 && s.Stats().BuffersInUse == 0 })
}

func TestDropRemovesObjectFromMemoryAndDisk(t *testing.T) {
	data := randomImage(6 * 64 * kib)
	d := newFakeDisk()
	o := &origin{data: data}
	s := openStore(t, testConfig(16), d)
	l := s.NewLevel("home", o)
	expectRange(t, l, testObject(data), 0, -1, data)
	s.Drop("p:test")
	testkit.WaitUntil(t, "the object has left memory and disk", func() bool { return s.Stats().BuffersInUse == 0 && d.count() == 0 })
	expectRange(t, l, testObject(data), 0, -1, data)
	if n, _ := o.stats(); n != 2*int64(len(data)) {
		t.Fatalf("the origin sent %d bytes", n)
	}
}
