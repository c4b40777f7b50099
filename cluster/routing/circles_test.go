package routing

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/clustertest"
	"glimpse/cluster/placement"
	"glimpse/cluster/transport"
	"glimpse/registry/base/pause"
)

// wiredCluster has the real transport.
type wiredCluster struct {
	*simulation
	members []placement.Node
	network *clustertest.Network
}

// pausingStores sends nothing of a store until its time.
type pausingStores struct {
	chunk.Source
	until map[string]time.Time
}

func (p pausingStores) OpenRange(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
	if err := pause.For(ctx, time.Until(p.until[o.OriginStore])); err != nil {
		return nil, err
	}
	return p.Source.OpenRange(ctx, o, off, n)
}

// servedNode answers requests from the network. The validator of an object names its store.
type servedNode struct {
	transport.LocalCache
	n *node
}

func (s servedNode) OpenRange(ctx context.Context, q cluster.Request, off, n int64) (chunk.Stream, error) {
	if s.n.r.Declines(q) {
		return nil, cluster.ErrUnresolved
	}
	q.Object.OriginStore, q.Object.OriginNode = q.Object.Validator, s.n.w.alone
	return s.n.r.Serve(ctx, q, off, n)
}

func newScarceCluster(t *testing.T, random *rand.Rand, minBuffers int, pausedUntil map[string]time.Time) *wiredCluster {
	nodes := members(2+random.IntN(3), []string{"a", "b", "c"}[:1+random.IntN(3)]...)
	slots, buffers, hasDisk := 1<<random.IntN(6), minBuffers+random.IntN(8), random.IntN(2) == 0
	t.Logf("%d nodes, %d buffers, %d slots, disk: %v", len(nodes), buffers, slots, hasDisk)
	w := settleOn(t, (1+random.IntN(6))*int(small.ChunkSize), func() cachestore.Config {
		cache := withDisk(nil)()
		cache.Memory = int64(buffers) * small.ChunkSize
		if !hasDisk {
			cache.Disk.Size = 0
		}
		return cache
	}, nodes...)
	for _, n := range w.nodes {
		n.r.cfg.Origin = pausingStores{n.r.cfg.Origin, pausedUntil}
	}
	return connect(w, nodes, slots)
}

// connect gives the nodes of a simulation the real transport.
func connect(w *simulation, nodes []placement.Node, slots int) *wiredCluster {
	c := &wiredCluster{w, nodes, clustertest.NewNetwork(small)}
	c.network.MaxRequests = slots
	for id, n := range c.nodes {
		n.r.cfg.Peers = c.network.Client(id)
		c.network.Serve(id, servedNode{n: n}, nil)
	}
	for i := range c.members {
		c.members[i].Peer = c.members[i].ID
		c.nodes[c.members[i].ID].self = c.members[i]
	}
	for _, n := range c.nodes {
		n.ring.Store(placement.New(c.members, nil))
	}
	return c
}

func (c *wiredCluster) close() {
	c.network.Close()
	c.simulation.close()
}

// download reads an image, or fails at the limit.
func (c *wiredCluster) download(n *node, store string, image int, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), limit)
	defer cancel()
	o := c.object()
	o.Key, o.OriginStore, o.Validator = chunk.Key(fmt.Sprintf("p:%s-%d", store, image)), store, store
	body, err := n.client.Open(ctx, o, 0, -1)
	if err != nil {
		return err
	}
	defer body.Close()
	got, err := io.ReadAll(body)
	if err == nil && !bytes.Equal(got, c.data) {
		c.t.Errorf("image %d has wrong bytes", image)
	}
	return err
}

// crowd starts clients of different images within a second. Some of them leave early.
func (c *wiredCluster) crowd(random *rand.Rand, store string, perNode int, limit time.Duration) (wait func()) {
	var clients sync.WaitGroup
	errs := make([]error, perNode*len(c.members))
	for i := range errs {
		n, image := c.nodes[c.members[i%len(c.members)].ID], random.IntN(len(errs))
		delay, leaves := time.Duration(random.Int64N(int64(time.Second))), random.IntN(8) == 0
		clients.Go(func() {
			time.Sleep(delay)
			if leaves {
				_ = c.download(n, store, image, 3*delay)
				return
			}
			errs[i] = c.download(n, store, image, limit)
		})
	}
	return func() {
		clients.Wait()
		if err := errors.Join(errs...); err != nil {
			c.t.Errorf("downloads from the store %q: %.200v", store, err)
		}
	}
}

// upload takes as many buffers as uploads may have.
func (c *wiredCluster) upload(n *node, limit time.Duration) {
	ctx, cancel := context.WithTimeout(c.t.Context(), limit)
	defer cancel()
	w := n.store.NewWriter("token", true)
	defer w.Cancel()
	buffers, err := w.AcquireBuffers(ctx, n.store.UploadQuota())
	if err != nil {
		c.t.Errorf("an upload: %v", err)
	}
	for _, b := range buffers {
		b.Release()
	}
}

func forEachSeed(t *testing.T, rounds int, test func(*testing.T, *rand.Rand)) {
	if os.Getenv("GLIMPSE_LONG") != "" {
		rounds *= 20
	}
	for round := range rounds {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			random := rand.New(rand.NewPCG(testkit.Seed(t), uint64(round)))
			synctest.Test(t, func(t *testing.T) { test(t, random) })
		})
	}
}

// While the stores pause, requests of all levels take all free buffers and slots. All must end afterwards.
func TestNoCircleOfWaits(t *testing.T) {
	forEachSeed(t, 12, func(t *testing.T, random *rand.Rand) {
		end := time.Now().Add(2 * time.Second)
		c := newScarceCluster(t, random, cachestore.MinBuffers, map[string]time.Time{"": end, "x": end, "y": end})
		defer c.close()
		if random.IntN(3) == 0 { // a node disagrees about the owners
			c.nodes[c.members[1].ID].ring.Store(placement.New(c.members[1:], nil))
		}
		for _, store := range [][]string{{"", ""}, {"x", "y"}}[random.IntN(2)] {
			defer c.crowd(random, store, 10, time.Minute)()
		}
		time.Sleep(time.Duration(random.Int64N(int64(time.Second))))
		c.upload(c.nodes[c.members[0].ID], time.Minute)
	})
}

func TestSilentStoreLeavesBuffersAndSlotsToOtherStores(t *testing.T) {
	forEachSeed(t, 4, func(t *testing.T, random *rand.Rand) {
		c := newScarceCluster(t, random, 16, map[string]time.Time{"silent": time.Now().Add(10 * time.Second)})
		defer c.close()
		defer c.crowd(random, "silent", 40, time.Minute)()
		time.Sleep(2 * time.Second)
		c.crowd(random, "healthy", 4, 5*time.Second)()
	})
}
