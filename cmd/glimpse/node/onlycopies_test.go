package node

import (
	"context"
	"path"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func TestOnlyCopyPreventsDrainAndIsMissed(t *testing.T) {
	t.Parallel() // the nodes wait for their gossip
	c := newFarCloud(t)
	start := func() *testNode {
		return c.start("site", []string{"site"}, "stores.own.type=file", "stores.own.shared=false", "stores.own.path="+t.TempDir())
	}
	other, holder := start(), start()
	id := path.Base(holder.user().with("X-Image-Meta-Store", "own").upload("", "data"))
	if err := holder.cluster.files.checkDrain(t.Context()); err == nil || !strings.Contains(err.Error(), id+" in the store own") {
		t.Errorf("the node with the only copy: %v", err)
	}
	testkit.Must(t, other.cluster.files.checkDrain(t.Context()))
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if holder.cluster.files.checkDrain(ended) == nil {
		t.Error("a failed search permits the drain")
	}

	missedBy := func(n *testNode) string {
		f := &ownFiles{node: n.Node, stores: n.stores.Index()} // no search in the background replaces this result
		testkit.Must(t, f.findMissing(t.Context()))
		_ = f.findMissing(ended) // the last result must stay
		var texts []string
		for _, a := range f.reasons() {
			texts = append(texts, a.String())
		}
		return strings.Join(texts, "\n")
	}
	if got := missedBy(other) + missedBy(holder); got != "" || !other.cluster.isRunning(holder.id) {
		t.Errorf("while both nodes run: %q", got)
	}
	c.stop(holder)
	testkit.WaitUntil(t, "the node has left", func() bool { return len(other.cluster.Others()) == 0 })
	if got := missedBy(other); !strings.Contains(got, holder.id) || other.cluster.isRunning(holder.id) {
		t.Errorf("after the stop: %q", got)
	}
}
