package disk

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cachestore/blake3"
	"glimpse/cachestore/chunk"
	"glimpse/registry/base/vfs"
	"glimpse/registry/base/vfs/faultfs"
	"glimpse/registry/base/vfs/memfs"
)

func openTier(t *testing.T, dir string, size int64) *Tier {
	t.Helper()
	d, err := Open(t.Context(), Config{Path: dir, Size: size, Geometry: chunk.Geometry{ChunkSize: 256 << 10, ChunksPerExtent: 4}})
	testkit.Must(t, err)
	t.Cleanup(func() { _ = d.lock.Close() })
	return d
}

func testData(seed byte, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = seed + byte(i*7) + byte(i>>8)
	}
	return b
}

func writeChunk(t *testing.T, d *Tier, key chunk.Key, index int, data []byte) {
	t.Helper()
	if !d.Reserve(len(data)) {
		t.Fatalf("no space for chunk %d", index)
	}
	testkit.Must(t, d.WriteChunk(t.Context(), key, index, data, blake3.Sum256(data)))
}

func readChunk(t *testing.T, d *Tier, key chunk.Key, index int) ([]byte, error) {
	t.Helper()
	c, err := d.OpenChunk(t.Context(), key, index)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	var out []byte
	buf := make([]byte, BlockSize)
	for len(out) < c.Len() {
		b, err := c.ReadBlocks(buf, len(out))
		if err != nil {
			return nil, err
		}
		out = append(out, b...)
	}
	return out, c.Verify()
}

func expectChunk(t *testing.T, d *Tier, key chunk.Key, index int, data []byte) {
	t.Helper()
	if b, err := readChunk(t, d, key, index); err != nil || !bytes.Equal(b, data) {
		t.Fatalf("chunk %d of %s: read %d bytes, %v", index, key, len(b), err)
	}
}

func chunkFiles(t *testing.T, dir string) (list []string) {
	t.Helper()
	list, err := filepath.Glob(filepath.Join(dir, "??", "*", "*-*-*"))
	testkit.Must(t, err)
	return list
}

func TestChunksSurviveCleanRestart(t *testing.T) {
	dir := t.TempDir()
	d := openTier(t, dir, 1<<30)
	a, b := testData(1, 256<<10), testData(2, 100_001)
	writeChunk(t, d, "k", 0, testData(9, 5))
	writeChunk(t, d, "k", 0, a) // replaces the first one
	writeChunk(t, d, "k", 7, b)
	testkit.Must(t, d.MarkZero("k", 3))
	if _, err := Open(t.Context(), Config{Path: dir, Size: 1}); !errors.Is(err, vfs.ErrLocked) {
		t.Fatalf("second process: %v", err)
	}
	before := d.Stats().Bytes
	testkit.Must(t, d.Close(t.Context()))
	d = openTier(t, dir, 1<<30)
	if st := d.Stats(); st.FoundUnclean || st.Chunks != 2 || st.Bytes != before {
		t.Errorf("unexpected statistics: %+v, %d bytes before the restart", st, before)
	}
	expectChunk(t, d, "k", 0, a)
	expectChunk(t, d, "k", 7, b)
	if _, _, zero, ok := d.Lookup("k", 3); !zero || !ok {
		t.Error("a zero mark is lost")
	}
	if _, err := os.Stat(filepath.Join(dir, cleanMarkerFile)); !os.IsNotExist(err) {
		t.Errorf("the clean marker exists after Open: %v", err)
	}
}

func TestCorruptionIsDetectedAfterUncleanStop(t *testing.T) {
	dir := t.TempDir()
	data := testData(1, 3*BlockSize/2)
	d := openTier(t, dir, 1<<30)
	writeChunk(t, d, "k", 0, data)
	name := chunkFiles(t, dir)[0]
	good, err := os.ReadFile(name)
	testkit.Must(t, err)
	_ = d.lock.Close()
	check := func(what string, at int, bad []byte) {
		testkit.Must(t, errors.Join(os.MkdirAll(filepath.Dir(name), 0o750), os.WriteFile(name, bad, 0o600)))
		d := openTier(t, dir, 1<<30)
		if _, err := d.OpenChunk(t.Context(), "k", 0); !errors.Is(err, chunk.ErrCorrupt) {
			t.Errorf("%s at %d: %v", what, at, err)
		}
		if len(chunkFiles(t, dir)) != 0 || d.Stats().Corrupt != 1 || d.Stats().Bytes != 0 {
			t.Errorf("%s at %d: the corrupt chunk was not removed: %+v", what, at, d.Stats())
		}
		_ = d.lock.Close()
	}
	for at := range good {
		if at > 10 && at < len(data)-2 && at%9973 != 0 {
			continue
		}
		bad := bytes.Clone(good)
		bad[at] ^= 4
		check("flip", at, bad)
		check("cut", at, good[:at])
	}
}

