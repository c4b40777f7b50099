package routing

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/registry/base/vfs/faultfs"
)

var racks = []string{"a", "b", "c", "d", "e", "f", "g", "h"}

func TestEachNodeSendsOneCopy(t *testing.T) {
	for name, nodes := range map[string][]placement.Node{"one zone": members(16, "a"), "racks": members(8, racks...)} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newLinkedCluster(t, 32, nodes)
				if took, ideal := c.timeStorm(2, ""), 3*32*chunkTime; took > ideal*5/4 {
					t.Errorf("the storm took %v; three copies take %v", took, ideal)
				}
				for _, n := range nodes {
					if copies := c.copiesFrom(n.ID); copies > 1.1 {
						t.Errorf("%s has sent %.2f copies", n.ID, copies)
					}
				}
				c.once()
			})
		})
	}
}

// formerPeers sends requests like 0.5.0.
type formerPeers struct{ cluster.Peers }

func (p formerPeers) OpenRange(ctx context.Context, at placement.Node, q cluster.Request, off, n int64) (chunk.Stream, error) {
	q.Chain = cluster.Chain{}
	st, err := p.Peers.OpenRange(ctx, at, q, off, n)
	if errors.As(err, new(*cluster.OtherOwnerError)) {
		err = chunk.ErrUnavailable
	}
	return st, err
}

func TestOnlySuitableNodesRelay(t *testing.T) {
	for name, test := range map[string]struct {
		zones []string
		edit  func(*node)
	}{
		"hypervisor": {racks[:1], func(n *node) { n.self.Role = placement.Client }},
		"draining":   {racks[:1], func(n *node) { n.self.State = placement.Draining }},
		"0.5.0":      {racks[:1], func(n *node) { n.r.cfg.Peers = formerPeers{n.r.cfg.Peers} }},
		"wan":        {racks, func(n *node) { n.r.cfg.HedgeInZoneOnly = true }},
		"edge":       {racks, func(n *node) { n.self.Edge = true }},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newLinkedCluster(t, 4, members(8, test.zones...))
			c.withoutBackups()
			others := c.others()
			test.edit(c.nodes[others[2]])
			if c.timeStorm(1, ""); c.copiesFrom(others[2]) > 0 || c.copiesFrom(others[0]) == 0 {
				t.Errorf("%s: the node has sent %.2f copies, and a suitable one %.2f", name, c.copiesFrom(others[2]), c.copiesFrom(others[0]))
			}
			c.once()
		})
	}
	synctest.Test(t, func(t *testing.T) {
		c := newLinkedCluster(t, 1, members(4, "a"))
		for _, id := range c.others() {
			body, err := c.nodes[id].client.Open(t.Context(), c.object(), 0, 4096)
			testkit.Must(t, err)
			_, err = io.ReadAll(body)
			testkit.Must(t, errors.Join(err, body.Close()))
		}
		if copies := c.copiesFrom(c.owner()); copies != 3 {
			t.Errorf("the owner has answered %v of 3 short ranges", copies)
		}
	})
}

func (c *linkedCluster) withoutBackups() {
	for _, n := range c.nodes {
		n.r.latency.minDelay, n.r.cfg.StallAfter = time.Hour, time.Hour
	}
}

func TestOwnerSendsChunkItselfAfterPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLinkedCluster(t, 4, members(4, "a"))
		c.withoutBackups()
		for i, id := range c.others() {
			time.Sleep(time.Duration(i) * chainTime * 2 / 3)
			testkit.Must(t, c.download(t.Context(), id, c.object()))
		}
		if owner, first := c.copiesFrom(c.owner()), c.copiesFrom(c.others()[0]); owner != 2 || first != 1 {
			t.Errorf("the owner has sent %v copies, and the first node %v", owner, first)
		}
	})
}

