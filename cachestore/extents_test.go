package cachestore

import (
	"slices"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cachestore/blake3"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
)

func (t *fakeDisk) Changes() int64 { return 0 }

func (t *fakeDisk) MarkPresent(key chunk.Key, have []bool) {
	for i := range have {
		_, _, _, ok := t.Lookup(key, i)
		have[i] = have[i] || ok
	}
}

func TestEachChangeOfExtentsIsCounted(t *testing.T) {
	c := testConfig(8)
	c.Geometry.ChunksPerExtent = 2
	tier, err := disk.Open(t.Context(), disk.Config{Path: t.TempDir(), Size: 1 << 30, Geometry: c.Geometry})
	testkit.Must(t, err)
	s := openStore(t, c, diskAdapter{tier})
	size := c.Geometry.ChunkSize
	o, data := chunk.Object{Key: "p:test", Size: 3 * size}, randomImage(int(size))
	write := func(key chunk.Key, i int) {
		tier.Reserve(len(data))
		testkit.Must(t, tier.WriteChunk(t.Context(), key, i, data, blake3.Sum256(data)))
	}
	write("p:other", 2)
	for _, step := range []struct {
		name   string
		change func()
		want   []bool
	}{
		{"half an extent", func() { write(o.Key, 0) }, []bool{false, false}},
		{"a mark for zeros", func() { testkit.Must(t, tier.MarkZero(o.Key, 1)) }, []bool{true, false}},
		{"a new key", func() { testkit.Must(t, tier.RenameObject("p:other", o.Key)) }, []bool{true, true}},
		{"a removal", func() { tier.RemoveChunk(o.Key, 2) }, []bool{true, false}},
		{"a digest of zeros", func() { s.observed.add(chunkID{o.Key, 2}, chunk.Digest{}, 3) }, []bool{true, true}},
		{"a drop", func() { s.Drop(o.Key) }, []bool{false, false}},
	} {
		before := s.Changes()
		step.change()
		after := s.Changes()
		if got := s.CompleteExtents(o); !slices.Equal(got, step.want) || after <= before || s.Changes() != after {
			t.Errorf("after %s: extents %v, want %v; %d changes", step.name, got, step.want, after-before)
		}
	}
}

func TestChunksInMemoryCompleteExtents(t *testing.T) {
	s, data := openStore(t, testConfig(8), nil), randomImage(64*kib)
	expectRange(t, s.NewLevel("home", &origin{data: data}), testObject(data), 0, -1, data)
	testkit.WaitUntil(t, "the extent is complete", func() bool { return s.CompleteExtents(testObject(data))[0] })
	before := s.Changes()
	s.Drop(testObject(data).Key)
	if s.CompleteExtents(testObject(data))[0] || s.Changes() == before {
		t.Error("the drop is not noticed")
	}
}
