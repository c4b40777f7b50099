package disk

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/registry/base/vfs"
	"glimpse/registry/base/vfs/faultfs"
	"glimpse/registry/base/vfs/memfs"

	"lukechampine.com/blake3"
)

var testGeometry = chunk.Geometry{ChunkSize: 128 << 10, ChunksPerExtent: 2}

func openOnFS(t *testing.T, fs vfs.FS, size int64) *Tier {
	t.Helper()
	d, err := Open(context.Background(), Config{Path: "/cache", Size: size, FS: fs, Geometry: testGeometry})
	testkit.Must(t, err)
	return d
}

// chunkContent returns the data of a chunk. It depends on the last letter of the key, so that a
// renamed object keeps its content.
func chunkContent(key chunk.Key, index int) []byte {
	n := 70_000 + index*1000
	return bytes.Repeat([]byte(fmt.Sprintf("%c-%d;", key[len(key)-1], index)), n/4)[:n]
}

// runWorkload uses all methods of a tier that write. It calls step after each of them.
func runWorkload(d *Tier, step func()) {
	ctx := context.Background()
	for _, key := range []chunk.Key{"p:a", "p:b"} {
		for i := range 4 {
			b := chunkContent(key, i)
			if d.Reserve(len(b)) {
				_ = d.WriteChunk(ctx, key, i, b, blake3.Sum256(b))
			}
			step()
		}
		_ = d.MarkZero(key, 9)
		step()
	}
	_ = d.RenameObject("p:a", "c:sha512:a")
	step()
	b := chunkContent("p:b", 1)
	if d.Reserve(len(b)) {
		_ = d.WriteChunk(ctx, "p:b", 1, b, blake3.Sum256(b)) // again
	}
	step()
	d.RemoveChunk("p:b", 2)
	step()
	d.RemoveObject("p:b")
	step()
	b = chunkContent("p:b", 3)
	if d.Reserve(len(b)) {
		_ = d.WriteChunk(ctx, "p:b", 3, b, blake3.Sum256(b))
	}
	step()
}

// expectCorrectChunks checks the data of all chunks that the tier returns. It returns their
// number.
func expectCorrectChunks(t *testing.T, d *Tier, what string) (found int) {
	t.Helper()
	for _, key := range []chunk.Key{"p:a", "p:b", "c:sha512:a"} {
		for i := range 12 {
			_, _, zero, ok := d.Lookup(key, i)
			if ok && zero && i != 9 {
				t.Errorf("%s: chunk %d of %s is marked as zeros", what, i, key)
			}
			if !ok || zero {
				continue
			}
			c, err := d.OpenChunk(context.Background(), key, i)
			if err != nil {
				continue
			}
			if c.Verify() != nil {
				d.RemoveCorrupt(key, i)
				c.Close()
				continue
			}
			var got []byte
			buf := make([]byte, BlockSize)
			for off := 0; off < c.Len(); {
				b, err := c.ReadBlocks(buf, off)
				if err != nil {
					break
				}
				got = append(got, b...)
				off += len(b)
			}
			if len(got) == c.Len() {
				found++
				if !bytes.Equal(got, chunkContent(key, i)) {
					t.Errorf("%s: chunk %d of %s has wrong data", what, i, key)
				}
			}
			c.Close()
		}
	}
	return found
}

