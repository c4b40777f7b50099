package registry_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

// faultyDB is the database connection of one node. It can fail in several ways.
type faultyDB struct {
	*controlledDB
	registry.Nodes
	delay          func()      // called before and after each call
	failHeartbeats atomic.Bool // heartbeats fail
	failLiveNodes  atomic.Bool // the node table can't be read
	holdHeartbeat  chan struct{}
	heartbeats     atomic.Int32
}

func (k *faultyDB) pause() {
	if k.delay != nil {
		k.delay()
	}
}

func (k *faultyDB) Get(ctx context.Context, id string) (image.Image, error) {
	k.pause()
	defer k.pause()
	return k.controlledDB.Get(ctx, id)
}

func (k *faultyDB) Update(ctx context.Context, id string, fn func(*image.Image) error) (image.Image, error) {
	k.pause()
	defer k.pause()
	return k.controlledDB.Update(ctx, id, fn)
}

func (k *faultyDB) SaveHeartbeat(ctx context.Context, n registry.NodeRow) error {
	k.pause()
	defer k.pause()
	if k.failHeartbeats.Load() {
		return errUnavailable
	}
	if k.holdHeartbeat != nil {
		<-k.holdHeartbeat
	}
	k.heartbeats.Add(1)
	return k.Nodes.SaveHeartbeat(ctx, n)
}

func (k *faultyDB) LiveNodes(ctx context.Context) ([]registry.NodeRow, error) {
	k.pause()
	defer k.pause()
	if k.failLiveNodes.Load() {
		return nil, errUnavailable
	}
	return k.Nodes.LiveNodes(ctx)
}

// testNode is a node of a cluster in this process.
type testNode struct {
	row           registry.NodeRow
	db            *faultyDB
	cluster       *registry.Cluster
	cache         *registry.RecordCache
	heartbeat     *registry.Heartbeat
	writes        registry.Registry
	hangs         atomic.Bool  // invalidations get no answer
	refuses       atomic.Bool  // invalidations are refused
	invalidations atomic.Int32 // number of received invalidations
	silentNodes   atomic.Int32 // number of nodes that did not answer
	log           bytes.Buffer
	leave         func() // stops the node and waits for it
}

// testCluster is a cluster of nodes in this process.
type testCluster struct {
	store *sqltest.Store
	nodes []*testNode
	lag   func()
}

// Invalidate invalidates the record on the node, unless the test has disabled that.
func (c *testCluster) Invalidate(ctx context.Context, node registry.NodeRow, imageID string, _ bool) error {
	for _, p := range c.nodes {
		if p.row.ID != node.ID {
			continue
		}
		if c.lag != nil {
			c.lag()
		}
		if p.hangs.Load() || ctx.Err() != nil {
			<-ctx.Done()
			return ctx.Err()
		}
		if p.refuses.Load() {
			return errors.New("connection refused")
		}
		p.invalidations.Add(1)
		p.cache.Invalidate(imageID)
		if c.lag != nil {
			c.lag()
		}
		return nil
	}
	return errors.New("no such node")
}

const staleness = time.Second

// join adds a node. It sends its first heartbeat immediately.
func (c *testCluster) join(t *testing.T, prepare func(*faultyDB)) *testNode {
	t.Helper()
	p := &testNode{
		row: registry.NodeRow{ID: fmt.Sprintf("n%d", len(c.nodes)), Epoch: 1, Lease: staleness},
		db:  &faultyDB{controlledDB: &controlledDB{Registry: c.store}, Nodes: c.store, delay: c.lag},
	}
	if prepare != nil {
		prepare(p.db)
	}
	log := slog.New(slog.NewTextHandler(&p.log, nil))
	p.heartbeat = registry.NewHeartbeat(p.db, func() registry.NodeRow { return p.row }, log)
	p.cluster = &registry.Cluster{
		Self: p.row.ID, Nodes: p.db, RemoteCaches: c, Live: p.heartbeat.IsLive, Log: log,
		OnSilent: func(string) { p.silentNodes.Add(1) },
		IsClient: func(n registry.NodeRow) bool { return n.Role == "client" },
	}
	p.cache = registry.NewRecordCache(p.db, registry.RecordCacheConfig{
		MaxStaleness: staleness, OutageGrace: time.Minute, Cluster: p.cluster,
	})
	p.writes = p.cache.WithInvalidation(p.db)
	c.nodes = append(c.nodes, p)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); p.heartbeat.Run(ctx) }()
	p.leave = func() { cancel(); <-done }
	t.Cleanup(func() { p.leave(); p.cache.Close() })
	return p
}

