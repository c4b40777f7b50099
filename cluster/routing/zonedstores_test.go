package routing

import (
	"testing"
	"testing/synctest"
)

// An upload through a node of another zone has crossed the WAN on its way to the store.
func TestZoneReadsItsStoreInsteadOfFarUploadingNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(2, "a", "b")
		w := settle(t, imageSize, nodes...)
		w.zone = nodes[0].Zone
		w.upload(nodes[1].ID, func(int) bool { return true })
		if failed := w.storm(1, nodes[0].ID); failed > 0 || w.read != imageSize {
			t.Errorf("%d clients failed, and the store sent %d of %d bytes", failed, w.read, imageSize)
		}
		w.close()
	})
}

func TestEdgeZoneTurnsToItsOriginWithoutZoneOfStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(2, "core", "edge")
		nodes[1].Edge = true
		w := settle(t, imageSize, nodes...)
		w.zone = "core"
		w.kill(nodes[0].ID)
		if failed := w.storm(1, nodes[1].ID); failed > 0 {
			t.Errorf("%d clients failed", failed)
		}
		w.close()
	})
}
