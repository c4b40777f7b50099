package routing

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cluster/placement"
)

// spoil flips a bit at the end of a chunk in the memory of a node, where the node does not
// verify it again before sending.
func (w *simulation) spoil(id string, index int) {
	w.t.Helper()
	n := small.ChunkLen(index, int64(len(w.data)))
	ok, err := w.nodes[id].store.Peek(w.t.Context(), w.named(), index, func(b []byte) error {
		b[n-1] ^= 4
		return nil
	})
	if !ok || err != nil {
		w.t.Fatalf("node %s has no chunk %d: %v", id, index, err)
	}
}

// A chunk is damaged in the memory of its owner. Readers still receive correct data, the
// origin sends at most this chunk again, and the owner removes its copy.
func TestDamagedChunkIsReplaced(t *testing.T) {
	reader := placement.Node{ID: "reader", Zone: "a", Role: placement.Client, State: placement.Ready}
	for name, nodes := range map[string][]placement.Node{
		"1 node": members(1, "a"), "3 nodes": members(3, "a"), "8 nodes in 2 zones": members(8, "a", "b"), "its zone has one node": members(2, "a", "b"),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const index = 6
				w := settle(t, imageSize, append(nodes, reader)...)
				if failed := w.storm(len(nodes), ids(nodes)...); failed > 0 {
					t.Fatalf("%d clients failed", failed)
				}
				w.once()
				owner, _ := w.nodes["reader"].Placement().Owner("a", "p:test", small.ExtentOf(index))
				w.spoil(owner.ID, index)
				time.Sleep(chainTime)
				for range 2 {
					if err := w.fetch("reader"); err != nil {
						t.Error(err)
					}
					w.nodes["reader"].store.Drop("p:test")
				}
				if more := w.read - int64(len(w.data)); more > small.ChunkSize {
					t.Errorf("the origin sent %d bytes again for a chunk of %d", more, small.ChunkSize)
				}
				if n := w.nodes["reader"].r.Stats().WrongChunks; n != 1 {
					t.Errorf("%d wrong chunks were counted", n)
				}
				if n := w.nodes[owner.ID].store.Stats().VerifyFailures["memory"]; n != 1 {
					t.Errorf("the owner found %d corrupt chunks in its memory", n)
				}
				w.close()
			})
		})
	}
}

// A node sends a wrong bit in every answer, with any digest. Other nodes send the data
// instead.
func TestWrongChunkIsRefetchedFromAnotherNode(t *testing.T) {
	for name, nodes := range map[string][]placement.Node{"3 nodes": members(3, "a"), "8 nodes in 2 zones": members(8, "a", "b")} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := settle(t, imageSize, nodes...)
				if failed := w.storm(len(nodes), ids(nodes)...); failed > 0 {
					t.Fatalf("%d clients failed", failed)
				}
				w.once()
				faulty := nodes[2]
				w.lies = map[string]func(chunk.Piece) chunk.Piece{faulty.ID: func(p chunk.Piece) chunk.Piece {
					if last := p.Off + p.Len; last == min(small.ChunkOffset(p.Index+1), int64(len(w.data))) {
						p.Data = bytes.Clone(p.Data)
						p.Data[p.Len-1] ^= 4
					}
					return p
				}}
				for _, n := range nodes {
					if n.ID == faulty.ID {
						continue
					}
					w.nodes[n.ID].store.Drop("p:test")
				}
				held := int64(0) // only by the faulty node
				for i := range small.ChunkCount(imageSize) {
					if w.nodes[faulty.ID].store.IsResident(w.object(), i) {
						held += small.ChunkLen(i, imageSize)
					}
				}
				wrong, before := int64(0), w.read
				for _, n := range nodes {
					if n.ID != faulty.ID {
						if err := w.fetch(n.ID); err != nil {
							t.Errorf("node %s: %v", n.ID, err)
						}
						wrong += w.nodes[n.ID].r.Stats().WrongChunks
					}
				}
				if held == 0 || wrong == 0 {
					t.Error("no node received wrong data: the test proves nothing")
				}
				if more := w.read - before; more > int64(len(w.data)) {
					t.Errorf("the origin sent %d bytes again", more)
				}
				w.close()
			})
		})
	}
}

// If no node has correct data, the response is cut.
func TestResponseIsCutWithoutCorrectCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader := placement.Node{ID: "reader", Zone: "a", Role: placement.Client, State: placement.Ready}
		nodes := members(2, "a")
		w := settle(t, imageSize, append(nodes, reader)...)
		if failed := w.storm(len(nodes), ids(nodes)...); failed > 0 {
			t.Fatalf("%d clients failed", failed)
		}
		lie := func(p chunk.Piece) chunk.Piece {
			p.Data = bytes.Clone(p.Data)
			p.Data[p.Len-1] ^= 4
			return p
		}
		w.lies = map[string]func(chunk.Piece) chunk.Piece{nodes[0].ID: lie, nodes[1].ID: lie}
		if err := w.fetch("reader"); !errors.Is(err, chunk.ErrCorrupt) {
			t.Errorf("%v", err)
		}
		w.once()
		w.close()
	})
}
