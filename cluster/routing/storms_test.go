package routing

import (
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
	"glimpse/cachestore/vfs/faultfs"
	"glimpse/cachestore/vfs/memfs"
	"glimpse/cluster/placement"
)

// aheadExtent is beyond the read-ahead of a client at the start of the image. Only the copies of a storm fetch it.
const aheadExtent = 5

// withDisk returns a cache whose disk is large enough for copies ahead. Its memory holds less than the image.
func withDisk(rule faultfs.Rule) func() cachestore.Config {
	return func() cachestore.Config {
		fs := faultfs.New(memfs.New(0))
		fs.SetRule(rule)
		return cachestore.Config{
			Geometry: small, Memory: 24 * small.ChunkSize, ReadAhead: 4, FetchStreams: 2,
			Disk: disk.Config{Path: "cache", Size: 64 << 20, FS: fs, Geometry: small},
		}
	}
}

// beginStorm opens two downloads on each node that don't read yet. So the nodes copy ahead until the call of end.
func (w *simulation) beginStorm(nodes []placement.Node) (end func()) {
	var open []chunk.Body
	for _, n := range slices.Repeat(nodes, 2) {
		b, err := w.nodes[n.ID].client.Open(w.t.Context(), w.object(), 0, -1)
		testkit.Must(w.t, err)
		open = append(open, b)
	}
	return func() {
		for _, b := range open {
			b.Close()
		}
	}
}

func TestCopiesAheadSurviveTheirOwner(t *testing.T) {
	first, last := aheadExtent*small.ChunksPerExtent, (aheadExtent+1)*small.ChunksPerExtent-1
	testkit.Simulate(t, func(t *testing.T) {
		nodes := members(6, "a")
		w := settleOn(t, imageSize, withDisk(nil), nodes...)
		owner, _ := placement.New(nodes, nil).Owner("a", w.object().Key, aheadExtent)
		living := slices.DeleteFunc(slices.Clone(nodes), func(n placement.Node) bool { return n.ID == owner.ID })
		reader := w.nodes[living[0].ID].store
		end := w.beginStorm(living[:1])
		testkit.WaitUntil(t, "the copy has begun", func() bool { return reader.IsResident(w.object(), first) })
		if w.kill(owner.ID); reader.IsResident(w.object(), last) {
			t.Error("the copy has ended before its owner: the test proves nothing")
		}
		if time.Sleep(time.Minute); !reader.IsResident(w.object(), last) {
			t.Error("no other node continues the copy")
		}
		if failed := w.storm(20, ids(living)...); failed > 0 {
			t.Errorf("%d clients failed", failed)
		}
		if read := w.read - w.readBy[owner.ID]; read > imageSize {
			t.Errorf("the living nodes have read %d bytes of an image of %d bytes", read, imageSize)
		}
		end()
		w.close()
	})
}

// Another program has filled the disks, so only a failed write shows that. Copies ahead would then evict each other from memory.
func TestCopiesAheadEndAtFullDisk(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		var full atomic.Bool
		nodes := members(6, "a")
		w := settleOn(t, imageSize, withDisk(func(op faultfs.Op, _ string) error {
			if op == faultfs.Write && full.Load() {
				return syscall.ENOSPC
			}
			return nil
		}), nodes...)
		full.Store(true)
		end := w.beginStorm(nodes)
		time.Sleep(time.Second)
		if failed := w.storm(24, ids(nodes)...); failed > 0 {
			t.Errorf("%d clients failed", failed)
		}
		// The first copies begin before the first write fails.
		limit := imageSize + 7*small.ChunkSize
		for _, n := range nodes {
			if got := w.got(n.ID); got > limit {
				t.Errorf("%s has received %d bytes of an image of %d bytes", n.ID, got, imageSize)
			}
		}
		if w.read > limit {
			t.Errorf("the origin has sent %d bytes of an image of %d bytes", w.read, imageSize)
		}
		end()
		w.close()
	})
}
