package membership

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cluster/placement"
)

const (
	// healTimeout is the time within which nodes that reach each other must have one
	// placement.
	healTimeout = 30 * time.Second
	// failureTimeout is the time within which all nodes must detect a failure. It is several
	// times that of the profile, because a node that gets no answers probes less often.
	failureTimeout = 3 * time.Minute
)

// virtualCluster runs real members on a lossy network in virtual time.
type virtualCluster struct {
	t       *testing.T
	net     *lossyNetwork
	key     string
	profile string
	nodes   []*testNode
}

func nodeAddress(i int) string { return fmt.Sprintf("10.0.%d.%d:7946", i/250, 1+i%250) }

// newVirtualCluster seeds only the network. memberlist draws its own numbers, so no two runs are the same, and each
// limit must hold for all draws.
func newVirtualCluster(t *testing.T, profile string, stream uint64) *virtualCluster {
	c := &virtualCluster{t: t, net: newLossyNetwork(testkit.Seed(t), stream), key: NewKey(), profile: profile}
	t.Cleanup(c.finish)
	return c
}

// config returns the configuration of node i. All nodes join the first three.
func (c *virtualCluster) config(i int) Config {
	conf := testConfig()
	conf.adjust = nil
	conf.Self.ID, conf.Self.Name = fmt.Sprintf("00000000-0000-4000-8000-%012d", i), fmt.Sprint("n", i)
	conf.Self.Zone = string(rune('a' + i%3))
	conf.Bind, conf.Profile, conf.Keyring = nodeAddress(i), c.profile, writeKeyFile(c.t, c.key)
	conf.Join = []string{nodeAddress(0), nodeAddress(1), nodeAddress(2)}
	return conf
}

func (c *virtualCluster) startNode(conf Config) *testNode {
	c.t.Helper()
	n := &testNode{config: conf, logs: &testkit.Log{}}
	conf.Transport = c.net.attach(conf.Bind)
	conf.Log = slog.New(slog.NewTextHandler(n.logs, nil))
	m, err := New(conf)
	testkit.Must(c.t, err)
	n.Members = m
	c.t.Cleanup(m.Close)
	return n
}

// crash stops a node without telling the others.
func (c *virtualCluster) crash(n *testNode) {
	n.Close() // this also detaches its transport
	c.nodes = slices.DeleteFunc(c.nodes, func(o *testNode) bool { return o == n })
}

// waitUntil waits until ok returns true, and logs the time that it took.
func (c *virtualCluster) waitUntil(most time.Duration, what string, ok func() bool) {
	c.t.Helper()
	began := time.Now()
	for !ok() {
		if time.Since(began) > most {
			for _, n := range c.nodes {
				c.t.Logf("%s has %d nodes:%s", n.config.Self.Name, n.NodeCount(), describeNodes(n.Placement()))
			}
			c.t.Fatalf("not within %v: %s", most, what)
		}
		time.Sleep(100 * time.Millisecond)
	}
	c.t.Logf("%s: took %v", what, time.Since(began).Round(100*time.Millisecond))
}

func describeNodes(r *placement.Map) (all string) {
	for _, n := range r.Nodes() {
		all += fmt.Sprintf(" %s/%d/%s", n.Name, n.Epoch, n.State)
	}
	return all
}

// havePlacementOf reports whether all the nodes have the placement of exactly these nodes.
func havePlacementOf(nodes []*testNode) bool {
	want := make([]placement.Node, 0, len(nodes))
	for _, n := range nodes {
		want = append(want, n.Self())
	}
	r := placement.New(want, nil)
	return !slices.ContainsFunc(nodes, func(n *testNode) bool { return !slices.Equal(n.Placement().Nodes(), r.Nodes()) })
}

// checkOwners checks that all nodes find the same owners for many extents.
func (c *virtualCluster) checkOwners() {
	c.t.Helper()
	first := c.nodes[0].Placement()
	for i := range 1000 {
		k := chunk.Key(fmt.Sprint("p:", i))
		home := first.HomeCandidates(k, i%7, 3, "")
		for _, n := range c.nodes {
			r := n.Placement()
			if got := r.HomeCandidates(k, i%7, 3, ""); !slices.Equal(got, home) {
				c.t.Fatalf("%s: home owners %v of %s, want %v", n.config.Self.Name, got, k, home)
			}
			for _, zone := range first.Zones() {
				a, _ := first.Owner(zone, k, i%7)
				if b, _ := r.Owner(zone, k, i%7); a != b {
					c.t.Fatalf("%s: %v owns %s in zone %s, want %v", n.config.Self.Name, b, k, zone, a)
				}
			}
		}
	}
}

