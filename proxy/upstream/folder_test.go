package upstream

import (
	"context"
	"testing"

	"glimpse/cachestore/vfs/gate"
)

func TestRangesReplaceCopyInSilentFolder(t *testing.T) {
	t.Parallel()
	g := newGlance(t, 1<<20)
	g.ranges.Store(true)
	n := newTestNode(t, g, "n1", nil)
	n.folder = gate.New(gate.Config{Calls: 1})
	if _, err := n.read("good", 0, -1); err != nil {
		t.Fatal(err)
	}
	for _, o := range n.Service.cache.Objects() {
		n.Service.cache.Drop(o.Key)
	}
	hangs, repaired := make(chan struct{}), make(chan struct{})
	defer close(repaired)
	go n.folder.Do(context.Background(), func() error {
		close(hangs)
		<-repaired
		return nil
	}, nil)
	<-hangs
	if got, err := n.read("good", 0, -1); err != nil || got != g.data {
		t.Errorf("%d bytes: %v", len(got), err)
	}
}