// After a clean stop, chunks are not verified in advance. The read of a damaged chunk detects
// the flipped bit: in the data by the checksum of the block, and in the trailer by its own
// checksum.
func TestFlippedBitIsDetectedOnRead(t *testing.T) {
	dir := t.TempDir()
	data := testData(1, 3*BlockSize/2)
	d := openTier(t, dir, 1<<30)
	writeChunk(t, d, "k", 0, data)
	name := chunkFiles(t, dir)[0]
	good, err := os.ReadFile(name)
	testkit.Must(t, err)
	marker := filepath.Join(dir, cleanMarkerFile)
	_ = d.lock.Close()
	flips := 0
	for at := range good {
		if at < len(data) && at%997 != 0 {
			continue
		}
		flips++
		bad := bytes.Clone(good)
		bad[at] ^= 1 << (at % 8)
		testkit.Must(t, errors.Join(os.MkdirAll(filepath.Dir(name), 0o750), os.WriteFile(name, bad, 0o600), os.WriteFile(marker, []byte(magic), 0o600)))
		d := openTier(t, dir, 1<<30)
		if d.Stats().FoundUnclean {
			t.Fatal("the tier did not find the clean marker")
		}
		if b, err := readUnverified(t, d, "k", 0); !errors.Is(err, chunk.ErrCorrupt) {
			t.Errorf("bit flipped in byte %d of %d: read %d bytes, %v", at, len(good), len(b), err)
		}
		_ = d.lock.Close()
	}
	t.Logf("%d flips", flips)
	if flips < 100 {
		t.Error("too few flips for this test")
	}
}

// readUnverified reads a chunk block by block, as a response does.
func readUnverified(t *testing.T, d *Tier, key chunk.Key, index int) (out []byte, err error) {
	t.Helper()
	c, err := d.OpenChunk(t.Context(), key, index)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	for buf := make([]byte, BlockSize); len(out) < c.Len(); {
		b, err := c.ReadBlocks(buf, len(out))
		if err != nil {
			return out, err
		}
		out = append(out, b...)
	}
	return out, nil
}

func TestFullTierEvictsAndStaysWithinSize(t *testing.T) {
	d := openTier(t, t.TempDir(), 10*diskCost(256<<10))
	for i := range 40 {
		writeChunk(t, d, "k", i, testData(byte(i), 256<<10))
		if st := d.Stats(); st.Bytes > 10*diskCost(256<<10) {
			t.Fatalf("unexpected statistics: %+v", st)
		}
	}
	if st := d.Stats(); st.Chunks != 10 || st.Evicted != 30*diskCost(256<<10) || st.Reserved != 0 {
		t.Errorf("unexpected statistics: %+v", st)
	}
	if d.Admit("new", 0, 1, snapshot) || !d.Admit("new", 0, 1, newData) {
		t.Error("a full disk must refuse a snapshot, and admit other data")
	}
}

func TestOpenChunkSurvivesEvictionAndRemoval(t *testing.T) {
	dir := t.TempDir()
	d := openTier(t, dir, diskCost(256<<10))
	data := testData(3, 256<<10)
	writeChunk(t, d, "k", 0, data)
	c, err := d.OpenChunk(t.Context(), "k", 0)
	testkit.Must(t, err)
	if d.Reserve(1) {
		t.Error("an open chunk was evicted")
	}
	d.RemoveObject("k")
	if n := d.Stats().Bytes; n == 0 || len(chunkFiles(t, dir)) != 0 {
		t.Errorf("%d bytes are in use, and these files exist: %v", n, chunkFiles(t, dir))
	}
	if err := c.Verify(); err != nil {
		t.Error(err)
	}
	_ = c.Close()
	if n := d.Stats().Bytes; n != 0 {
		t.Errorf("%d bytes are still in use", n)
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "??", "*")); len(left) != 0 {
		t.Errorf("the directories %v still exist", left)
	}
}

