package membership

import (
	"errors"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/cluster/placement"
)

func TestNodesJoinChangeStateFailAndRestart(t *testing.T) {
	nodes := startCluster(t, 3, func(i int, c *Config) {
		if i == 1 {
			c.Join[0] = "dns:" + strings.Replace(c.Join[0], "127.0.0.1", "localhost", 1)
		}
	})
	a, b, c := nodes[0], nodes[1], nodes[2]
	if self, _ := a.Placement().Node(b.config.Self.ID); self != b.Self() || self.Peer != "127.0.0.1:9293" {
		t.Errorf("%+v is known as %+v", b.Self(), self)
	}

	// Every node learns a new state, and watchers get one call at a time.
	var mu sync.Mutex
	var seen []placement.State
	stop := a.Watch(func(old, now *placement.Map) {
		if !mu.TryLock() {
			t.Error("two calls overlap")
			return
		}
		defer mu.Unlock()
		if n, ok := now.Node(b.config.Self.ID); ok && old != now {
			seen = append(seen, n.State)
		}
	})
	testkit.Must(t, b.SetState(t.Context(), placement.Draining))
	testkit.WaitUntil(t, "all nodes know the state", func() bool { return stateSeenBy(a, b) == placement.Draining && stateSeenBy(c, b) == placement.Draining })
	stop()
	mu.Lock()
	if len(seen) != 1 || seen[0] != placement.Draining {
		t.Errorf("the watcher saw %v", seen)
	}
	mu.Unlock()
	if n := a.Stats().States; n["ready"] != 2 || n["draining"] != 1 || n["warming"] != 0 {
		t.Errorf("members by state: %v", n)
	}
	if a.Placement().Share(b.config.Self.ID) != 0 || a.Placement().Previous() == nil {
		t.Error("a draining node owns extents, or the previous placement is missing")
	}
	testkit.Must(t, b.SetState(t.Context(), placement.Ready))

	// A node that failed returns at once when it restarts at another address.
	c.Close()
	waitForMembers(t, a, b)
	if f := a.FailedNodes(); len(f) != 1 || f[0].ID != c.config.Self.ID {
		t.Errorf("failed nodes: %+v", f)
	}
	again := c.config
	again.Self.Epoch, again.Join = 2, []string{a.Address()}
	back := startNode(t, again)
	waitForMembers(t, a, b, back)
	if f := a.FailedNodes(); len(f) > 0 {
		t.Errorf("a node that has returned is reported: %+v", f)
	}

	// It also returns if it restarts before the others have detected the failure,
	back.Close()
	again.Self.Epoch, again.Self.Weight = 3, 7
	third := startNode(t, again)
	testkit.WaitUntil(t, "the later start is used", func() bool {
		n, _ := a.Placement().Node(c.config.Self.ID)
		return n.Epoch == 3 && n.Weight == 7
	})
	if n := a.Placement().Nodes(); len(n) != 3 {
		t.Errorf("%d nodes", len(n))
	}
	// and if it restarts at its old address.
	third.Close()
	again.Self.Epoch, again.Bind = 4, third.Address()
	fourth := startNode(t, again)
	waitForMembers(t, a, b, fourth)
	for _, n := range []*testNode{a, b, fourth} { // a node that still knows an earlier start can pass it on
		testkit.WaitUntil(t, "the earlier starts are removed", func() bool {
			members := n.GossipMembers()
			return len(members) == 3 && slices.Contains(members, fourth.Self())
		})
	}
	waitForMembers(t, a, b, fourth)

	// A node that leaves does not count as failed, and the others don't try to reach it.
	if err := fourth.Leave(t.Context()); err != nil {
		t.Error(err)
	}
	waitForMembers(t, a, b)
	fourth.Close()
	a.mu.Lock()
	if _, ok := a.lostAddresses[fourth.Address()]; ok {
		t.Error("the node that left counts as failed")
	}
	a.mu.Unlock()
	if f := a.FailedNodes(); len(f) > 0 {
		t.Errorf("the node that left, or its earlier starts, are reported: %+v", f)
	}
}

func stateSeenBy(at, of *testNode) placement.State {
	n, _ := at.Placement().Node(of.config.Self.ID)
	return n.State
}

