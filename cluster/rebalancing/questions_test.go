package rebalancing

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/cluster"
	"glimpse/cluster/placement"
)

// quietPeers have no popular extents.
type quietPeers struct {
	Peers
	questions int
}

func (p *quietPeers) ListPopular(context.Context, placement.Node, cluster.InventoryRequest) (cluster.InventoryPage, error) {
	p.questions++
	return cluster.InventoryPage{}, nil
}

// An idle node has about as much work in a zone of 100 nodes as in a small one.
func TestLargeZoneNeedsFewQuestions(t *testing.T) {
	for _, size := range []int{3, 30, 100} {
		synctest.Test(t, func(t *testing.T) {
			nodes := generateNodes(size, "a")
			self, peers := &testNode{}, &quietPeers{}
			self.self.Store(&nodes[0])
			self.placement.Store(placement.New(nodes, nil))
			r := NewReplicator(Config{Members: self, Peers: peers, Geometry: smallGeometry})
			const minutes = 20
			for begin := time.Now(); time.Since(begin) < minutes*time.Minute; time.Sleep(5 * time.Second) {
				if _, err := r.KeepCopies(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			if perMinute := peers.questions / minutes; perMinute < size-1 || perMinute > 100 {
				t.Errorf("a node in a zone of %d nodes sends %d questions per minute", size, perMinute)
			}
		})
	}
}
