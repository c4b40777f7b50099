package disk

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

func liveBytes() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// The tier is in its largest state: each chunk was written and read, and the policy remembers as many evicted chunks as it
// can. An object with one extent is the share of a node in a large cluster.
func TestMillionChunksNeedAtMost200MiB(t *testing.T) {
	const chunks = 1<<16 + 1024 // the hash table has just grown
	for _, perObject := range []int{16, 250} {
		d := openTier(t, t.TempDir(), 1<<50)
		before := liveBytes()
		for n := range chunks / perObject {
			key := chunk.Key(fmt.Sprintf("c:sha512:%0128x:1073741824", n))
			o := d.holdObject(hashKey(key), true)
			o.metadata = &chunk.Object{Key: key, Validator: strings.Repeat("v", 32), Ref: strings.Repeat("r", 44)}
			for i := range perObject {
				d.addChunk(o, chunkInfo{index: uint32(i), length: 1, generation: 1})
				c, _, _ := d.pinChunk(o.hash, i)
				testkit.Must(t, c.Close())
			}
			d.releaseObject(o)
		}
		for i := range 2 * chunks {
			d.Touch("evicted", i, wholeRead)
		}
		used := (liveBytes() - before) * 1e6 / d.Stats().Chunks >> 20
		t.Logf("%d chunks per object: %d MiB", perObject, used)
		if used > 200 {
			t.Errorf("with %d chunks per object, a million need %d MiB", perObject, used)
		}
	}
}

func TestTableOfChunksMatchesMap(t *testing.T) {
	draw := testkit.Rand(t)
	var table chunkTable
	generations := map[uint32]uint32{}
	for step := range 5000 {
		index, generation := uint32(draw.IntN(200)), uint32(1+draw.IntN(5))
		have, exists := generations[index]
		if e := table.find(index); (e != nil) != exists || exists && e.generation != have {
			t.Fatalf("chunk %d is %v, want generation %d", index, e, have)
		}
		if shrinks := step/1000%2 == 1; !shrinks {
			older, replaced := table.put(chunkInfo{index: index, generation: generation})
			if replaced != exists || older.generation != min(have, generation) {
				t.Fatalf("generation %d beside %d has returned %v", generation, have, older)
			}
			generations[index] = max(have, generation)
		} else if exists {
			table.take(index)
			delete(generations, index)
		}
		if n := len(generations); len(table.entries) != n || cap(table.entries) > n*4/3+1 {
			t.Fatalf("%d entries with room for %d, want %d", len(table.entries), cap(table.entries), n)
		}
	}
}
