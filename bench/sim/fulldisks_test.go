package sim

import (
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cluster/placement"
)

var oneNode, threeNodes = layout{nodes: 1, disk: 96}, layout{nodes: 3, disk: 96}

// layouts has more entries in the long tests.
var layouts = []layout{oneNode, {nodes: 2, disk: 96}}

// imagesFor returns images of the size of a percentage of all disks.
func (c *cloud) imagesFor(percent int) []chunk.Object {
	return c.newImages(c.nodes*c.disk*percent/100/12, 12)
}

func (c *cloud) uploadMany(p chunk.Purpose) {
	for i, o := range c.imagesFor(150) {
		c.upload(i, o, p)
	}
}

func (c *cloud) fillWithSnapshots() { c.uploadMany(chunk.ForArchive) }
func (c *cloud) fillWithOnePass()   { c.bootEach(c.imagesFor(150), 1) }

func (c *cloud) fillWithIdleImages() {
	for _, o := range c.imagesFor(150) {
		c.bootEach([]chunk.Object{o}, 4)
	}
	c.restartAfterIdle(7 * day)
}

var fillings = map[string]func(*cloud){
	"snapshots": (*cloud).fillWithSnapshots, "one pass": (*cloud).fillWithOnePass, "idle": (*cloud).fillWithIdleImages,
}

func TestStoreSendsNewImageOnceToFullDisks(t *testing.T) {
	for name, fill := range fillings {
		for _, l := range layouts {
			simulate(t, name, l, func(_ *testing.T, c *cloud) {
				fill(c)
				size, uploaded := c.nodes*c.disk/4, c.newImages(1, c.disk/2)[0]
				c.expectAtMost(0, &c.store.chunks, "a boot after an upload", func() {
					c.upload(0, uploaded, chunk.ForLater)
					c.boot(uploaded, 1)
				})
				c.expectAtMost(size, &c.store.chunks, "four boots", func() { c.bootEach(c.newImages(1, size), 4) })
				c.expectAtMost(size, &c.store.chunks, "five clients during a download", func() {
					var clients sync.WaitGroup
					o := c.newImages(1, size)[0]
					for i := range 5 {
						clients.Go(func() { c.boot(o, i) })
						time.Sleep(time.Duration(size/4) * time.Millisecond)
					}
					clients.Wait()
				})
			})
		}
	}
}

func TestNewImageCrossesLinkOfFullEdgeZoneOnce(t *testing.T) {
	for name, fill := range fillings {
		simulate(t, name, layout{nodes: 4, zones: 2, disk: 96, hasEdge: true}, func(_ *testing.T, c *cloud) {
			fill(c)
			o := c.newImages(1, 48)[0]
			c.expectAtMost(48, &c.overLinks, "four boots", func() {
				for _, at := range []int{1, 3, 1, 3} {
					c.boot(o, at)
				}
			})
		})
	}
}

func TestPopularImagesStay(t *testing.T) {
	for name, work := range map[string]func(*cloud){
		"snapshots": (*cloud).fillWithSnapshots,
		"one pass":  (*cloud).fillWithOnePass,
		"uploads":   func(c *cloud) { c.uploadMany(chunk.ForLater) },
		"restore":   func(c *cloud) { c.bootEach(c.newImages(1, c.nodes*c.disk*3/2), 1) },
		"one pass of groups": func(c *cloud) {
			for _, o := range c.imagesFor(150) {
				c.boot(o, 0, 1, 2, 3, 4, 5)
			}
		},
		"hashing": func(c *cloud) {
			for _, o := range c.imagesFor(100) {
				c.bootEach([]chunk.Object{o.With(chunk.ForLater)}, 3)
			}
		},
		"ranges": func(c *cloud) {
			for i, o := range c.imagesFor(100) {
				for off := int64(0); off < o.Size; off += chunkSize / 4 {
					c.read(i, o, off, chunkSize/4)
				}
			}
		},
	} {
		for _, l := range layouts {
			percent := 88
			if l.nodes > 1 {
				percent = 60 // the shares of such small nodes are uneven
			}
			simulate(t, name, l, func(_ *testing.T, c *cloud) {
				popular := c.imagesFor(percent)
				c.bootEach(popular, 4)
				c.restartAfterIdle(8 * time.Hour)
				work(c)
				c.expectAtMost(len(popular)*12/20, &c.store.chunks, "popular images", func() { c.bootEach(popular, 1) })
			})
		}
	}
}

