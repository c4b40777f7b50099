package membership

import (
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"glimpse/bench/testkit"
)

func TestMovedNodeIsNoTwin(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t, 2, func(_ int, c *Config) {
		c.adjust = func(mc *memberlist.Config) { // the gossip notices no failure
			shortIntervals(mc)
			mc.ProbeInterval = time.Hour
		}
	})
	c := nodes[1].config
	c.Self.Epoch++
	later := startNode(t, c)
	want := []string{nodes[1].Address(), later.Address()}
	for _, n := range append(nodes, later) {
		testkit.WaitUntil(t, "the node names both starts", func() bool {
			found := n.FindTwins(t.Context())
			return len(found) == 1 && found[0].ID == c.Self.ID && slices.Equal(found[0].Addresses, want)
		})
	}
	nodes[1].Close()
	if found := later.FindTwins(t.Context()); len(found) > 0 || len(later.startsAtSeveralAddresses()) != 2 {
		t.Errorf("after the end of the first start: %v", found)
	}
}
