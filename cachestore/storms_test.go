package cachestore

import (
	"bytes"
	"testing"
	"testing/synctest"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

const extentBytes = 4 * 64 * kib

// stormNode reads an image of 20 extents. Other nodes own all extents.
type stormNode struct {
	*Store
	client *Level
	peers  *origin
	disk   *fakeDisk
	object chunk.Object
}

func newStormNode(t *testing.T, diskBytes int64) *stormNode {
	n := &stormNode{peers: &origin{data: randomImage(20*extentBytes - 5)}, disk: newFakeDisk()}
	n.disk.limit, n.object = diskBytes, testObject(n.peers.data)
	c := testConfig(24)
	c.ReadAhead = 2 // ends within the first extent
	n.Store = openStore(t, c, n.disk)
	never := func(chunk.Object, int) bool { return false }
	n.client = n.NewLevelWithRemote("client", n.NewLevel("zone", nil), Remote{Source: n.peers, Owns: never, KeepOnDisk: never, Storms: true})
	return n
}

// open starts downloads that don't read yet.
func (n *stormNode) open(t *testing.T, clients int, length int64) (all []chunk.Body) {
	for range clients {
		b, err := n.client.Open(t.Context(), n.object, 0, length)
		testkit.Must(t, err)
		t.Cleanup(func() { b.Close() })
		all = append(all, b)
	}
	synctest.Wait()
	return all
}

// extentsAhead counts the extents after the first one whose last chunk is cached.
func (n *stormNode) extentsAhead() (count int) {
	for e := 1; e < 20; e++ {
		if n.IsResident(n.object, 4*e+3) {
			count++
		}
	}
	return count
}

func TestStormReadsFromSeveralOwnersAtOnce(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		n := newStormNode(t, 1<<30)
		clients := n.open(t, 2, -1)
		if got := n.extentsAhead(); got != maxExtentsAhead {
			t.Errorf("the node has fetched %d extents", got)
		}
		var got bytes.Buffer
		_, err := clients[0].WriteTo(&got)
		if sent, _ := n.peers.stats(); err != nil || !bytes.Equal(got.Bytes(), n.peers.data) || sent > n.object.Size+extentBytes {
			t.Errorf("the peers have sent %d bytes for %d, %v", sent, got.Len(), err)
		}
	})
}

func TestStormCopiesOnlyDataThatItNeedsAndCanKeep(t *testing.T) {
	for name, c := range map[string]struct {
		clients      int
		length, disk int64
		memoryOnly   bool
		want         int
	}{
		"one client":     {1, -1, 1 << 30, false, 0},
		"ranges":         {3, 19 * extentBytes, 1 << 30, false, 0},
		"only in memory": {3, -1, 1 << 30, true, 0},
		"small disk":     {3, -1, 3 * stormDiskShare * extentBytes, false, 3},
	} {
		testkit.Simulate(t, func(t *testing.T) {
			n := newStormNode(t, c.disk)
			n.object.MemoryOnly = c.memoryOnly
			if n.open(t, c.clients, c.length); n.extentsAhead() != c.want {
				t.Errorf("%s: the node has fetched %d extents, want %d", name, n.extentsAhead(), c.want)
			}
		})
	}
}

func TestCopiesEndWithTheirStorm(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		n, slow := newStormNode(t, 1<<30), make(chan struct{})
		n.peers.beforePiece = func(off int64) {
			if off >= 2*extentBytes {
				<-slow
			}
		}
		for _, b := range n.open(t, 2, -1) {
			b.Close()
		}
		close(slow)
		if synctest.Wait(); n.extentsAhead() > 1 || len(n.client.storms.byKey) > 0 {
			t.Errorf("the node has fetched %d extents, and remembers %v", n.extentsAhead(), n.client.storms.byKey)
		}
	})
}
