package routing

import (
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
)

// knowLinks lets all nodes know how slow the link of each node is.
func (c *linkedCluster) knowLinks() {
	for _, n := range c.nodes {
		n.r.cfg.Slowdown = func(id string) float64 { return float64(c.out[id].slowdown.Load()) }
	}
}

func TestNextCandidateWorksForSlowOwner(t *testing.T) {
	for _, zones := range [][]string{racks[:1], racks} {
		for _, cached := range []float64{0, 1} {
			synctest.Test(t, func(t *testing.T) {
				c := newLinkedCluster(t, 4, members(8, zones...))
				c.knowLinks()
				c.withoutBackups()
				if cached > 0 {
					testkit.Must(t, c.fetch(c.owner()))
				}
				c.out[c.owner()].slowdown.Store(4)
				if c.timeStorm(1, ""); c.copiesFrom(c.owner()) != cached {
					t.Errorf("the slow owner had %v copies, and has sent %v", cached, c.copiesFrom(c.owner()))
				}
				c.once()
			})
		}
	}
}

func TestReadersLeaveOwnerThatBecomesTooSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLinkedCluster(t, 4, members(8, "a"))
		c.knowLinks()
		time.AfterFunc(200*time.Millisecond, func() { c.out[c.owner()].slowdown.Store(100) })
		if took := c.timeStorm(1, c.owner()); took > 10*time.Second {
			t.Errorf("the storm took %v", took)
		}
	})
}

func TestSlowNodeStillSendsItsOwnFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLinkedCluster(t, 4, members(4, "a"))
		c.knowLinks()
		c.alone = c.owner()
		c.out[c.alone].slowdown.Store(20)
		c.timeStorm(1, "")
		c.once()
	})
}
