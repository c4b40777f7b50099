package cachestore

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
)

func TestOnlyEvictedDataCountsAsRefetched(t *testing.T) {
	const small, large, chunks = 8 * mib, 1 << 30, 40
	for name, c := range map[string]struct {
		size    int64
		between func(*diskLab, *sickDisk)
		counts  bool
	}{
		"small disk": {small, func(*diskLab, *sickDisk) {}, true},
		"new key":    {small, func(l *diskLab, _ *sickDisk) { l.Rename("p:a", labObject("p:b", chunks)) }, true},
		"removed":    {small, func(l *diskLab, _ *sickDisk) { l.Drop("p:a") }, false},
		"from peer":  {small, func(l *diskLab, _ *sickDisk) { l.level = l.NewLevel("zone", l) }, false},
		"lost files": {large, func(l *diskLab, _ *sickDisk) { l.disk.tier.RemoveObject("p:a") }, false},
		"snapshots": {64 * mib, func(l *diskLab, _ *sickDisk) {
			l.disk.tier.RemoveObject("p:a")
			o := labObject("p:snapshot", 3*chunks).With(chunk.ForArchive)
			for i := range 3 * chunks {
				testkit.Must(t, l.level.FetchFrom(l.ctx, o, i, nil))
				synctest.Wait()
			}
		}, false},
		"failed disk": {small, func(l *diskLab, d *sickDisk) {
			d.set(diskFaults["all calls fail"])
			time.Sleep(time.Minute)
			l.download("p:a", chunks)
			d.heal()
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newSickDisk(t)
				l := openDiskLab(t, d)
				defer closeStore(t, l.Store)
				l.SetDiskLimits(disk.Limits{Size: c.size})
				l.putOnDisk("p:a", chunks)
				c.between(l, d)
				synctest.Wait()
				l.fetched.Store(0)
				l.download("p:a", chunks)
				synctest.Wait()
				sent, got := l.fetched.Load()*mib, l.Stats().Refetched
				if sent == 0 || c.counts && got != sent || !c.counts && got != 0 {
					t.Errorf("the source has sent %d bytes again, and %d count", sent, got)
				}
			})
		})
	}
}

func TestRefetchesCountWithoutDiskUnlessStoreIsNotCached(t *testing.T) {
	for _, memoryOnly := range []bool{false, true} {
		s, err := Open(t.Context(), testConfig(8))
		testkit.Must(t, err)
		data := randomImage(40 * 64 * kib)
		level, o := s.NewLevel("home", &origin{data: data}), testObject(data)
		o.MemoryOnly = memoryOnly
		expectRange(t, level, o, 0, -1, data)
		expectRange(t, level, o, 0, -1, data)
		if got := s.Stats().Refetched; (got == 0) != memoryOnly {
			t.Errorf("MemoryOnly is %t, and %d bytes count", memoryOnly, got)
		}
		closeStore(t, s)
	}
}

func TestMemoryOfSentChunksIsBounded(t *testing.T) {
	c := newSentChunks()
	for i := range maxSentObjects + 1 {
		c.add(chunkID{chunk.Key(fmt.Sprint(i)), 0})
	}
	c.add(chunkID{"1", maxSentChunks})
	if !c.add(chunkID{"1", 0}) || c.add(chunkID{"0", 0}) || c.add(chunkID{"1", maxSentChunks}) {
		t.Error("the limits don't hold")
	}
}