func TestPopularImagesStayAfterDaysWithoutPower(t *testing.T) {
	simulate(t, "", oneNode, func(_ *testing.T, c *cloud) {
		popular := c.imagesFor(60)
		c.bootEach(popular, 3)
		c.restartAfter(14 * day)
		c.fillWithOnePass()
		c.expectAtMost(0, &c.store.chunks, "popular images", func() { c.bootEach(popular, 1) })
	})
}

func TestFullDisksWriteNoSnapshots(t *testing.T) {
	simulate(t, "", threeNodes, func(t *testing.T, c *cloud) {
		c.fillWithSnapshots()
		before := c.written()
		if c.fillWithSnapshots(); before != int64(c.nodes*c.disk) || c.written() != before {
			t.Errorf("empty disks have taken %d chunks, and full ones %d", before, c.written()-before)
		}
	})
}

func TestNodesAddUpTheirDisks(t *testing.T) {
	for _, l := range layouts[1:] {
		for name, clients := range map[string]int{"single boots": 1, "storms": l.nodes} {
			simulate(t, name, l, func(_ *testing.T, c *cloud) {
				images, draw := c.imagesFor(50), rand.New(rand.NewPCG(1, 1))
				c.expectAtMost(len(images)*12*105/100, &c.store.chunks, "three rounds", func() {
					for range 3 {
						for _, i := range draw.Perm(len(images)) {
							c.boot(images[i], draw.Perm(l.nodes)[:clients]...)
							c.replicate()
						}
					}
				})
			})
		}
	}
}

func TestEachNodeKeepsPopularImagesThatFit(t *testing.T) {
	simulate(t, "", threeNodes, func(_ *testing.T, c *cloud) {
		c.fillWithIdleImages()
		popular := c.newImages(7, 12)
		storms := func() {
			for _, o := range popular {
				c.boot(o, 0, 0, 1, 1, 2, 2)
			}
		}
		storms()
		storms()
		c.restartAfterIdle(day)
		c.fillWithSnapshots()
		c.bootEach(c.newImages(1, 12), 1)
		c.expectAtMost(0, &c.betweenNodes, "from other nodes", storms)
	})
}

func TestReadsOfFurtherCopiesKeepOwnersCopy(t *testing.T) {
	simulate(t, "", layout{nodes: 4, zones: 2, disk: 96}, func(_ *testing.T, c *cloud) {
		o := c.newImages(1, 40)[0]
		for range 9 {
			c.restartAfterIdle(day)
			c.boot(o, 0, 0)
		}
		c.fillWithOnePass()
		c.expectAtMost(0, &c.store.chunks, "a boot in another zone", func() { c.boot(o, 1) })
	})
}

func TestDrainMovesPopularImagesIntoFullDisks(t *testing.T) {
	simulate(t, "", threeNodes, func(t *testing.T, c *cloud) {
		popular := c.imagesFor(30)
		c.bootEach(popular, 3)
		c.fillWithOnePass()
		members := slices.Clone(c.members.Load().Nodes())
		members[0].State = placement.Draining
		c.members.Store(placement.New(members, c.members.Load()))
		_, err := c.all[0].HandOver(t.Context())
		testkit.Must(t, err)
		c.network.Stop("n0")
		c.fillWithOnePass()
		c.expectAtMost(0, &c.store.chunks, "boots after a drain", func() {
			for _, o := range popular {
				c.boot(o, 1)
			}
		})
	})
}