func TestRenamedObjectIsReadableUnderNewKeyOnly(t *testing.T) {
	dir := t.TempDir()
	d := openTier(t, dir, 1<<30)
	data := testData(4, 1000)
	writeChunk(t, d, "p:1", 0, data)
	testkit.Must(t, errors.Join(d.MarkZero("p:1", 1), d.RenameObject("p:1", "c:1")))
	_ = d.lock.Close() // no clean stop
	d = openTier(t, dir, 1<<30)
	expectChunk(t, d, "c:1", 0, data)
	if _, _, zero, _ := d.Lookup("c:1", 1); !zero {
		t.Error("the zero mark was not moved")
	}
	if _, err := d.OpenChunk(t.Context(), "p:1", 0); !errors.Is(err, ErrMiss) {
		t.Errorf("old key: %v", err)
	}
	// Without an alias, a file with another key in its trailer is corrupt.
	writeChunk(t, d, "x", 0, data)
	e := chunkFiles(t, hashKey("c:1").dir(dir)+"/../..")
	for _, n := range e {
		if filepath.Dir(n) == filepath.Clean(hashKey("x").dir(dir)) {
			b, _ := os.ReadFile(chunkFiles(t, dir)[0])
			if filepath.Dir(chunkFiles(t, dir)[0]) == filepath.Dir(n) {
				b, _ = os.ReadFile(chunkFiles(t, dir)[1])
			}
			_ = os.WriteFile(n, b, 0o600)
		}
	}
	if _, err := d.OpenChunk(t.Context(), "x", 0); !errors.Is(err, chunk.ErrCorrupt) {
		t.Errorf("file of another object: %v", err)
	}
}

// The same content is uploaded many times, and each upload adds an alias. A full key file is no
// failure of the disk.
func TestRenameRemovesChunksWhenKeyFileIsFull(t *testing.T) {
	for name, gone := range map[string]bool{"kept": false, "evicted each time": true} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			d := openTier(t, dir, 1<<30)
			data := testData(4, 1000)
			for i := range 3 * maxKeys {
				from := chunk.Key(fmt.Sprint("u:", i))
				writeChunk(t, d, from, 0, data)
				if err := errors.Join(d.MarkZero(from, 1), d.RenameObject(from, "c:1")); err != nil {
					t.Fatalf("rename %d: %v", i, err)
				}
				if _, _, zero, _ := d.Lookup("c:1", 1); !zero {
					t.Fatalf("rename %d: the zero mark was not moved", i)
				}
				if _, err := d.OpenChunk(t.Context(), from, 0); !errors.Is(err, ErrMiss) {
					t.Fatalf("rename %d: old key: %v", i, err)
				}
				switch {
				case !gone:
					expectChunk(t, d, "c:1", 0, data)
				case i < maxKeys-1:
					expectChunk(t, d, "c:1", 0, data)
					d.RemoveChunk("c:1", 0)
				default:
					if _, err := d.OpenChunk(t.Context(), "c:1", 0); !errors.Is(err, ErrMiss) {
						t.Fatalf("rename %d: the chunk was moved without an alias: %v", i, err)
					}
				}
			}
			keys, err := readKeys(d.fs(), hashKey("c:1").dir(dir))
			if most := map[bool]int{false: 2, true: maxKeys}[gone]; err != nil || len(keys) != most {
				t.Errorf("%d keys, %v", len(keys), err)
			}
			writeChunk(t, d, "c:1", 0, data)
			expectChunk(t, d, "c:1", 0, data)
			if st := d.Stats(); st.WriteErrors > 0 || st.Degraded || st.Chunks != 1 {
				t.Errorf("unexpected statistics: %+v", st)
			}
		})
	}
}

func TestTornZeroLogLosesOnlyTornRecords(t *testing.T) {
	h := hashKey("k")
	log := append(encodeZeroRecord(h, 1), encodeZeroRecord(h, 2)...)
	for n := range len(log) + 1 {
		got := parseZeroLog(h, append(bytes.Clone(log[:n]), encodeZeroRecord(h, 9)...))
		if len(got) != n/zeroRecordBytes+1 || got[len(got)-1] != 9 {
			t.Errorf("cut at %d: %v", n, got)
		}
	}
	if len(parseZeroLog(hashKey("other"), log)) != 0 || len(parseZeroLog(h, make([]byte, 100))) != 0 {
		t.Error("unrelated bytes were parsed as zero marks")
	}
}

func TestRecoveryOpensNoChunk(t *testing.T) {
	mem := memfs.New(0)
	d := openOnFS(t, mem, 10<<20)
	runWorkload(d, func() {})
	before := d.Stats().Chunks
	_ = d.lock.Close() // as after a crash
	fs := faultfs.New(mem)
	var listed atomic.Int32 // recovery lists several directories at the same time
	fs.SetRule(func(op faultfs.Op, name string) error {
		if _, _, _, isChunk := parseFileName(filepath.Base(name)); isChunk {
			t.Errorf("recovery called %v on a chunk", op)
		}
		if op == faultfs.ReadDir {
			listed.Add(1)
		}
		return nil
	})
	again := openOnFS(t, fs, 10<<20)
	if n := again.Stats().Chunks; n != before || n == 0 || listed.Load() == 0 {
		t.Errorf("found %d chunks, want %d; %d directories were listed", n, before, listed.Load())
	}
	_ = again.lock.Close()
}