func TestLaterStartWinsWhenTwoNodesShareAnID(t *testing.T) {
	nodes := startCluster(t, 2, nil)
	a, b := nodes[0], nodes[1]
	c := testConfig()
	c.Self.ID, c.Self.Epoch, c.Self.Weight, c.Join = b.config.Self.ID, 5, 77, []string{a.Address()}
	late := startNode(t, c)
	testkit.WaitUntil(t, "all nodes use the later start", func() bool {
		for _, n := range []*testNode{a, b, late} {
			if s, _ := n.Placement().Node(c.Self.ID); s.Weight != 77 {
				return false
			}
		}
		return true
	})
	testkit.WaitUntil(t, "the earlier node logs an error", func() bool { return b.logs.Count("level=ERROR", "two nodes run with one id") == 1 })
	if b.Stats().DuplicateIDs == 0 || late.logs.Count("level=ERROR") > 0 {
		t.Error("not counted, or the later node logged an error")
	}
	// With the same epoch, the first node stays.
	c.Self.Weight = 78
	same := startNode(t, c)
	same.logs.WaitFor(t, "level=ERROR", "two nodes run with one id")
	if n, _ := a.Placement().Node(c.Self.ID); n.Weight != 77 {
		t.Errorf("weight %d", n.Weight)
	}
}

func TestForeignNodesAreRejectedAndLoggedOnce(t *testing.T) {
	key, other := NewKey(), NewKey()
	nodes := startCluster(t, 2, func(_ int, c *Config) { c.Keyring = writeKeyFile(t, key) })
	a := nodes[0]
	for what, change := range map[string]func(*Config){
		"label":    func(c *Config) { c.Label, c.Keyring = "another", writeKeyFile(t, key) },
		"trial":    func(c *Config) { c.Trial, c.Keyring = true, writeKeyFile(t, key) },
		"key":      func(c *Config) { c.Keyring = writeKeyFile(t, other) },
		"no key":   func(*Config) {},
		"no label": func(c *Config) { c.Label, c.Keyring = "", writeKeyFile(t, key) },
	} {
		t.Run(strings.ReplaceAll(what, " ", "_"), func(t *testing.T) {
			before := a.Stats()
			c := testConfig()
			c.Join = []string{a.Address(), nodes[1].Address()}
			change(&c)
			x := startNode(t, c)
			// Every attempt is counted.
			testkit.WaitUntil(t, "two rejected messages", func() bool {
				s := a.Stats()
				switch what {
				case "label", "trial":
					return s.WrongLabel >= before.WrongLabel+2 || x.NodeCount() > 1
				case "no label":
					return s.NoLabel >= before.NoLabel+2
				}
				return s.WrongKey >= before.WrongKey+2
			})
			testkit.WaitUntil(t, "the foreign node logs that it is alone", func() bool {
				return x.logs.Count("this node is alone") == 1 || x.NodeCount() > 1
			})
			if a.NodeCount() != 2 || x.NodeCount() != 1 {
				t.Errorf("%d members, and %d", a.NodeCount(), x.NodeCount())
			}
		})
	}
	for _, why := range []rejectReason{reasonWrongLabel, reasonNoLabel, reasonWrongKey} {
		a.logs.WaitFor(t, "rejected gossip message", why.String())
		if n := a.logs.Count("rejected gossip message", why.String()); n != 1 {
			t.Errorf("%d lines with %q", n, why)
		}
	}
	if strings.Contains(a.logs.String(), key) || strings.Contains(a.logs.String(), other) {
		t.Error("a key is in the log")
	}
	// Send invalid data by UDP and TCP.
	for _, network := range []string{"udp", "tcp"} {
		conn, err := net.Dial(network, a.Address())
		testkit.Must(t, err)
		for range 50 {
			_, _ = conn.Write([]byte(strings.Repeat("GET / HTTP/1.1\r\n", 4)))
		}
		conn.Close()
	}
	testkit.WaitUntil(t, "invalid data is counted", func() bool { s := a.Stats(); return s.WrongLabel+s.Malformed+s.WrongKey > 10 })
	waitForMembers(t, nodes...)
}

