package cachestore

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
	"glimpse/registry/base/vfs/memfs"
)

// Readers find the chunks afterwards, and the level's own source is never read.
func TestFetchFromUsesGivenSource(t *testing.T) {
	data := randomImage(6*64*kib + 5)
	own, peer := &origin{data: data}, &origin{data: data}
	d := newFakeDisk()
	s := openStore(t, testConfig(16), d)
	l := s.NewLevel("home", own)
	o := testObject(data)
	for i := range testGeometry.ChunkCount(o.Size) {
		if err := l.FetchFrom(t.Context(), o, i, peer); err != nil {
			t.Fatal(i, err)
		}
		if err := l.FetchFrom(t.Context(), o, i, peer); err != nil { // the chunk is cached now
			t.Fatal(i, err)
		}
	}
	expectRange(t, l, o, 0, -1, data)
	if n, _ := own.stats(); n > 0 {
		t.Errorf("the level's own source sent %d bytes", n)
	}
	if n, opens := peer.stats(); n != o.Size || opens != testGeometry.ChunkCount(o.Size) {
		t.Errorf("the peer sent %d bytes in %d streams, want %d bytes", n, opens, o.Size)
	}
	testkit.WaitUntil(t, "all chunks are on disk", func() bool { return d.count() == testGeometry.ChunkCount(o.Size) })
	if err := l.FetchFrom(t.Context(), o, testGeometry.ChunkCount(o.Size), peer); !errors.Is(err, chunk.ErrRange) {
		t.Errorf("chunk after the end: %v", err)
	}
}

// The other node no longer has the chunk. A reader that has joined the fetch gets the data from
// the level's own source.
func TestFailedFetchFromDoesNotFailReaders(t *testing.T) {
	data := randomImage(64 * kib)
	gate := make(chan struct{})
	own := &origin{data: data}
	peer := &origin{data: data, beforePiece: func(int64) { <-gate }, failAt: func(int64) error { return chunk.ErrNotResident }}
	s := openStore(t, testConfig(8), nil)
	l := s.NewLevel("home", own)
	o := testObject(data)
	pulled, read := make(chan error, 1), make(chan error, 1)
	go func() { pulled <- l.FetchFrom(context.Background(), o, 0, peer) }()
	testkit.WaitUntil(t, "the peer is read", func() bool { _, opens := peer.stats(); return opens > 0 })
	go func() {
		got, err := readRange(context.Background(), l, o, 0, -1)
		if err == nil && !bytes.Equal(got, data) {
			err = errors.New("wrong bytes")
		}
		read <- err
	}()
	testkit.WaitUntil(t, "the reader has joined", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		f := l.fetches[chunkID{o.Key, 0}]
		f.batch.mu.Lock()
		defer f.batch.mu.Unlock()
		return f.readers == 2
	})
	if n, _ := own.stats(); n > 0 {
		t.Error("the level's own source was read before the peer failed")
	}
	close(gate)
	if err := <-pulled; !errors.Is(err, chunk.ErrNotResident) {
		t.Errorf("FetchFrom: %v", err)
	}
	if err := <-read; err != nil {
		t.Errorf("reader: %v", err)
	}
}

// The client level has fetched chunks that only stay in memory. When this node becomes their
// owner, they are written to disk and not fetched again.
func TestFetchFromWritesMemoryChunkToDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data := randomImage(2 * 64 * kib)
		from := &origin{data: data}
		d := newFakeDisk()
		s := openStore(t, testConfig(16), d)
		zone := s.NewLevel("zone", &origin{})
		client := s.NewLevelWithRemote("client", zone, Remote{
			Source: from, Owns: func(chunk.Object, int) bool { return false }, KeepOnDisk: func(chunk.Object, int) bool { return false },
		})
		o := testObject(data)
		expectRange(t, client, o, 0, -1, data)
		before, _ := from.stats()
		if d.count() > 0 {
			t.Fatal("the chunks are on disk already, so the test would test nothing")
		}
		peer := &origin{data: data}
		for i := range 2 {
			testkit.Must(t, zone.FetchFrom(t.Context(), o, i, peer))
		}
		testkit.WaitUntil(t, "the chunks are on disk", func() bool { return d.count() == 2 })
		after, _ := from.stats()
		if n, _ := peer.stats(); n > 0 || after != before {
			t.Errorf("%d bytes were read, though the chunks were cached", n+after-before)
		}
	})
}