// newTestCluster returns a cluster of n live nodes.
func newTestCluster(t *testing.T, n int) *testCluster {
	c := &testCluster{store: sqltest.New(t, 0)}
	for range n {
		c.join(t, nil)
	}
	synctest.Wait()
	// A heartbeat that has met a busy database is repeated a little later.
	for slices.ContainsFunc(c.nodes, func(p *testNode) bool { return !p.heartbeat.IsLive() }) {
		synctest.Sleep(time.Millisecond)
	}
	return c
}

func (c *testCluster) create(t *testing.T, s image.Status) {
	t.Helper()
	createImage(t, &controlledDB{Registry: c.store}, id, s)
}

func rename(name string) func(*image.Image) error {
	return func(m *image.Image) error { m.Name = &name; return nil }
}

func nameOf(m image.Image) string {
	if m.Name == nil {
		return ""
	}
	return *m.Name
}

// measure returns the virtual time that fn takes.
func measure(fn func()) time.Duration {
	begun := time.Now()
	fn()
	return time.Since(begun)
}

func TestAcknowledgedWriteIsVisibleOnEveryNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.create(t, image.Queued)
		var up registry.Upload
		for i, step := range []struct {
			name string
			do   func(w registry.Registry) error
		}{
			{"begin", func(w registry.Registry) (err error) {
				up, err = w.BeginUpload(t.Context(), id, "main", "n")
				return err
			}},
			{"activate", func(w registry.Registry) error {
				_, err := w.CompleteUpload(t.Context(), up.Token, registry.Activation{HashAlgo: "sha512", URL: "file:///x", Key: "k"})
				return err
			}},
			{"patch", func(w registry.Registry) error { _, err := w.Update(t.Context(), id, rename("b")); return err }},
			{"late hash", func(w registry.Registry) error {
				m, err := c.store.Get(t.Context(), id)
				if err != nil {
					return err
				}
				refused, err := w.SaveHashes(t.Context(), []registry.HashedData{{
					ImageID: id, Content: registry.VerifiedContent{LocationID: m.Locations[0].ID}, Update: rename("c"), ChangesRecord: true,
				}})
				return errors.Join(append(refused, err)...)
			}},
			{"share", func(w registry.Registry) error { _, err := w.AddMember(t.Context(), id, "p", -1); return err }},
			{"deactivate", func(w registry.Registry) error { _, err := w.Update(t.Context(), id, deactivate); return err }},
			{"delete", func(w registry.Registry) error {
				_, err := w.Update(t.Context(), id, func(m *image.Image) error { return m.SetStatus(image.Deleted) })
				return err
			}},
		} {
			for _, p := range c.nodes {
				getImage(t, p.cache) // caches the record, if possible
			}
			// Another node has already read the old record, and receives it only after the
			// write.
			slow := c.nodes[(i+1)%3]
			slow.db.setBehaviour(nil, make(chan struct{}))
			held := slow.db.held
			time.Sleep(staleness)
			early := make(chan struct{})
			go func() { defer close(early); _, _ = slow.cache.Get(t.Context(), id) }()
			synctest.Wait()
			if d := measure(func() {
				if err := step.do(c.nodes[i%3].writes); err != nil {
					t.Fatal(step.name, err)
				}
			}); d != 0 {
				t.Errorf("%s: it took %s", step.name, d)
			}
			slow.db.setBehaviour(nil, nil)
			for _, landed := range []bool{false, true} {
				if landed {
					close(held)
					<-early
				} else if step.name == "begin" {
					continue // no node was informed: a new caller waits for the old read, and then reads again
				}
				want, wantErr := c.store.Get(t.Context(), id)
				for j, p := range c.nodes {
					m, err := p.cache.Get(t.Context(), id)
					if m.Version != want.Version || m.Status != want.Status || image.KindOf(err) != image.KindOf(wantErr) {
						t.Errorf("%s on node %d: node %d reads %s %d %v, want %s %d (landed %v)", step.name, i%3, j, m.Status, m.Version, err, want.Status, want.Version, landed)
					}
				}
			}
		}
	})
}

func TestClusterNodeReadsRecordOncePerLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 2)
		c.create(t, image.Active)
		for range 3 {
			getImage(t, c.nodes[0].cache)
		}
		if n := c.nodes[0].db.gets.Load(); n != 1 {
			t.Errorf("%d reads", n)
		}
	})
}

