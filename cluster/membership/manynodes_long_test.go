//go:build long

package membership

import (
	"testing"
	"testing/synctest"
	"time"
)

// 100 nodes start at the same time, as after a power failure. Then they are idle, a node joins, and another one fails.
func TestHundredNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 100
		c := newVirtualCluster(t, LAN, size)
		for i := range size {
			c.nodes = append(c.nodes, c.startNode(c.config(i)))
		}
		c.waitForOnePlacement(healTimeout, "all nodes started at once")
		packets := func() int {
			c.net.mu.Lock()
			defer c.net.mu.Unlock()
			return c.net.count.packets
		}
		time.Sleep(time.Minute)
		before := packets()
		time.Sleep(time.Minute)
		if n := (packets() - before) / size; n > 200 { // about 100, as in a small cluster
			t.Errorf("an idle node sends %d packets per minute", n)
		}
		c.nodes = append(c.nodes, c.startNode(c.config(size)))
		c.waitForOnePlacement(healTimeout, "a node joined")
		c.crash(c.nodes[1])
		c.waitForOnePlacement(failureTimeout, "a node failed")
		c.checkOwners()
		c.partitionAndHeal(failureTimeout) // with so many nodes, a suspicion alone can last 96 seconds
		c.waitForOnePlacement(healTimeout, "a partition")
	})
}
