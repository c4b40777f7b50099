package routing

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
	"glimpse/cachestore/vfs/memfs"
	"glimpse/cluster/placement"
)

// aheadExtent is beyond the read-ahead of a client at the start of the image. Only the copies of a storm fetch it.
const aheadExtent = 5

// withDisk returns a cache whose limit allows copies ahead. The file system has only freeBytes; 0: enough.
func withDisk(freeBytes int64) func() cachestore.Config {
	return func() cachestore.Config {
		return cachestore.Config{
			Geometry: small, Memory: 64 * small.ChunkSize, ReadAhead: 4, FetchStreams: 2,
			Disk: disk.Config{Path: "cache", Size: 64 << 20, FS: memfs.New(freeBytes), Geometry: small},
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
	synctest.Test(t, func(t *testing.T) {
		nodes := members(6, "a")
		w := settleOn(t, imageSize, withDisk(0), nodes...)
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

func TestCopiesAheadSurviveFullDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(6, "a")
		w := settleOn(t, imageSize, withDisk(imageSize/8), nodes...)
		end := w.beginStorm(nodes)
		time.Sleep(time.Minute)
		if failed := w.storm(24, ids(nodes)...); failed > 0 {
			t.Errorf("%d clients failed", failed)
		}
		for _, n := range nodes {
			if got := w.got(n.ID); got > imageSize {
				t.Errorf("%s has received %d bytes of an image of %d bytes", n.ID, got, imageSize)
			}
		}
		w.once()
		end()
		w.close()
	})
}