// Other nodes receive no invalidation for images that are missing or not active. So a read
// after the write must not use the result of an earlier read.
func TestReadAfterWriteDoesNotJoinEarlierReadOfUncachedImage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 2)
		a, b := c.nodes[0], c.nodes[1]
		held := make(chan struct{})
		a.db.setBehaviour(nil, held)
		early := make(chan error, 1)
		go func() { _, err := a.cache.Get(t.Context(), id); early <- err }()
		synctest.Wait()
		if _, err := b.writes.Create(t.Context(), image.Image{ID: id, Status: image.Queued, Visibility: image.Private}); err != nil {
			t.Fatal(err)
		}
		late := make(chan error, 1)
		go func() { _, err := a.cache.Get(t.Context(), id); late <- err }()
		synctest.Wait()
		close(held)
		if err := <-early; image.KindOf(err) != image.NotFound {
			t.Error(err)
		}
		if err := <-late; err != nil {
			t.Error("an image that was there is not found:", err)
		}

		held = make(chan struct{})
		a.db.setBehaviour(nil, held)
		before, after := make(chan image.Status, 1), make(chan image.Status, 1)
		go func() { before <- getImage(t, a.cache).Status }()
		synctest.Wait()
		if _, err := b.writes.BeginUpload(t.Context(), id, "main", "n"); err != nil {
			t.Fatal(err)
		}
		go func() { after <- getImage(t, a.cache).Status }()
		synctest.Wait()
		close(held)
		if one, two := <-before, <-after; one != image.Queued || two != image.Saving {
			t.Errorf("read %s and after the write %s", one, two)
		}
		if n := b.invalidations.Load() + a.invalidations.Load(); n != 0 {
			t.Errorf("%d nodes received an invalidation for an image that no node caches", n)
		}
	})
}

func TestFarNodeInvalidatesWhileItReadsNodeTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const trip = 100 * time.Millisecond
		c := newTestCluster(t, 2)
		c.create(t, image.Active)
		c.lag = func() { time.Sleep(trip / 2) }
		far := c.join(t, nil)
		write := func(want time.Duration) {
			t.Helper()
			time.Sleep(time.Minute)
			if d := measure(func() { _, err := far.writes.Update(t.Context(), id, rename("far")); testkit.Must(t, err) }); d != want {
				t.Errorf("the write took %s, want %s", d, want)
			}
		}
		write(3 * trip)
		write(2 * trip)
		c.nodes[0].leave()
		c.nodes[0].hangs.Store(true)
		added := c.join(t, nil)
		write(3 * trip)
		if added.invalidations.Load() != 1 || c.nodes[1].invalidations.Load() != 3 || far.silentNodes.Load() != 0 {
			t.Error("the node table must decide which nodes count")
		}
	})
}

func TestWriteWaitsForLeaseOfSilentNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.create(t, image.Active)
		w, silent := c.nodes[0], c.nodes[2]
		for i := range 5 {
			silent.hangs.Store(i%2 == 0)
			silent.refuses.Store(i%2 == 1)
			getImage(t, silent.cache)
			if d := measure(func() {
				if _, err := w.writes.Update(t.Context(), id, rename(fmt.Sprint(i))); err != nil {
					t.Error(err)
				}
			}); d != staleness {
				t.Errorf("the write took %s", d)
			}
			if m := getImage(t, silent.cache); nameOf(m) != fmt.Sprint(i) {
				t.Errorf("stale: %s", nameOf(m))
			}
		}
		if n := w.silentNodes.Load(); n != 5 {
			t.Errorf("%d misses were counted", n)
		}
		if n := strings.Count(w.log.String(), "a node does not answer"); n != 1 {
			t.Errorf("%d lines were logged in 5 s", n)
		}
		// The write and its invalidations continue after the client has left.
		getImage(t, silent.cache)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(staleness/2, cancel)
		if d := measure(func() {
			if _, err := w.writes.Update(ctx, id, rename("last")); err != nil {
				t.Error(err)
			}
		}); d != staleness {
			t.Errorf("the write took %s", d)
		}
	})
}

func TestWriteWaitsForLongestLeaseWithoutNodeTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 2)
		c.create(t, image.Active)
		getImage(t, c.nodes[1].cache)
		c.nodes[0].db.failLiveNodes.Store(true)
		if d := measure(func() {
			if _, err := c.nodes[0].writes.Update(t.Context(), id, rename("b")); err != nil {
				t.Error(err)
			}
		}); d != staleness {
			t.Errorf("the write took %s", d)
		}
		if m := getImage(t, c.nodes[1].cache); nameOf(m) != "b" {
			t.Errorf("stale: %s", nameOf(m))
		}
	})
}