func TestKeyRotationLosesNoMembers(t *testing.T) {
	old, new := NewKey(), NewKey()
	nodes := startCluster(t, 3, func(_ int, c *Config) { c.Keyring, c.keyPollInterval = writeKeyFile(t, old), 20*time.Millisecond })
	ctx := t.Context()
	if nodes[0].UseKey(ctx, new) == nil || nodes[0].RemoveKey(ctx, old) == nil || nodes[0].AddKey(ctx, "short") == nil {
		t.Fatal("a step in the wrong order is accepted")
	}
	lost := 0
	for _, n := range nodes {
		defer n.Watch(func(_, now *placement.Map) {
			if len(now.Nodes()) != 3 {
				lost++
			}
		})()
	}
	told := 0
	tell := func() { // changes the states of all nodes and waits until every node knows them
		told++
		for _, n := range nodes {
			testkit.Must(t, n.SetState(ctx, placement.State(told%2)))
		}
		testkit.WaitUntil(t, "every node knows all states", func() bool {
			for _, n := range nodes {
				for _, m := range nodes {
					if stateSeenBy(n, m) != placement.State(told%2) {
						return false
					}
				}
			}
			return true
		})
	}
	for _, step := range []func(*testNode) error{
		func(n *testNode) error { return n.AddKey(ctx, new) },
		func(n *testNode) error { return n.UseKey(ctx, new) },
		func(n *testNode) error { return n.RemoveKey(ctx, old) },
	} {
		for _, n := range nodes {
			testkit.Must(t, step(n))
			tell()
		}
	}
	for _, n := range nodes {
		if s := n.Stats(); s.WrongKey > 0 {
			t.Errorf("%d messages could not be decrypted", s.WrongKey)
		}
		if b, err := os.ReadFile(n.config.Keyring); err != nil || string(b) != new+"\n" {
			t.Errorf("the file has other keys: %v", err)
		}
		if len(n.Keys()) != 1 {
			t.Error(n.Keys())
		}
	}
	// A changed file is loaded; an invalid file changes nothing.
	third := NewKey()
	testkit.Must(t, os.WriteFile(nodes[0].config.Keyring, []byte(new+"\n"+third+"\n"), 0o600))
	testkit.WaitUntil(t, "the file is loaded", func() bool { return len(nodes[0].Keys()) == 2 })
	testkit.Must(t, os.WriteFile(nodes[0].config.Keyring, []byte(third+"\nsecret-garbage\n"), 0o600))
	testkit.WaitUntil(t, "an invalid file is logged", func() bool { return nodes[0].logs.Count("gossip keys not changed", "line 2") == 1 })
	if len(nodes[0].Keys()) != 2 || strings.Contains(nodes[0].logs.String(), "secret-garbage") {
		t.Error("an invalid file is used, or its text is logged")
	}
	tell()
	if lost > 0 {
		t.Errorf("a node was missing %d times", lost)
	}
}

func TestNodeWithInvalidMetaIsExcluded(t *testing.T) {
	nodes := startCluster(t, 2, nil)
	liar := testConfig()
	liar.Join = []string{nodes[0].Address()}
	x := startNode(t, liar)
	waitForMembers(t, append(nodes, x)...)
	x.mu.Lock()
	x.self.ID = uuid.New().String() // now the description and the name in memberlist differ
	x.mu.Unlock()
	testkit.Must(t, x.SetState(t.Context(), placement.Ready))
	waitForMembers(t, nodes...)
	for _, n := range nodes {
		n.logs.WaitFor(t, "ignored a node")
		if n.Stats().InvalidMeta != 1 || n.logs.Count("ignored a node") != 1 {
			t.Errorf("%d counted, %d lines logged", n.Stats().InvalidMeta, n.logs.Count("ignored a node"))
		}
	}
	// A repeated message is counted, but not logged again.
	testkit.Must(t, x.SetState(t.Context(), placement.Draining))
	for _, n := range nodes {
		testkit.WaitUntil(t, "the repeated message is counted", func() bool { return n.Stats().InvalidMeta > 1 })
		if got := n.logs.Count("ignored a node"); got != 1 {
			t.Errorf("%d lines logged", got)
		}
	}
}

func TestInvalidConfigIsRejected(t *testing.T) {
	for what, change := range map[string]func(*Config){
		"profile":   func(c *Config) { c.Profile = "moon" },
		"join":      func(c *Config) { c.Join = []string{"10.0.0.1"} },
		"dns":       func(c *Config) { c.Join = []string{"dns::7946"} },
		"bind":      func(c *Config) { c.Bind = "n1.example:7946" },
		"advertise": func(c *Config) { c.Advertise = "10.0.0.1" },
		"label":     func(c *Config) { c.Label = strings.Repeat("x", 65) },
		"no keys":   func(c *Config) { c.Keyring = writeKeyFile(t) },
		"bad key":   func(c *Config) { c.Keyring = writeKeyFile(t, NewKey(), "c2VjcmV0") },
		"no file":   func(c *Config) { c.Keyring = "/nowhere/keys" },
		"id":        func(c *Config) { c.Self.ID = "n1" },
	} {
		c := testConfig()
		change(&c)
		c.Log = nil
		if m, err := New(c); err == nil {
			m.Close()
			t.Errorf("%s: no error", what)
		} else if strings.Contains(err.Error(), "c2VjcmV0") {
			t.Errorf("%s: a key is in %q", what, err)
		}
	}
	m := startNode(t, testConfig())
	if err := m.AddKey(t.Context(), NewKey()); !errors.Is(err, errNoKeyring) {
		t.Error(err)
	}
}