func TestChainSurvivesFaultOfRelay(t *testing.T) {
	for name, fault := range map[string]func(c *linkedCluster, id string){
		"dies":            func(c *linkedCluster, id string) { c.kill(id) },
		"hangs":           func(c *linkedCluster, id string) { c.halt(id, time.Minute) },
		"stops":           func(c *linkedCluster, id string) { c.nodes[id].store.Close(context.Background()) },
		"sends slowly":    func(c *linkedCluster, id string) { c.out[id].slowdown.Store(50) },
		"receives slowly": func(c *linkedCluster, id string) { c.in[id].slowdown.Store(50) },
		"only heartbeats": func(c *linkedCluster, id string) { c.out[id].slowdown.Store(100_000) },
	} {
		t.Run(name, func(t *testing.T) {
			for _, place := range []int{0, 3} {
				synctest.Test(t, func(t *testing.T) {
					c := newLinkedCluster(t, 20, members(12, "a"))
					victim := c.others()[place]
					var faults sync.WaitGroup
					defer faults.Wait()
					faults.Go(func() { time.Sleep(1500 * time.Millisecond); fault(c, victim) })
					more := c.timeStorm(2, victim) - 3*20*chunkTime
					if t.Logf("%v more", more); more > 15*time.Second {
						t.Errorf("place %d: the storm took %v more", place, more)
					}
					c.read -= c.readBy[victim] // a dead node of the simulation still reaches the origin
					c.once()
				})
			}
		})
	}
}

func TestPauseOfStoreKeepsChains(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLinkedCluster(t, 4, members(12, "a"))
		owner := c.nodes[c.owner()].r
		owner.cfg.Origin = pausingStores{owner.cfg.Origin, map[string]time.Time{"": time.Now().Add(20500 * time.Millisecond)}}
		if c.timeStorm(1, ""); c.copiesFrom(c.owner()) > 1 {
			t.Errorf("the owner has sent %.2f copies", c.copiesFrom(c.owner()))
		}
	})
}

type failingStore struct {
	err      error
	attempts atomic.Int64
}

func (s *failingStore) OpenRange(context.Context, chunk.Object, int64, int64) (chunk.Stream, error) {
	s.attempts.Add(1)
	time.Sleep(5 * time.Second)
	return nil, s.err
}

func TestErrorOfStoreReachesWholeChainAtOnce(t *testing.T) {
	for _, err := range []error{chunk.ErrUnavailable, chunk.ErrCorrupt} {
		synctest.Test(t, func(t *testing.T) {
			c, store := newLinkedCluster(t, 1, members(8, "a")), &failingStore{err: err}
			c.nodes[c.owner()].r.cfg.Origin = store
			if failed := c.storm(8, ids(c.members)...); failed != 8 || store.attempts.Load() != 1 {
				t.Errorf("%v: %d clients have failed after %d attempts", err, failed, store.attempts.Load())
			}
		})
	}
}

// There is no manifest, so the owner's digest counts.
func TestWrongChunkBlamesOnlyItsSender(t *testing.T) {
	for _, badReceiver := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newLinkedCluster(t, 1, members(8, "a"))
			c.withoutBackups()
			others := c.others()
			lie := func(p chunk.Piece) chunk.Piece {
				p.Data = bytes.Repeat([]byte{7}, len(p.Data))
				return p
			}
			c.lies = map[string]func(chunk.Piece) chunk.Piece{others[0]: lie}
			if badReceiver { // the first follower then finds no correct chunk at all
				c.nodes[others[1]].r.cfg.Peers = lyingPeers{c.nodes[others[1]].r.cfg.Peers, lie}
			}
			var fetches sync.WaitGroup
			for _, id := range others {
				fetches.Go(func() {
					err := c.nodes[id].client.FetchFrom(chunk.WithBulk(t.Context(), true), c.object(), 0, nil)
					if err != nil && (!badReceiver || id != others[1]) {
						t.Errorf("%s: %v", id, err)
					}
				})
				time.Sleep(5 * time.Millisecond)
			}
			fetches.Wait()
			if blamed := c.nodes[others[1]].r.relays.avoided(); !badReceiver && blamed != [2]string{others[0]} {
				t.Errorf("the first follower blames %v", blamed)
			}
			for _, id := range others[2:] {
				if blamed := c.nodes[id].r.relays.avoided(); blamed[0] != "" && blamed != [2]string{others[0]} || c.fetch(id) != nil {
					t.Errorf("in the chain %v, %s blames %v, and its client gets %v", others, id, blamed, c.fetch(id))
				}
			}
		})
	}
}

