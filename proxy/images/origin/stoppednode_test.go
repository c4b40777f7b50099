package origin

import (
	"context"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

// filesOnNode notes one node for all locations.
type filesOnNode struct {
	Registry
	node string
}

func (r filesOnNode) Holder(context.Context, int64) (string, error) { return r.node, nil }

func TestOtherCopyReplacesFileOnStoppedNode(t *testing.T) {
	running := true
	p := newPair(t, func(c *settings) {
		c.Registry, c.Clustered, c.Stores[1].Unshared = filesOnNode{c.Registry, "n2"}, true, true
		c.IsRunning = func(string) bool { return running }
	})
	m := p.twice([]byte("data"), true)
	copies, err := p.Resolver.FindCopies(t.Context(), m)
	if testkit.Must(t, err); copies.Store.ID != "heavy" {
		t.Fatalf("while the node runs: %s", copies.Store.ID)
	}
	if err := copies.Next(t.Context(), chunk.ErrUnavailable); err != nil || copies.Store.ID != "light" {
		t.Errorf("after a failure of the node: %s, %v", copies.Store.ID, err)
	}
	running = false
	if copies, err := p.Resolver.FindCopies(t.Context(), m); err != nil || copies.Store.ID != "light" {
		t.Errorf("after the node has left: %+v, %v", copies.Store, err)
	}
}
