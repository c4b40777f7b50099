package cachestore

import (
	"fmt"
	"testing"
	"testing/synctest"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
	"glimpse/registry/base/vfs/memfs"
)

func TestNewManifestsAreCachedAfterManyPopularOnes(t *testing.T) {
	c := newManifestCache(nil)
	defer c.segments.Close()
	full := manifestSegment{digests: chunk.NewSegment(chunk.SegmentChunks)}
	capacity := maxManifestBytes / len(full.digests)
	for i := range capacity + 100 {
		id := segmentID{"old", i}
		c.segments.Set(id, full)
		for range 64 {
			c.segments.Get(id)
		}
	}
	for i := range capacity / 2 {
		c.segments.Set(segmentID{"new", i}, full)
	}
	for i := range capacity / 2 {
		if _, ok := c.segments.Get(segmentID{"new", i}); !ok {
			t.Fatalf("segment %d of the new manifest is missing", i)
		}
	}
}

func TestNewDigestsAreKeptAfterManyPopularOnes(t *testing.T) {
	c := newObservedDigests()
	for i := range 2 * maxObservedBytes / (chunk.SegmentChunks * len(chunk.Digest{})) {
		id := chunkID{chunk.Key(fmt.Sprint(i)), 0}
		c.add(id, chunk.Digest{1, 2}, chunk.SegmentChunks)
		for range 8 {
			c.lookup(id)
		}
		if _, ok := c.lookup(id); !ok {
			t.Fatalf("the digest of object %d is missing", i)
		}
	}
}

// If popular data fills the whole disk, a large new image gets all of its space only at its second read.
func TestNewImagesAreCachedAfterManyPopularOnes(t *testing.T) {
	for _, tt := range []struct {
		name                        string
		diskSize, chunks, transfers int64
	}{{"memory", 0, 6, 1}, {"small image and disk", 8 << 20, 6, 1}, {"large image and disk", 8 << 20, 40, 2}} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := testConfig(32)
				if tt.diskSize > 0 {
					c.Disk = disk.Config{
						Path: "/cache", Size: tt.diskSize, FS: memfs.New(0), HighMark: disk.DefaultHighMark, LowMark: disk.DefaultLowMark,
					}
				}
				s, err := Open(t.Context(), c)
				testkit.Must(t, err)
				defer closeStore(t, s)
				read := func(name string, data []byte, times int) (sent int64) {
					from, o := &origin{data: data}, testObject(data)
					o.Key = chunk.Key("p:" + name)
					level := s.NewLevel("home", from)
					for range times {
						expectRange(t, level, o, 0, -1, data)
						synctest.Wait()
					}
					sent, _ = from.stats()
					return sent
				}
				old, data := randomImage(4*64*kib), randomImage(int(tt.chunks)*64*kib)
				for i := range 40 {
					read(fmt.Sprint("old ", i), old, 5)
				}
				for i := range 3 {
					if sent := read(fmt.Sprint("new ", i), data, 6); sent > tt.transfers*int64(len(data)) {
						t.Errorf("the origin sent new image %d %.1f times", i, float64(sent)/float64(len(data)))
					}
				}
			})
		})
	}
}
