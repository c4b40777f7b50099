package roster

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cluster"
	"glimpse/cluster/placement"
)

// testCluster has real rosters. The test plays the gossip.
type testCluster struct {
	t           *testing.T
	dir         string
	epoch       uint32
	forgetAfter time.Duration

	mu     sync.Mutex
	nodes  map[string]*testNode // that run, by id
	failed map[string]bool
}

type testNode struct {
	self     placement.Node
	roster   *Roster
	stop     func()
	watchers cluster.Listeners[struct{}]

	mu   sync.Mutex
	view *placement.Map
}

func (n *testNode) Self() placement.Node { return n.self }

func (n *testNode) Placement() *placement.Map {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.view
}

func (n *testNode) see(members ...placement.Node) {
	n.mu.Lock()
	n.view = placement.New(members, nil)
	n.mu.Unlock()
	n.watchers.Notify(struct{}{})
}

func (n *testNode) Watch(fn func(old, now *placement.Map)) func() {
	return n.watchers.Add(func(struct{}) { fn(nil, nil) })
}

func withCluster(t *testing.T, test func(c *testCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{t: t, dir: t.TempDir(), nodes: map[string]*testNode{}, failed: map[string]bool{}}
		defer func() {
			for _, n := range c.nodes {
				n.stop()
			}
		}()
		test(c)
	})
}

func (c *testCluster) ask(_ context.Context, to placement.Node, question []byte) ([]byte, error) {
	c.mu.Lock()
	n := c.nodes[to.ID]
	c.mu.Unlock()
	if n == nil {
		return nil, cluster.ErrUnreachable
	}
	return n.roster.Answer(question)
}

func (c *testCluster) hasFailed(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failed[id]
}

func (c *testCluster) setFailed(id string, failed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failed[id] = failed
}

// launch starts a node that the others don't see yet.
func (c *testCluster) launch(self placement.Node) {
	c.epoch++
	self.Epoch = c.epoch
	n := &testNode{self: self, view: placement.New([]placement.Node{self}, nil)}
	n.roster = Open(Config{
		File: filepath.Join(c.dir, self.ID), Label: "test", Members: n, Ask: c.ask, ForgetAfter: c.forgetAfter,
		HasFailed: func(n placement.Node) bool { return c.hasFailed(n.ID) }, Log: slog.New(slog.DiscardHandler),
	})
	ctx, cancel := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	running.Go(func() { n.roster.Run(ctx) })
	n.stop = func() { cancel(); running.Wait(); n.roster.Close() }
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes[self.ID] = n
}

func member(id string) placement.Node { return placement.Node{ID: id, Name: id, Peer: id + ":1"} }

// connect makes these nodes see each other, and the nodes in stale. Without ids, it connects all running nodes.
func (c *testCluster) connect(ids []string, stale ...placement.Node) {
	var group []*testNode
	for id, n := range c.nodes {
		if ids == nil || slices.Contains(ids, id) {
			group, stale = append(group, n), append(stale, n.self)
		}
	}
	for _, n := range group {
		n.see(stale...)
	}
	time.Sleep(time.Second)
}

func (c *testCluster) start(ids ...string) {
	for _, id := range ids {
		c.launch(member(id))
	}
	c.connect(nil)
}

// halt ends a node that the others still see.
func (c *testCluster) halt(id string, fails bool) placement.Node {
	n := c.nodes[id]
	n.stop()
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.nodes, id)
	c.failed[id] = fails
	return n.self
}

func (c *testCluster) stop(id string) { c.halt(id, false); c.connect(nil) }
func (c *testCluster) kill(id string) { c.halt(id, true); c.connect(nil) }

// expect compares the missed nodes of all rosters, now and after many exchanges.
func (c *testCluster) expect(want string) {
	c.t.Helper()
	for range 2 {
		for id, n := range c.nodes {
			var got []string
			for _, e := range n.roster.Missed() {
				got = append(got, e.ID+" "+[]string{Missing: "missing", Failed: "failed", Stopped: "stopped"}[e.Fate])
			}
			if text := strings.Join(got, ", "); text != want {
				c.t.Errorf("%s misses %q, want %q", id, text, want)
			}
		}
		time.Sleep(5 * time.Minute)
	}
}

func TestNodeIsMissedUntilItRunsAgain(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		c.start("a", "b", "c")
		c.expect("")
		c.stop("b")
		c.kill("c")
		c.start("d") // it has never seen them
		c.expect("b stopped, c failed")
		c.start("b", "c")
		c.expect("")
	})
}

