package cachestore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

const folderBuffers, folderChunks = 16, 64

// ownFolder is a node whose memory is full, and which has verified an image of its own folder once.
type ownFolder struct {
	store           *Store
	level           *Level
	object          chunk.Object
	data            []byte
	fetches, passes *origin // read the same file
}

func newOwnFolder(t *testing.T) *ownFolder {
	t.Helper()
	data := randomImage(folderChunks*64*kib - 100)
	file := bytes.Clone(data)
	f := &ownFolder{data: data, object: testObject(data), fetches: &origin{data: file}, passes: &origin{data: file}}
	f.object.MemoryOnly, f.object.InOwnFolder = true, true
	c := testConfig(folderBuffers)
	c.OwnFolder, c.Manifests = f.passes, manifest(data)
	f.store = openStore(t, c, nil)
	f.level = f.store.NewLevel("home", f.fetches)
	expectRange(t, f.level, f.object, 0, -1, data)
	if n, _ := f.passes.stats(); n != 0 {
		t.Fatalf("%d bytes have passed the memory before their first check", n)
	}
	f.fetches.served = 0
	return f
}

// chunksRead returns the chunks that the folder has sent in each way, since newOwnFolder.
func (f *ownFolder) chunksRead() (fetched, passed int) {
	a, _ := f.fetches.stats()
	b, _ := f.passes.stats()
	return testGeometry.ChunkCount(a), testGeometry.ChunkCount(b)
}

func TestImagesThatDoNotFitPassMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newOwnFolder(t)
		expectRange(t, f.level, f.object, 0, -1, f.data)
		if fetched, passed := f.chunksRead(); fetched > 2 || passed < folderChunks-folderBuffers-2 {
			t.Errorf("own folder: %d chunks were fetched, and %d have passed the memory", fetched, passed)
		}
		for _, r := range [][2]int64{{5, 1}, {100, 10 * 64 * kib}, {3 * 64 * kib, 20*64*kib + 1}} {
			expectRange(t, f.level, f.object, r[0], r[1], f.data[r[0]:][:r[1]])
		}

		d := newFakeDisk()
		s := openStore(t, testConfig(folderBuffers), d)
		l, o := s.NewLevel("home", &origin{data: f.data}), testObject(f.data)
		expectRange(t, l, o, 0, -1, f.data)
		testkit.WaitUntil(t, "all chunks are on disk", nothingDirty(s))
		before := s.Stats().EvictedMemory
		for range 3 {
			expectRange(t, l, o, 0, -1, f.data)
		}
		if evicted := s.Stats().EvictedMemory - before; evicted != 0 {
			t.Errorf("disk tier: copies that nobody reads have evicted %d bytes", evicted)
		}
	})
}

// lockstep gives all clients the same rate.
type lockstep struct{ io.Writer }

func (w lockstep) Write(b []byte) (int, error) {
	time.Sleep(time.Duration(len(b)) * time.Microsecond)
	return w.Writer.Write(b)
}

func runStorm(t *testing.T, l *Level, o chunk.Object, want []byte) {
	t.Helper()
	var clients sync.WaitGroup
	for i := range 8 {
		clients.Go(func() {
			time.Sleep(time.Duration(i) * time.Millisecond)
			var got bytes.Buffer
			body, err := l.Open(t.Context(), o, 0, -1)
			if err == nil {
				defer body.Close()
				_, err = body.WriteTo(lockstep{&got})
			}
			if err != nil || !bytes.Equal(got.Bytes(), want) {
				t.Errorf("a client has got %d bytes: %v", got.Len(), err)
			}
		})
	}
	clients.Wait()
}

func TestStormReadsEachDiskOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newOwnFolder(t)
		runStorm(t, f.level, f.object, f.data)
		if fetched, passed := f.chunksRead(); fetched+passed > folderChunks {
			t.Errorf("own folder: %d chunks were fetched, and %d have passed the memory", fetched, passed)
		}

		d := newFakeDisk()
		s := openStore(t, testConfig(folderBuffers), d)
		l, o := s.NewLevel("home", &origin{data: f.data}), testObject(f.data)
		expectRange(t, l, o, 0, -1, f.data)
		testkit.WaitUntil(t, "all chunks are on disk", nothingDirty(s))
		runStorm(t, l, o, f.data)
		if d.reads > folderChunks+1 {
			t.Errorf("disk tier: %d reads of %d chunks", d.reads, folderChunks)
		}
	})
}

func TestSlowFolderIsReadAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newOwnFolder(t)
		f.passes.beforePiece = func(int64) { time.Sleep(slowFolderTime) }
		expectRange(t, f.level, f.object, 0, -1, f.data)
		if fetched, passed := f.chunksRead(); passed > 4 || fetched+passed > folderChunks {
			t.Errorf("%d chunks were fetched, and %d have passed the memory", fetched, passed)
		}
	})
}

func TestChangedFileGivesNoCleanDownload(t *testing.T) {
	for _, at := range []int{0, 64 * kib, 20*64*kib + 12345, 30*64*kib - 1} {
		synctest.Test(t, func(t *testing.T) {
			f := newOwnFolder(t)
			f.fetches.data[at] ^= 1
			got, err := readRange(t.Context(), f.level, f.object, 0, -1)
			if !errors.Is(err, chunk.ErrCorrupt) || len(got) >= (at/(64*kib)+1)*64*kib {
				t.Errorf("bit at %d: the client has got %d bytes: %v", at, len(got), err)
			}
			f.fetches.data[at] ^= 1
			expectRange(t, f.level, f.object, 0, -1, f.data)
		})
	}
}

func TestFetchesContinueAfterFailedPass(t *testing.T) {
	for name, spoil := range map[string]func(*origin){
		"error":      func(o *origin) { o.failAt = func(int64) error { return chunk.ErrUnavailable } },
		"short file": func(o *origin) { o.limit = 10*64*kib + 16*kib },
		"other data": func(o *origin) { o.data = slices.Repeat([]byte{1}, len(o.data)) },
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newOwnFolder(t)
			spoil(f.passes)
			expectRange(t, f.level, f.object, 0, -1, f.data)
			if _, opens := f.passes.stats(); opens == 0 || opens > 8 || f.store.folderReaders.Load() != 0 {
				t.Errorf("%s: %d streams, and %d open readers", name, opens, f.store.folderReaders.Load())
			}
		})
	}
}

func TestUploadedChunksNeedNoDigest(t *testing.T) {
	data := randomImage(3 * 64 * kib)
	s, o := openStore(t, testConfig(8), nil), testObject(data)
	o.MemoryOnly = true
	w := s.NewWriter("token", true)
	uploadAll(t, s, w, data)
	w.Publish(o)
	for i := range 3 {
		if _, sums := s.knownSums(o, i); !slices.Equal(sums, s.sums.ofChunk(data[i*64*kib:][:64*kib])) {
			t.Errorf("chunk %d has the checksums %v", i, sums)
		}
	}
}

func TestClientThatLeavesEndsWaitOfPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newOwnFolder(t)
		f.store.ownFolder = silentSource{}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := readRange(ctx, f.level, f.object, 0, -1)
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
	})
}

type silentSource struct{}

func (silentSource) OpenRange(ctx context.Context, _ chunk.Object, _, _ int64) (chunk.Stream, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}