// finish waits for the probes that memberlist leaves running. A probe lasts at most eight
// probe intervals. All nodes are closed by then.
func (c *virtualCluster) finish() {
	time.Sleep(2 * time.Minute)
	c.net.mu.Lock()
	count := c.net.count
	c.net.mu.Unlock()
	c.t.Logf("%d packets, %d dropped, %d duplicated, %d lost by partitions, %d connections", count.packets, count.dropped, count.doubled, count.cut, count.dials)
	if count.dropped == 0 || count.doubled == 0 || count.cut == 0 {
		c.t.Error("the network lost no packets, so the test proves nothing")
	}
}

// Nodes join, crash, restart, lose their connection and get messages from foreign nodes, on
// a network that loses packets. Each time, the live nodes must return to one placement.
func TestClusterRecoversOnLossyNetwork(t *testing.T) {
	for _, size := range []int{3, 8, testkit.ManyNodes} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newVirtualCluster(t, LAN, uint64(size))
				for i := range size {
					c.nodes = append(c.nodes, c.startNode(c.config(i)))
				}
				c.waitForOnePlacement(healTimeout, "all nodes joined")
				c.restartNodes(min(size/3, 2))
				// With 50 nodes, the first probe of a lost node can come after 42 seconds. A suspicion that no other
				// node confirms then lasts 82 seconds.
				c.partitionAndHeal(failureTimeout)
				c.waitForOnePlacement(healTimeout, "a partition")
				if size < testkit.ManyNodes { // these steps would take too long
					c.flap(c.nodes[1])
					c.waitForOnePlacement(healTimeout, "a node was disconnected repeatedly")
					c.startForeignNodes()
					c.waitForOnePlacement(healTimeout, "foreign nodes tried to join")
				}
				c.checkOwners()
			})
		})
	}
}

// waitForOnePlacement waits until all nodes have the same placement.
func (c *virtualCluster) waitForOnePlacement(most time.Duration, after string) {
	c.t.Helper()
	c.waitUntil(most, "one placement after "+after, func() bool { return havePlacementOf(c.nodes) })
}

// restartNodes restarts one node before others detect that it stopped, and again at another
// address. Then it crashes several nodes and restarts them after the others have noticed.
func (c *virtualCluster) restartNodes(crashed int) {
	n := c.restart(c.nodes[1], c.nodes[1].config.Bind)
	c.waitForMajority(n)
	c.waitForOnePlacement(healTimeout, "a quick restart")
	n = c.restart(n, nodeAddress(300))
	c.waitForMajority(n)
	c.waitForOnePlacement(healTimeout, "a restart at another address")
	gone := slices.Clone(c.nodes[len(c.nodes)-1-crashed : len(c.nodes)-1])
	for _, n := range gone {
		c.crash(n)
	}
	c.waitForOnePlacement(failureTimeout, fmt.Sprint(crashed, " nodes crashed"))
	for _, n := range gone {
		c.restart(n, n.config.Bind)
	}
	c.waitForOnePlacement(healTimeout, "they restarted")
}

// waitForMajority waits until most nodes know the latest start of a node. The limit is
// shorter than the detection of a failure. The remaining nodes learn of it from the exchange
// of full states.
func (c *virtualCluster) waitForMajority(n *testNode) {
	c.t.Helper()
	c.waitUntil(5*time.Second, "most nodes know the latest start", func() bool {
		see := 0
		for _, o := range c.nodes {
			if s, _ := o.Placement().Node(n.config.Self.ID); s.Epoch == n.config.Self.Epoch {
				see++
			}
		}
		return see > len(c.nodes)/2
	})
}

// restart crashes a node unless it has crashed, and starts it at an address.
func (c *virtualCluster) restart(n *testNode, at string) *testNode {
	c.crash(n)
	conf := n.config
	conf.Self.Epoch++
	conf.Bind = at
	n = c.startNode(conf)
	c.nodes = append(c.nodes, n)
	return n
}

