package cachestore

import (
	"io"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/registry/base/vfs/faultfs"
)

// flipBit damages the chunk files below dir. Their data is one labChunk, so at the offset mib the trailer begins.
func (d *sickDisk) flipBit(t *testing.T, dir string, off int) {
	names, _ := d.ReadDir(dir) // a file has none
	for _, name := range names {
		path := filepath.Join(dir, name)
		if isChunk, _ := filepath.Match("*-*-*", name); !isChunk {
			d.flipBit(t, path, off)
			continue
		}
		f, err := d.Open(path)
		testkit.Must(t, err)
		data, err := io.ReadAll(io.NewSectionReader(f, 0, 2*mib))
		testkit.Must(t, err)
		data[off] ^= 1
		f, err = d.Create(path)
		testkit.Must(t, err)
		_, err = f.Write(data)
		testkit.Must(t, err)
	}
}

// openDamagedLab returns a store with one damaged chunk. No buffer is free for a shared copy until the caller calls release.
func openDamagedLab(t *testing.T, d *sickDisk, off int) (l *diskLab, release func()) {
	l = openDiskLab(t, d)
	l.putOnDisk("p:a", 1)
	d.flipBit(t, "/cache", off)
	var taken []*buffer
	for {
		b := l.pool.tryAcquire(bufferRequest{class: classReadAhead, count: 1})
		if b == nil {
			break
		}
		taken = append(taken, b)
	}
	return l, func() {
		for _, b := range taken {
			l.pool.release(b)
		}
	}
}

func (l *diskLab) expectOneRepair() {
	l.t.Helper()
	if failures, fetches := l.Stats().VerifyFailures["disk"], l.fetched.Load()-1; failures != 1 || fetches != 1 {
		l.t.Errorf("one damaged file has caused %d failures and %d fetches", failures, fetches)
	}
}

func TestLateReadersOfCorruptFileKeepItsReplacement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, release := openDamagedLab(t, newSickDisk(t), mib-1)
		const begun = 100 * kib
		var bodies []chunk.Body
		for range 8 {
			body, err := l.level.Open(t.Context(), labObject("p:a", 1), 0, -1)
			testkit.Must(t, err)
			defer body.Close()
			_, err = io.CopyN(&labClient{}, body, begun)
			testkit.Must(t, err)
			bodies = append(bodies, body)
		}
		release()
		for _, body := range bodies {
			_, err := body.WriteTo(&labClient{got: begun})
			testkit.Must(t, err)
			synctest.Wait()
			l.memory.remove(chunkID{"p:a", 0})
		}
		l.expectOneRepair()
	})
}

func TestSimultaneousReadersCountCorruptFileOnce(t *testing.T) {
	for part, off := range map[string]int{"data": 0, "trailer": mib} {
		t.Run(part, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newSickDisk(t)
				l, release := openDamagedLab(t, d, off)
				release()
				d.set(diskFault{ops: reads, hang: true})
				var readers sync.WaitGroup
				for range 4 {
					readers.Go(func() { l.level.VerifyResident(t.Context(), labObject("p:a", 1), 0) })
				}
				synctest.Wait()
				// All readers find the damage before the first one has deleted the file.
				d.set(diskFault{ops: []faultfs.Op{faultfs.Remove}, hang: true})
				time.Sleep(time.Second)
				d.heal()
				readers.Wait()
				l.download("p:a", 1)
				l.expectOneRepair()
			})
		})
	}
}
