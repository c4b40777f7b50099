package sim

import (
	"slices"
	"testing"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cluster/placement"
)

// makePopular gives the replicators their turn after each boot at node 0.
func (c *cloud) makePopular(o chunk.Object) {
	for range 3 {
		c.boot(o, 0)
		time.Sleep(time.Minute)
		c.replicate()
	}
}

func (c *cloud) secondCopyBytes() (received int64) {
	for _, n := range c.all {
		received += n.Replicator.CopiedBytes()
	}
	return received
}

func (c *cloud) expectSecondCopies(o chunk.Object) {
	c.t.Helper()
	c.makePopular(o)
	c.restartAfter(0) // copies in memory don't count
	c.network.Stop("n0")
	c.expectAtMost(0, &c.store.chunks, "a boot after a failure", func() { c.boot(o, 1) })
}

func TestSecondCopiesEnterFullDisks(t *testing.T) {
	// After one pass, the disks have only new data. Second copies get about a tenth of such disks.
	for name, size := range map[string]int{"snapshots": 60, "idle": 60, "one pass": 20} {
		simulate(t, name, threeNodes, func(_ *testing.T, c *cloud) {
			fillings[name](c)
			c.expectSecondCopies(c.newImages(1, size)[0])
		})
	}
}

func TestSecondCopiesReplaceFurtherCopies(t *testing.T) {
	simulate(t, "", threeNodes, func(_ *testing.T, c *cloud) {
		for _, o := range c.imagesFor(40) { // each node gets all images that fit
			for range 3 {
				c.boot(o, 0, 0, 1, 1, 2, 2)
			}
		}
		c.restartAfter(0)
		c.expectSecondCopies(c.newImages(1, 60)[0])
	})
}

func TestSecondCopiesReplaceNoImagesInUse(t *testing.T) {
	for _, idle := range []time.Duration{0, day, 6 * day} {
		simulate(t, idle.String(), threeNodes, func(t *testing.T, c *cloud) {
			images := c.imagesFor(150) // some don't fit, so that each disk is full
			for _, o := range images {
				c.bootEach([]chunk.Object{o}, 1)
				for range 3 {
					time.Sleep(11 * time.Minute)
					c.boot(o, 0)
				}
			}
			c.restartAfterIdle(idle)
			popular := images[len(images)-4:]
			c.bootEach(popular, 1)
			for _, o := range popular {
				time.Sleep(time.Minute)
				c.boot(o, 0)
				time.Sleep(time.Minute)
				c.boot(o, 0)
			}
			written := c.written()
			c.replicate()
			time.Sleep(time.Minute)
			c.replicate()
			time.Sleep(time.Second)
			missing := 0
			for _, n := range c.all {
				missing += n.CopyStats().MissingExtents
			}
			if written = c.written() - written; written != 0 || c.secondCopyBytes() != 0 || missing == 0 {
				t.Errorf("%d chunks written, %d bytes copied, %d extents missing", written, c.secondCopyBytes(), missing)
			}
		})
	}
}

// No third node is left whose request would tell the new owner about its role.
func TestSecondCopyBecomesOwnersCopy(t *testing.T) {
	simulate(t, "", layout{nodes: 2, disk: 96}, func(_ *testing.T, c *cloud) {
		o := c.newImages(1, 32)[0]
		c.makePopular(o)
		c.network.Stop("n0")
		c.members.Store(placement.New(slices.Clone(c.members.Load().Nodes()[1:]), c.members.Load()))
		c.replicate()
		for _, other := range c.imagesFor(100) {
			c.boot(other, 1)
		}
		c.expectAtMost(0, &c.store.chunks, "a boot after a failure and one pass", func() { c.boot(o, 1) })
	})
}
