package routing

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/vfs/faultfs"
	"glimpse/registry/base/vfs/memfs"
)

// withDisk returns a cache whose disk holds the image. Its memory holds less.
func withDisk(rule faultfs.Rule) func() cachestore.Config {
	return func() cachestore.Config {
		fs := faultfs.New(memfs.New(0))
		fs.SetRule(rule)
		return cachestore.Config{
			Geometry: small, Memory: 24 * small.ChunkSize, ReadAhead: 4, FetchStreams: 2,
			Disk: disk.Config{Path: "cache", Size: 64 << 20, FS: fs, Geometry: small},
		}
	}
}

const (
	packetSize = 4 << 10
	// chunkTime is the time of a chunk on an idle link, as for 4 MiB at 200 Mbit/s.
	chunkTime = 160 * time.Millisecond
)

// fairLink lets its senders take turns with packets.
type fairLink struct {
	slowdown atomic.Int64 // 0: the link has no limit
	mu       sync.Mutex
	free     time.Time
}

func (l *fairLink) pass(ctx context.Context, n int64) error {
	factor := l.slowdown.Load()
	if factor == 0 {
		return nil
	}
	l.mu.Lock()
	wait := max(0, time.Until(l.free)) + chunkTime*time.Duration(n*factor)/time.Duration(small.ChunkSize)
	l.free = time.Now().Add(wait)
	l.mu.Unlock()
	return pause.For(ctx, wait)
}

// linkedCluster gives each node one link for its clients and for the other nodes.
type linkedCluster struct {
	*simulation
	members []placement.Node
	out, in map[string]*fairLink
	sent    map[sentChunk]int64 // bytes to other nodes; guarded by mu
}

type sentChunk struct {
	node  string
	key   chunk.Key
	index int
}

func withLinks(w *simulation, nodes []placement.Node) *linkedCluster {
	c := &linkedCluster{w, nodes, map[string]*fairLink{}, map[string]*fairLink{}, map[sentChunk]int64{}}
	for id, n := range w.nodes {
		c.out[id], c.in[id] = &fairLink{}, &fairLink{}
		c.out[id].slowdown.Store(1)
		n.r.cfg.Peers = linkedPeers{n, c}
	}
	w.t.Cleanup(w.close)
	return c
}

func newLinkedCluster(t *testing.T, chunks int, nodes []placement.Node) *linkedCluster {
	return withLinks(settle(t, chunks*int(small.ChunkSize), nodes...), nodes)
}

type linkedPeers struct {
	*node
	c *linkedCluster
}

func (p linkedPeers) OpenRange(ctx context.Context, at placement.Node, q cluster.Request, off, n int64) (chunk.Stream, error) {
	st, err := p.node.OpenRange(ctx, at, q, off, n)
	if err != nil {
		return nil, err
	}
	return &packetStream{wire: st.(*wire), c: p.c, key: q.Object.Key}, nil
}

type packetStream struct {
	*wire
	c    *linkedCluster
	key  chunk.Key
	rest chunk.Piece
}

func (s *packetStream) Next() (p chunk.Piece, err error) {
	if s.rest.Len == 0 {
		if s.rest, err = s.wire.Next(); err != nil {
			return p, err
		}
	}
	p = s.rest
	p.Len = min(p.Len, packetSize)
	p.Data, s.rest.Data = p.Data[:p.Len], p.Data[p.Len:]
	s.rest.Off, s.rest.Len = p.Off+p.Len, s.rest.Len-p.Len
	for _, l := range []*fairLink{s.c.out[s.to], s.c.in[s.from]} {
		if err := l.pass(s.ctx, p.Len); err != nil {
			return chunk.Piece{}, err
		}
	}
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.c.sent[sentChunk{s.to, s.key, p.Index}] += p.Len
	return p, nil
}

// download reads an object through the link of a node.
func (c *linkedCluster) download(ctx context.Context, id string, o chunk.Object) error {
	body, err := c.nodes[id].client.Open(ctx, o, 0, -1)
	if err != nil {
		return err
	}
	defer body.Close()
	got, packet := &testkit.Comparison{Want: c.data}, make([]byte, packetSize)
	for left := len(c.data); left > 0; {
		n, err := body.Read(packet)
		if err == nil {
			_, err = got.Write(packet[:n])
		}
		if err == nil {
			err = c.out[id].pass(ctx, int64(n))
		}
		if left -= n; err != nil {
			return err
		}
	}
	return got.CheckComplete()
}

// timeStorm starts clients on all nodes in the order of the members, and returns the time until the last one has the image.
// The clients of the victim don't count.
func (c *linkedCluster) timeStorm(perNode int, victim string) time.Duration {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Hour)
	var clients, lost sync.WaitGroup
	defer lost.Wait()
	defer cancel()
	began := time.Now()
	for _, n := range c.members {
		for range perNode {
			if n.ID == victim {
				lost.Go(func() { c.download(ctx, n.ID, c.object()) })
				continue
			}
			clients.Go(func() {
				if err := c.download(ctx, n.ID, c.object()); err != nil {
					c.t.Errorf("%s: %v", n.ID, err)
				}
			})
		}
		time.Sleep(10 * time.Millisecond)
	}
	clients.Wait()
	return time.Since(began)
}

// copiesFrom returns how often a node has sent the image to other nodes.
func (c *linkedCluster) copiesFrom(id string) (copies float64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for s, n := range c.sent {
		if s.node == id {
			copies += float64(n) / float64(len(c.data))
		}
	}
	return copies
}

// owner returns the home owner of the first extent.
func (c *linkedCluster) owner() string {
	return placement.New(c.members, nil).HomeCandidatesOf(c.object(), 0, 1)[0].ID
}

// others returns the nodes that are no home owner of any extent.
func (c *linkedCluster) others() (all []string) {
	for _, n := range c.members {
		owns := false
		for e := range small.ExtentOf(small.ChunkCount(int64(len(c.data)))-1) + 1 {
			owns = owns || c.nodes[n.ID].r.OwnsHome(c.object(), e)
		}
		if !owns {
			all = append(all, n.ID)
		}
	}
	return all
}