func TestNodeIsMissedAfterRestartOfAllNodes(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		c.start("a", "b", "c")
		for _, id := range []string{"a", "b", "c"} {
			c.halt(id, true)
		}
		c.start("a", "b")
		c.expect("c missing")
	})
}

func TestNodeThatWasDownBringsNoAlarmBack(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		c.start("a", "b", "c", "drained", "forgotten")
		c.kill("forgotten")
		c.stop("c")
		c.nodes["drained"].roster.Dismiss(c.t.Context(), "drained")
		c.stop("drained")
		c.nodes["a"].roster.Dismiss(c.t.Context(), "forgotten")
		c.expect("c stopped")
		c.start("c")
		c.expect("")
		c.start("forgotten")
		c.stop("forgotten")
		c.expect("forgotten stopped")
	})
}

func TestClientIsMissedOnlyAfterFailure(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		client := member("h")
		client.Role = placement.Client
		c.launch(client)
		c.start("a", "b")
		c.kill("h")
		c.expect("h failed")
		c.stop("b")
		c.launch(client)
		c.connect(nil)
		c.stop("h")
		c.start("b") // its file still has the failure
		c.expect("")
	})
}

func TestReplacedNodeIsNotMissed(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		c.start("a", "b", "c", "d")
		killed := c.halt("b", true)
		c.launch(placement.Node{ID: "b2", Name: "b", Peer: "other:1"})
		c.connect(nil, killed) // the successor is faster than the gossip
		c.stop("c")
		c.launch(placement.Node{ID: "c2", Name: "random", Peer: "c:1"})
		c.connect(nil)
		c.expect("")

		c.kill("d")
		c.kill("b2")
		c.launch(placement.Node{ID: "b3", Name: "b", Peer: "d:1"}) // it only has the address of d
		c.start("e")
		c.expect("d failed")
	})
}

func TestNodesWithOneNameAreMissed(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		for _, id := range []string{"a", "b", "c"} {
			c.launch(placement.Node{ID: id, Name: "host", Peer: id + ":1"})
		}
		c.connect(nil)
		c.kill("a")
		c.expect("a failed")
	})
}

func TestNodeOnOtherSideOfPartitionRaisesNoAlarm(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		c.start("a", "b", "c")
		c.setFailed("c", true)
		c.nodes["a"].see(c.nodes["a"].self, c.nodes["b"].self)
		time.Sleep(5 * time.Minute)
		if got := c.nodes["b"].roster.Missed(); len(got) > 0 {
			t.Errorf("b reaches all nodes, and misses %v", got)
		}
		// If b believed the report of a, it would take the running c for the successor of the failed one, and tell a.
		if got := c.nodes["a"].roster.Missed(); len(got) != 1 || got[0].ID != "c" {
			t.Errorf("a does not reach c, and misses %v", got)
		}
		c.nodes["a"].roster.Dismiss(c.t.Context(), "c")
		c.connect(nil) // c is back without a restart, so it counts again
		c.expect("")
		c.kill("c")
		c.expect("c failed")
	})
}

func TestNodeIsForgottenAfterConfiguredTime(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		c.forgetAfter = time.Hour
		c.start("a", "b")
		c.kill("b")
		c.expect("b failed")
		time.Sleep(time.Hour)
		c.expect("")
	})
}

func TestUnusableFileIsIgnored(t *testing.T) {
	for _, text := range []string{`{"cluster": "test", "nodes": [{"id": "x"`, `{"cluster": "other", "nodes": [{"id": "x"}]}`} {
		withCluster(t, func(c *testCluster) {
			testkit.Must(t, os.WriteFile(filepath.Join(c.dir, "a"), []byte(text), 0o600))
			c.start("a")
			c.expect("")
		})
	}
}

func TestListAndMessagesAreLimited(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		c.start("a")
		r, many := c.nodes["a"].roster, []Entry{{ID: "long", Name: strings.Repeat("x", maxText+1), Fate: Failed}}
		for i := range maxSettled + 50 {
			many = append(many, Entry{ID: fmt.Sprintf("%036d", i), Fate: Dismissed, Since: int64(i)})
		}
		r.merge(many)
		answer, err := r.Answer([]byte(`{"later": 1}`))
		if kept := r.news(); len(kept) != maxSettled || kept[0].Since != 50 || err != nil || len(answer) > maxMessage {
			t.Errorf("%d entries from %d, an answer of %d bytes, %v", len(kept), kept[0].Since, len(answer), err)
		}
	})
}