// The power fails at every call to the file system, and data that was not synced is lost at
// random. No tier that opens afterwards returns wrong data.
func TestPowerLossAtAnyCallLeavesNoWrongChunk(t *testing.T) {
	mem := memfs.New(0)
	fs := faultfs.New(mem)
	var clones []*memfs.FS
	fs.SetRule(func(op faultfs.Op, _ string) error {
		switch op {
		case faultfs.Write, faultfs.Create, faultfs.Append, faultfs.Rename, faultfs.Remove, faultfs.Sync, faultfs.SyncDir, faultfs.SyncFS:
			for seed := range uint64(3) {
				clones = append(clones, mem.Crash(uint64(len(clones))*7+seed))
			}
		}
		return nil
	})
	d := openOnFS(t, fs, 10<<20)
	runWorkload(d, func() {})
	testkit.Must(t, d.Close(t.Context()))
	found := 0
	for i, c := range clones {
		again := openOnFS(t, c, 10<<20)
		found += expectCorrectChunks(t, again, fmt.Sprint("clone ", i))
		runWorkload(again, func() {}) // the tier is still usable
		expectCorrectChunks(t, again, fmt.Sprint("clone ", i, " after more writes"))
		if err := again.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
	t.Logf("%d crashes, %d chunks survived", len(clones), found)
	if len(clones) < 100 || found == 0 {
		t.Errorf("%d crashes, %d chunks survived, which is too few for this test", len(clones), found)
	}
}

// The power fails right after a clean stop. All chunks are there and correct.
func TestCleanStopSurvivesPowerLoss(t *testing.T) {
	mem := memfs.New(0)
	d := openOnFS(t, mem, 10<<20)
	runWorkload(d, func() {})
	testkit.Must(t, d.Close(t.Context()))
	want := int64(5) // runWorkload leaves four chunks of a under the new key, and one of b
	for seed := range uint64(20) {
		again := openOnFS(t, mem.Crash(seed), 10<<20)
		if st := again.Stats(); st.FoundUnclean || st.Chunks != want {
			t.Errorf("seed %d: %+v, want a clean stop with %d chunks", seed, st, want)
		}
		if found := expectCorrectChunks(t, again, "after the stop"); int64(found) != want {
			t.Errorf("seed %d: %d chunks are correct, want %d", seed, found, want)
		}
		if err := again.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

// During each kind of fault the tier returns only correct data. Afterwards it recovers without
// help.
func TestTierRecoversFromEachFault(t *testing.T) {
	for name, rule := range map[string]faultfs.Rule{
		"the disk is full":       failCalls(syscall.ENOSPC, faultfs.Write),
		"writes fail":            failCalls(syscall.EIO, faultfs.Write),
		"reads fail":             failCalls(syscall.EIO, faultfs.Read),
		"nothing can be synced":  failCalls(syscall.EIO, faultfs.Sync, faultfs.SyncDir, faultfs.SyncFS),
		"remounted read-only":    failCalls(syscall.EROFS, faultfs.Create, faultfs.Append, faultfs.Rename, faultfs.Remove, faultfs.Mkdir),
		"names can't be changed": failCalls(syscall.EIO, faultfs.Rename, faultfs.Remove),
		"free space is unknown":  failCalls(syscall.EIO, faultfs.Free),
		"everything fails":       func(faultfs.Op, string) error { return syscall.EIO },
		"every third call fails": failEveryThirdCall(),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fs := faultfs.New(memfs.New(0))
				d := openOnFS(t, fs, 10<<20)
				b := chunkContent("p:a", 0)
				if !d.Reserve(len(b)) || d.WriteChunk(t.Context(), "p:a", 0, b, blake3.Sum256(b)) != nil {
					t.Fatal("could not write to a working disk")
				}
				time.Sleep(2 * limitInterval)
				fs.SetRule(rule)
				runWorkload(d, func() { expectCorrectChunks(t, d, "during the faults") })
				if fs.FailedCalls() == 0 {
					t.Fatal("no call failed, so the test has tested nothing")
				}
				t.Logf("%d calls failed", fs.FailedCalls())
				fs.SetRule(nil)
				time.Sleep(CheckInterval)
				d.Check(t.Context())
				b = chunkContent("p:a", 2)
				if !d.Reserve(len(b)) {
					t.Fatal("the tier did not recover")
				}
				testkit.Must(t, d.WriteChunk(t.Context(), "p:a", 2, b, blake3.Sum256(b)))
				if expectCorrectChunks(t, d, "after the faults") == 0 {
					t.Error("no chunk is cached after the faults")
				}
				if err := d.Close(t.Context()); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func failCalls(err error, ops ...faultfs.Op) faultfs.Rule {
	return func(op faultfs.Op, _ string) error {
		if slices.Contains(ops, op) {
			return err
		}
		return nil
	}
}

func failEveryThirdCall() faultfs.Rule {
	var mu sync.Mutex
	n := 0
	return func(faultfs.Op, string) error {
		mu.Lock()
		defer mu.Unlock()
		if n++; n%3 == 0 {
			return syscall.EIO
		}
		return nil
	}
}

// Somebody deletes the cache directory while the tier is in use.
func TestTierRecoversFromRemovedDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := faultfs.New(memfs.New(0))
		d := openOnFS(t, fs, 10<<20)
		b := chunkContent("p:a", 0)
		d.Reserve(len(b))
		testkit.Must(t, d.WriteChunk(t.Context(), "p:a", 0, b, blake3.Sum256(b)))
		removeAll(t, fs, "/cache")
		expectCorrectChunks(t, d, "without a directory")
		time.Sleep(CheckInterval)
		d.Check(t.Context())
		b = chunkContent("p:b", 1)
		for range 3 { // the first write may fail because the directory is missing
			if d.Reserve(len(b)) && d.WriteChunk(t.Context(), "p:b", 1, b, blake3.Sum256(b)) == nil {
				break
			}
			time.Sleep(CheckInterval)
			d.Check(t.Context())
		}
		if expectCorrectChunks(t, d, "with a new directory") == 0 {
			t.Error("no chunk is cached")
		}
		if err := d.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func removeAll(t *testing.T, fs vfs.FS, dir string) {
	t.Helper()
	names, err := fs.ReadDir(dir)
	if err == nil {
		for _, n := range names {
			removeAll(t, fs, filepath.Join(dir, n))
		}
	}
	testkit.Must(t, fs.Remove(dir))
}

func TestConcurrentCallsReturnCorrectData(t *testing.T) {
	d := openOnFS(t, memfs.New(0), 2<<20) // space for half of the chunks
	var wg sync.WaitGroup
	keys := []chunk.Key{"p:a", "p:b", "p:c", "p:d"}
	for w, key := range keys {
		wg.Go(func() {
			for round := range 30 {
				for i := range 8 {
					b := chunkContent(key, i)
					if d.Admit(key, i, len(b), newData) {
						if err := d.WriteChunk(t.Context(), key, i, b, blake3.Sum256(b)); err != nil {
							t.Error(err)
						}
					}
					d.Touch(keys[(w+1)%4], i, wholeRead)
				}
				if round%7 == w {
					d.RemoveObject(key)
				}
				_ = d.MarkZero(key, 9)
			}
		})
		wg.Go(func() {
			for range 60 {
				expectCorrectChunks(t, d, "under load")
			}
		})
	}
	wg.Wait()
	if s := d.Stats(); s.Bytes > 2<<20 || s.Reserved != 0 || s.Evicted == 0 {
		t.Errorf("unexpected statistics: %+v", s)
	}
	if err := d.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestUnknownFilesAreIgnored(t *testing.T) {
	mem := memfs.New(0)
	d := openOnFS(t, mem, 10<<20)
	b := chunkContent("p:a", 0)
	d.Reserve(len(b))
	testkit.Must(t, d.WriteChunk(t.Context(), "p:a", 0, b, blake3.Sum256(b)))
	dir := hashKey("p:a").dir("/cache")
	testkit.Must(t, d.Close(t.Context()))
	for _, name := range []string{"/cache/README", "/cache/zz", dir + "/notes.txt", dir + "/0", dir + "/-1-2-3", dir + "/" + strings.Repeat("9", 200)} {
		f, err := mem.Create(name)
		testkit.Must(t, err)
		if _, err := f.Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	d = openOnFS(t, mem, 10<<20)
	if expectCorrectChunks(t, d, "with unknown files") != 1 {
		t.Error("the chunk is lost")
	}
	if err := d.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

// BenchmarkRecovery opens a cache with a million chunks of 200 images, whose directories are in
// the cache of the kernel. The goal is 2 seconds. Use -bench Recovery -benchtime 5x; creating
// the files takes one or two minutes.
func BenchmarkRecovery(b *testing.B) {
	root := b.TempDir()
	for o := range 200 {
		dir := hashKey(chunk.Key(fmt.Sprint("p:", o))).dir(root)
		if err := os.MkdirAll(dir, 0o750); err != nil {
			b.Fatal(err)
		}
		for i := range 5000 {
			if err := os.WriteFile(filepath.Join(dir, fileName(uint32(i), 100, 1)), nil, 0o600); err != nil {
				b.Fatal(err)
			}
		}
	}
	for b.Loop() {
		d, err := Open(b.Context(), Config{Path: root, Size: 1 << 40, Geometry: testGeometry})
		if err != nil {
			b.Fatal(err)
		}
		b.StopTimer()
		if n := d.Stats().Chunks; n != 1_000_000 {
			b.Fatalf("%d chunks", n)
		}
		if err := d.lock.Close(); err != nil {
			b.Fatal(err)
		}
		b.StartTimer()
	}
}

func FuzzFileName(f *testing.F) {
	f.Add(fileName(0, 1, 1))
	f.Add(fileName(1<<31, 4<<20, 77))
	f.Add("notes.txt")
	f.Fuzz(func(t *testing.T, s string) {
		if i, n, g, ok := parseFileName(s); ok && fileName(i, n, g) != s {
			t.Errorf("%q is parsed as %q", s, fileName(i, n, g))
		}
	})
}
