package cachestore

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

// waitingDisk opens no chunk until release is closed.
type waitingDisk struct {
	*fakeDisk
	release chan struct{}
}

func (d waitingDisk) OpenChunk(ctx context.Context, key chunk.Key, i int) (diskChunk, error) {
	<-d.release
	return d.fakeDisk.OpenChunk(ctx, key, i)
}

func TestConcurrentReadersShareOneCopyOfDiskChunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data := randomImage(64 * kib)
		d := waitingDisk{newFakeDisk(), make(chan struct{})}
		s := openStore(t, testConfig(8), d)
		l := s.NewLevel("home", &origin{data: data})
		expectRange(t, l, testObject(data), 0, -1, data)
		testkit.WaitUntil(t, "the chunk is on disk", nothingDirty(s))
		s.memory.remove(chunkID{"p:test", 0})
		for range readsBeforeCopy {
			s.recordRead(chunkID{"p:test", 0})
		}
		var readers sync.WaitGroup
		for range 8 {
			readers.Go(func() { expectRange(t, l, testObject(data), 0, -1, data) })
		}
		synctest.Wait() // one reader waits for the disk, and the others for its copy
		close(d.release)
		readers.Wait()
		if d.reads != 1 {
			t.Errorf("the chunk was read %d times from disk, want 1", d.reads)
		}
	})
}

// A bit on disk is wrong. Several clients read the chunk at once, with and without a copy in
// memory.
func TestDamagedDiskChunkReachesNoReader(t *testing.T) {
	for _, once := range []bool{false, true} {
		for _, reads := range []int{0, readsBeforeCopy} {
			t.Run(fmt.Sprintf("verify once %v, %d reads before", once, reads), func(t *testing.T) {
				dir := t.TempDir()
				data := randomImage(8 * 64 * kib)
				o := &origin{data: data}
				fillDisk(t, diskConfig(dir, once), o)
				flipBit(t, dir)
				c := diskConfig(dir, once)
				c.Memory = 32 * testGeometry.ChunkSize
				s := openStoreOnDisk(t, c)
				for i := range 8 {
					for range reads {
						s.recordRead(chunkID{"p:test", i})
					}
				}
				l := s.NewLevel("home", o)
				var readers sync.WaitGroup
				for range 8 {
					readers.Go(func() { expectRange(t, l, testObject(data), 0, -1, data) })
				}
				readers.Wait()
				if s.Stats().VerifyFailures["disk"] == 0 {
					t.Error("no reader has found the damage")
				}
				if n, _ := o.stats(); n != int64(len(data))+64*kib {
					t.Errorf("the origin sent %d bytes", n)
				}
			})
		}
	}
}