func TestFetchFromRejectsWrongBytes(t *testing.T) {
	data := randomImage(64 * kib)
	c := testConfig(8)
	c.Manifests = manifest(data)
	peer := &origin{data: data, changePiece: func(p chunk.Piece) chunk.Piece { p.Data[7] ^= 1; return p }}
	own := &origin{data: data}
	s := openStore(t, c, nil)
	l := s.NewLevel("home", own)
	o := testObject(data)
	if err := l.FetchFrom(t.Context(), o, 0, peer); !errors.Is(err, chunk.ErrCorrupt) {
		t.Errorf("FetchFrom: %v", err)
	}
	if s.IsResident(o, 0) || s.Stats().VerifyFailures["peer"] == 0 {
		t.Errorf("the corrupt chunk is cached, or was not counted: %+v", s.Stats().VerifyFailures)
	}
	expectRange(t, l, o, 0, -1, data)
}

// The store lists all kinds of objects: with a private key, renamed after hashing, uploaded, and
// with only zeros.
func TestObjectsAreListedAfterRestart(t *testing.T) {
	fs := memfs.New(1 << 30)
	c := testConfig(16)
	c.Disk = disk.Config{Path: "cache", Size: 64 << 20, FS: fs}
	run := func(fn func(s *Store, l *Level)) {
		s, err := Open(t.Context(), c)
		testkit.Must(t, err)
		fn(s, s.NewLevel("home", &origin{data: randomImage(3 * 64 * kib)}))
		closeStore(t, s)
	}
	data := randomImage(3 * 64 * kib)
	private := chunk.Object{Key: "p:private", Size: int64(len(data)), Validator: "\"\xff\n", Ref: "image/1"}
	before := chunk.Object{Key: "p:before", Size: int64(len(data)), Validator: "v", Ref: "image/2"}
	hashed := chunk.Object{Key: chunk.ContentKey("sha512", "ab", int64(len(data)), ""), Size: int64(len(data)), Ref: "image/2"}
	uploaded := chunk.Object{Key: chunk.ContentKey("sha512", "cd", 64*kib, ""), Size: 64 * kib, Ref: "image/3"}
	zeros := chunk.Object{Key: "p:zeros", Size: 64 * kib, Ref: "image/4"}
	want := []chunk.Object{hashed, uploaded, private, zeros}
	check := func(s *Store, when string) {
		t.Helper()
		got := s.Objects()
		slices.SortFunc(got, func(a, b chunk.Object) int { return bytes.Compare([]byte(a.Key), []byte(b.Key)) })
		if !slices.Equal(got, want) {
			t.Errorf("%s: %+v\nwant %+v", when, got, want)
		}
	}
	run(func(s *Store, l *Level) {
		for _, o := range []chunk.Object{private, before} {
			expectRange(t, l, o, 0, -1, data)
		}
		if _, err := readRange(t.Context(), s.NewLevel("home", &origin{data: make([]byte, 64*kib)}), zeros, 0, -1); err != nil {
			t.Fatal(err)
		}
		s.Rename(before.Key, hashed)
		w := s.NewWriter("token", false)
		b, err := w.AcquireBuffers(t.Context(), 1)
		testkit.Must(t, err)
		copy(b[0].Bytes(), data)
		w.AddChunk(0, b[0], 64*kib, chunkDigest(data[:64*kib]), false)
		renamed := func() bool {
			s.namesMu.RLock()
			defer s.namesMu.RUnlock()
			return len(s.aliases.moving) == 0
		}
		testkit.WaitUntil(t, "the disk has renamed the object", renamed)
		testkit.WaitUntil(t, "three objects are listed, without the running upload", func() bool { return len(s.Objects()) == 3 })
		w.Publish(uploaded)
		testkit.WaitUntil(t, "the disk has renamed the object", renamed)
	})
	run(func(s *Store, _ *Level) {
		check(s, "after the restart")
		if !s.IsResident(hashed, 2) || !s.IsResident(uploaded, 0) || !s.IsResident(zeros, 0) || s.IsResident(uploaded, 1) || s.IsResident(before, 0) {
			t.Error("wrong chunks are cached")
		}
		s.Drop(zeros.Key)
		want = want[:3]
		check(s, "after Drop")
	})
}
