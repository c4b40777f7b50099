package rebalancing

import (
	"testing"
	"testing/synctest"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
)

func TestNewDemandReplacesExpiredDemand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &Replicator{demand: map[extentID]*demand{}}
		old := make([]cluster.Extent, maxDemand+1)
		for i := range old {
			old[i] = cluster.Extent{Object: chunk.Object{Key: "old"}, Index: i}
		}
		p.addDemand(old)
		if len(p.demand) != maxDemand {
			t.Errorf("the node remembers %d extents", len(p.demand))
		}
		time.Sleep(demandTTL + time.Second)
		p.addDemand([]cluster.Extent{{Object: chunk.Object{Key: "new"}}})
		if p.demand[extentID{"new", 0}] == nil {
			t.Error("the new extent is missing")
		}
	})
}