func TestNodeWithoutHeartbeatStopsCaching(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 2)
		c.create(t, image.Active)
		w, lost := c.nodes[0], c.nodes[1]
		lost.db.failHeartbeats.Store(true)
		cached, uncached := 0, 0
		for i := range 400 { // 40 s; the row expires in the meantime
			before := lost.db.gets.Load()
			getImage(t, lost.cache)
			getImage(t, lost.cache)
			if lost.db.gets.Load()-before < 2 {
				cached++
			} else {
				uncached++
			}
			if _, err := w.writes.Update(t.Context(), id, rename(fmt.Sprint(i))); err != nil {
				t.Fatal(err)
			}
			if m := getImage(t, lost.cache); nameOf(m) != fmt.Sprint(i) {
				t.Fatalf("stale at %d: %s", i, nameOf(m))
			}
			time.Sleep(100 * time.Millisecond)
		}
		if live, err := c.store.LiveNodes(t.Context()); err != nil || len(live) != 1 {
			t.Errorf("%d rows are live: %v", len(live), err)
		}
		if cached == 0 || uncached == 0 || lost.heartbeat.IsLive() {
			t.Errorf("cached %d times, not cached %d times", cached, uncached)
		}
		lost.db.failHeartbeats.Store(false)
		time.Sleep(5 * time.Second)
		if !lost.heartbeat.IsLive() {
			t.Error("the node does not return to the node table")
		}
	})
}

// Before the first heartbeat of a node, no writer knows the node.
func TestReadBeforeFirstHeartbeatIsNotCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.create(t, image.Active)
		beat := make(chan struct{})
		fresh := c.join(t, func(k *faultyDB) { k.holdHeartbeat = beat })
		synctest.Wait()
		held := make(chan struct{})
		fresh.db.setBehaviour(nil, held)
		early := make(chan struct{})
		go func() { defer close(early); getImage(t, fresh.cache) }()
		synctest.Wait()
		if _, err := c.nodes[0].writes.Update(t.Context(), id, rename("b")); err != nil {
			t.Fatal(err)
		}
		close(beat)
		synctest.Wait()
		if !fresh.heartbeat.IsLive() {
			t.Fatal("the node is not live")
		}
		late := make(chan image.Image, 1)
		go func() { late <- getImage(t, fresh.cache) }()
		synctest.Wait()
		close(held)
		<-early
		if m := <-late; nameOf(m) != "b" {
			t.Error("a read from before the row was joined")
		}
		if m := getImage(t, fresh.cache); nameOf(m) != "b" {
			t.Error("a read from before the row was cached")
		}
	})
}

func TestLeavingNodeStopsCaching(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 2)
		c.create(t, image.Active)
		getImage(t, c.nodes[1].cache)
		time.Sleep(staleness / 2)
		c.nodes[1].leave()
		if live, err := c.store.LiveNodes(t.Context()); err != nil || len(live) != 1 {
			t.Errorf("%d rows are live: %v", len(live), err)
		}
		if _, err := c.nodes[0].writes.Update(t.Context(), id, rename("b")); err != nil {
			t.Fatal(err)
		}
		if m := getImage(t, c.nodes[1].cache); nameOf(m) != "b" {
			t.Error("stale")
		}
		if n := c.nodes[1].invalidations.Load(); n != 0 {
			t.Errorf("the node received %d invalidations", n)
		}
	})
}

// The earlier read began while the node was in the table. The later one must not use its
// result.
func TestLeavingNodeDoesNotJoinEarlierRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 2)
		c.create(t, image.Active)
		leaver := c.nodes[1]
		held := make(chan struct{})
		leaver.db.setBehaviour(nil, held)
		var wg sync.WaitGroup
		wg.Go(func() { getImage(t, leaver.cache) })
		synctest.Wait()
		leaver.leave()
		if _, err := c.nodes[0].writes.Update(t.Context(), id, rename("b")); err != nil {
			t.Fatal(err)
		}
		wg.Go(func() {
			if m := getImage(t, leaver.cache); nameOf(m) != "b" {
				t.Error("stale")
			}
		})
		synctest.Wait()
		close(held)
		wg.Wait()
	})
}

func TestHeartbeatIsValidFromItsStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{store: sqltest.New(t, 0)}
		beat := make(chan struct{})
		p := c.join(t, func(k *faultyDB) { k.holdHeartbeat = beat })
		begun := time.Now()
		time.Sleep(4 * time.Second)
		close(beat)
		synctest.Wait()
		p.db.failHeartbeats.Store(true)
		time.Sleep(15*time.Second - time.Since(begun) - 1)
		if !p.heartbeat.IsLive() {
			t.Error("the node is not live")
		}
		time.Sleep(time.Nanosecond)
		if p.heartbeat.IsLive() {
			t.Error("the node is still live")
		}
	})
}

func TestDuplicateNodeIDIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		a := c.nodes[0]
		twin := a.row
		twin.Epoch, twin.Peer, twin.TTL = 2, "elsewhere:9293", time.Hour
		testkit.Must(t, c.store.SaveHeartbeat(t.Context(), twin))
		time.Sleep(5 * time.Second) // time for another heartbeat, while the last one is still valid
		if a.heartbeat.IsLive() {
			t.Error("the node caches records although the row belongs to another node")
		}
		time.Sleep(20 * time.Second)
		a.leave()
		if n := strings.Count(a.log.String(), "Two nodes have the id"); n != 1 {
			t.Errorf("the log has %d lines about it: %s", n, a.log.String())
		}
		if live, err := c.store.LiveNodes(t.Context()); err != nil || len(live) != 1 {
			t.Errorf("the node removed the row of the other node: %v %v", live, err)
		}
	})
}

func TestTriggerSendsHeartbeatImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		before := c.nodes[0].db.heartbeats.Load()
		c.nodes[0].heartbeat.Trigger()
		synctest.Wait()
		if n := c.nodes[0].db.heartbeats.Load() - before; n != 1 {
			t.Errorf("%d beats", n)
		}
	})
}

// The database and the network are slow, and nodes temporarily receive no invalidations or
// can't send heartbeats. A read that begins after an acknowledged write must still return
// that write or a later one.
func TestRandomFaultsNeverCauseStaleReads(t *testing.T) {
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runRandomCluster(t, seed) })
		})
	}
}

func runRandomCluster(t *testing.T, seed uint64) {
	var mu sync.Mutex
	r := rand.New(rand.NewPCG(seed, 0))
	roll := func(n int) int { mu.Lock(); defer mu.Unlock(); return r.IntN(n) }
	c := &testCluster{store: sqltest.New(t, 0)}
	c.create(t, image.Active)
	c.lag = func() {
		if roll(3) == 0 {
			time.Sleep(time.Duration(roll(400)) * time.Millisecond)
		}
	}
	for range 3 {
		c.join(t, nil)
	}
	var acked atomic.Int64
	var reads, cached atomic.Int64
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	defer stop()
	var wg sync.WaitGroup
	loop := func(fn func()) {
		wg.Go(func() {
			for ctx.Err() == nil {
				fn()
				time.Sleep(time.Duration(1+roll(500)) * time.Millisecond)
			}
		})
	}
	for _, p := range c.nodes {
		loop(func() {
			m, err := p.writes.Update(ctx, id, func(m *image.Image) error {
				next := image.Active
				if m.Status == image.Active {
					next = image.Deactivated
				}
				return m.SetStatus(next)
			})
			for err == nil {
				if old := acked.Load(); old >= m.Version || acked.CompareAndSwap(old, m.Version) {
					break
				}
			}
		})
		for range 3 {
			loop(func() {
				floor, before := acked.Load(), p.db.gets.Load()
				m, err := p.cache.Get(ctx, id)
				if err != nil {
					return
				}
				reads.Add(1)
				if p.db.gets.Load() == before {
					cached.Add(1)
				}
				if m.Version < floor {
					t.Errorf("node %s read version %d when %d was acknowledged", p.row.ID, m.Version, floor)
				}
			})
		}
		loop(func() { // faults start and end at random
			p.hangs.Store(roll(4) == 0)
			p.refuses.Store(roll(4) == 0)
			p.db.failHeartbeats.Store(roll(3) == 0)
			time.Sleep(time.Duration(roll(15)) * time.Second)
		})
	}
	wg.Wait()
	if reads.Load() < 100 || cached.Load() == 0 {
		t.Errorf("%d reads, %d of them without the database", reads.Load(), cached.Load())
	}
}

// A node of 0.6.0 announces its max_staleness as the lease, and keeps records for an outage with any lease.
func TestOutageUndoesNoWriteWithAnyLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 2)
		c.create(t, image.Active)
		site := c.nodes[1]
		site.leave()
		c.lag = func() { time.Sleep(100 * time.Millisecond) }
		for _, row := range []registry.NodeRow{{}, {Lease: time.Millisecond}, {Role: "client"}} {
			row.ID, row.TTL = site.row.ID, time.Hour
			testkit.Must(t, c.store.SaveHeartbeat(t.Context(), row))
			_, err := c.nodes[0].writes.Update(t.Context(), id, rename("new"))
			testkit.Must(t, err)
			if isInformed := site.invalidations.Swap(0) == 1; isInformed != (row.Role != "client") {
				t.Errorf("lease %s, role %q: informed: %t", row.Lease, row.Role, isInformed)
			}
		}
	})
}