// lyingPeers changes all data that one node receives.
type lyingPeers struct {
	cluster.Peers
	lie func(chunk.Piece) chunk.Piece
}

func (p lyingPeers) OpenRange(ctx context.Context, at placement.Node, q cluster.Request, off, n int64) (chunk.Stream, error) {
	st, err := p.Peers.OpenRange(ctx, at, q, off, n)
	if err != nil {
		return nil, err
	}
	return lyingStream{st, p.lie}, nil
}

type lyingStream struct {
	chunk.Stream
	lie func(chunk.Piece) chunk.Piece
}

func (s lyingStream) Next() (chunk.Piece, error) {
	p, err := s.Stream.Next()
	return s.lie(p), err
}

func TestRelayWaitsOnlyForNamedFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLinkedCluster(t, 1, members(3, "a"))
		relay, follower := c.nodes[c.others()[0]], c.nodes[c.others()[1]]
		body, err := relay.client.Open(t.Context(), c.object(), 0, -1)
		testkit.Must(t, err)
		defer body.Close()
		if !relay.client.IsFetching(c.object(), 0) || relay.client.IsFetching(c.object(), 1) {
			t.Fatal("the relay must fetch exactly the first extent")
		}
		q := follower.r.newRequest(c.object(), cluster.ZoneOwner, true)
		q.Follow = noFetch
		if st, err := relay.r.Serve(t.Context(), q, 0, 1); err == nil {
			st.Close()
			t.Error("the relay lets a node follow another fetch")
		}
	})
}

func TestFetchWithFollowersJoinsNoSecondChain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLinkedCluster(t, 1, members(3, "a"))
		r := c.nodes[c.members[0].ID].r
		for _, followed := range []bool{false, true} {
			s := &failoverStream{ctx: chunk.WithBulk(t.Context(), true), r: r}
			first := s.chainFor(r.ownerStep(c.members[1], cluster.ZoneOwner))
			if followed {
				r.addFollower(first.Fetch, 0)
			}
			second := s.chainFor(r.ownerStep(c.members[2], cluster.ZoneOwner))
			if (second.Fetch == 0) != followed || r.addFollower(first.Fetch, 0) != nil {
				t.Errorf("followed: %v; the chains are %+v and %+v", followed, first, second)
			}
			s.leaveChain()
		}
	})
}

func TestStormLeavesCopiesOnDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(6, "a")
		c := withLinks(settleOn(t, 4*int(small.ChunkSize), withDisk(nil), nodes...), nodes)
		c.timeStorm(1, "")
		time.Sleep(time.Second)
		for _, id := range c.others()[1:] {
			if n := c.nodes[id].store.Stats().DiskChunks; n != 4 {
				t.Errorf("%s has %d of 4 chunks on disk", id, n)
			}
		}
	})
}

// The image has five times the size of a cache, and the disks are full. Late nodes find that their relays have lost the data.
func TestChainsWithImageLargerThanCaches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		nodes := members(8, "a")
		c := withLinks(settleOn(t, 80*int(small.ChunkSize), func() cachestore.Config {
			cache := withDisk(func(op faultfs.Op, _ string) error {
				if op == faultfs.Write && full.Load() {
					return syscall.ENOSPC
				}
				return nil
			})()
			cache.Memory = 16 * small.ChunkSize
			return cache
		}, nodes...), nodes[:6])
		full.Store(true)
		if c.timeStorm(2, ""); c.read > int64(len(c.data))*11/10 {
			t.Errorf("the origin has sent %d bytes of %d", c.read, len(c.data))
		}
		c.members = nodes[6:]
		if took := c.timeStorm(1, ""); took > 2*80*chunkTime {
			t.Errorf("the late clients took %v", took)
		}
	})
}