// flap disconnects and connects a node repeatedly.
func (c *virtualCluster) flap(n *testNode) {
	for i, away := range []time.Duration{1, 5, 20, 3, 40, 2} {
		c.net.setPartition(map[string]int{n.config.Bind: 1})
		time.Sleep(away * time.Second)
		c.net.setPartition(nil)
		time.Sleep(time.Duration(1+i) * time.Second)
	}
}

// partitionAndHeal splits the cluster into two sides for a time. Both sides must continue
// without the other.
func (c *virtualCluster) partitionAndHeal(d time.Duration) {
	c.t.Helper()
	side := map[string]int{}
	var sides [2][]*testNode
	for i, n := range c.nodes {
		side[n.config.Bind] = i % 2
		sides[i%2] = append(sides[i%2], n)
	}
	c.net.setPartition(side)
	time.Sleep(d / 2)
	for i, s := range sides { // the states change on both sides
		if err := s[0].SetState(c.t.Context(), []placement.State{placement.Warming, placement.Draining}[i]); err != nil {
			c.t.Logf("side %d learns the state later: %v", i, err)
		}
	}
	time.Sleep(d / 2)
	for i, s := range sides {
		if !havePlacementOf(s) {
			for _, n := range s {
				c.t.Logf("%s has%s", n.config.Self.Name, describeNodes(n.Placement()))
			}
			c.t.Fatalf("after %v, side %d still has other nodes, so the test proves nothing", d, i)
		}
	}
	c.net.setPartition(nil)
}

// startForeignNodes starts nodes with another label, another key and no key. They must not
// become members.
func (c *virtualCluster) startForeignNodes() {
	before := c.countRejected()
	var all []*testNode
	for i, change := range []func(*Config){
		func(conf *Config) { conf.Label = "another" },
		func(conf *Config) { conf.Keyring = writeKeyFile(c.t, NewKey()) },
		func(conf *Config) { conf.Keyring = "" },
	} {
		conf := c.config(200 + i)
		change(&conf)
		all = append(all, c.startNode(conf))
	}
	time.Sleep(20 * time.Second)
	for _, n := range all {
		if n.NodeCount() != 1 {
			c.t.Errorf("a foreign node has %d members", n.NodeCount())
		}
		n.Close()
	}
	now := c.countRejected()
	if now[0] <= before[0] || now[1] <= before[1] {
		c.t.Errorf("wrong labels: %d, then %d; wrong keys: %d, then %d", before[0], now[0], before[1], now[1])
	}
}

// countRejected returns the number of messages with a wrong label and with a wrong key.
func (c *virtualCluster) countRejected() (n [2]uint64) {
	for _, m := range c.nodes {
		s := m.Stats()
		n[0], n[1] = n[0]+s.WrongLabel, n[1]+s.WrongKey
	}
	return n
}

// A WAN detects failures later, but a partition heals as fast, however long it lasted.
func TestLongWANPartitionHeals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVirtualCluster(t, WAN, 1)
		c.net.maxDelay = 150 * time.Millisecond
		for i := range 4 {
			c.nodes = append(c.nodes, c.startNode(c.config(i)))
		}
		c.waitForOnePlacement(healTimeout, "all nodes joined")
		c.restartNodes(1)
		c.partitionAndHeal(time.Hour)
		c.waitForOnePlacement(healTimeout, "a partition")
		c.checkOwners()
	})
}

// After the first join, only the addresses of failed members lead back to them.
func TestPartitionHealsWithoutConfiguredAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVirtualCluster(t, LAN, 2)
		for i := range 4 {
			conf := c.config(i)
			addresses := conf.Join[:1]
			conf.Join, conf.ListAddresses = nil, func(context.Context) ([]string, error) {
				defer func() { addresses = nil }()
				return addresses, nil
			}
			c.nodes = append(c.nodes, c.startNode(conf))
		}
		c.waitForOnePlacement(healTimeout, "all nodes joined")
		c.partitionAndHeal(5 * time.Minute)
		c.waitForOnePlacement(healTimeout, "a partition")
	})
}
