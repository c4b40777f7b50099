package disk

import (
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/registry/base/vfs/memfs"
)

const testChunkBytes = 256 << 10

// openPrunedTier returns a tier with space for 20 chunks. It is pruned from 18 to 14 chunks.
func openPrunedTier(t *testing.T) *Tier {
	t.Helper()
	d := openTier(t, t.TempDir(), 20*diskCost(testChunkBytes))
	setSize(d, 20)
	return d
}

func setSize(d *Tier, chunks int64) {
	d.SetLimits(Limits{Size: chunks * diskCost(testChunkBytes), HighMark: 0.9, LowMark: 0.7})
}

func isPruneRequested(d *Tier) bool {
	select {
	case <-d.PruneRequests():
		return true
	default:
		return false
	}
}

func prune(t *testing.T, d *Tier) int {
	t.Helper()
	n, err := d.Prune(t.Context())
	testkit.Must(t, err)
	return n
}

func TestPruneKeepsSpaceForNextWrites(t *testing.T) {
	d, data := openPrunedTier(t), testData(1, testChunkBytes)
	for i := range 18 {
		writeChunk(t, d, "k", i, data)
	}
	for i := range 4 {
		d.Touch("k", i, wholeRead) // the oldest chunks are the most valuable ones
	}
	if isPruneRequested(d) || prune(t, d) != 0 {
		t.Error("a tier at its high mark was pruned")
	}
	if d.Admit("new", 0, len(data), snapshot) {
		t.Error("a tier above its low mark admits a snapshot")
	}
	writeChunk(t, d, "k", 18, data)
	if !isPruneRequested(d) {
		t.Error("a tier above its high mark requests no pruning")
	}
	if n := prune(t, d); n != 5 || d.Stats().Chunks != 14 {
		t.Errorf("evicted %d of 19 chunks, want 5", n)
	}
	for i := range 4 {
		expectChunk(t, d, "k", i, data)
	}
	before := d.Stats().Evicted
	for i := range 6 {
		writeChunk(t, d, "next", i, data)
	}
	if d.Stats().Evicted != before {
		t.Error("a write had to evict a chunk")
	}
}

// Pinned chunks fit into half of the tier. When the tier shrinks, half of the smaller tier counts.
func TestTierShrinksAndGrows(t *testing.T) {
	d, data := openPrunedTier(t), testData(1, testChunkBytes)
	d.Retain(map[chunk.Key][]bool{"pinned": {true, true}})
	for i := range 8 {
		writeChunk(t, d, "pinned", i, data)
	}
	for i := range 8 {
		writeChunk(t, d, "k", i, data)
	}
	pinned := func() (n int) {
		for i := range 8 {
			if _, _, _, ok := d.Lookup("pinned", i); ok {
				n++
			}
		}
		return n
	}
	open, err := d.OpenChunk(t.Context(), "k", 0)
	testkit.Must(t, err)
	setSize(d, 10)
	if !isPruneRequested(d) || prune(t, d) != 9 || pinned() < 5 {
		t.Errorf("%d chunks are left, %d of them pinned; want 7 and at least 5", d.Stats().Chunks, pinned())
	}
	if b, err := open.ReadBlocks(make([]byte, BlockSize), 0); err != nil || len(b) != BlockSize {
		t.Errorf("an open chunk is not readable after the tier has shrunk: %d bytes, %v", len(b), err)
	}
	_ = open.Close()
	setSize(d, 0)
	if prune(t, d); d.Stats().Bytes != 0 || len(chunkFiles(t, d.dir)) != 0 || d.Reserve(1) {
		t.Errorf("a tier of size 0 has %d bytes", d.Stats().Bytes)
	}
	setSize(d, 20)
	for i := range 8 {
		writeChunk(t, d, "pinned", i, data)
	}
	d.Retain(map[chunk.Key][]bool{"pinned": {true, true}})
	if d.RetainedBytes() != 8*diskCost(testChunkBytes) {
		t.Errorf("%d bytes are retained after the tier has grown", d.RetainedBytes())
	}
}

// Another program fills the file system. The cache returns space before it writes anything.
func TestPruneReturnsSpaceToFullFileSystem(t *testing.T) {
	fs := memfs.New(100 * diskCost(testChunkBytes/2))
	d := openOnFS(t, fs, 1<<40)
	defer func() { _ = d.lock.Close() }()
	for i := range 40 {
		writeChunk(t, d, "k", i, testData(1, testChunkBytes/2))
	}
	f, err := fs.Create("/other")
	testkit.Must(t, err)
	defer f.Close()
	if _, err := f.Write(make([]byte, 55*diskCost(testChunkBytes/2))); err != nil {
		t.Fatal(err)
	}
	d.SetLimits(Limits{Size: 1 << 40, MinFree: 0.2, HighMark: 0.99, LowMark: 0.99})
	prune(t, d)
	free, total, err := fs.FreeSpace("/cache")
	if err != nil || free < total/5 || free > total/4 {
		t.Errorf("%d of %d bytes are free, %v", free, total, err)
	}
}
