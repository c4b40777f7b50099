package membership

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/hashicorp/memberlist"
	"go.uber.org/goleak"

	"glimpse/bench/testkit"
	"glimpse/cluster/placement"
)

// TestMain reports goroutine leaks. memberlist does not wait for its last probe, which ends
// within eight times the probe interval.
func TestMain(m *testing.M) {
	code := m.Run()
	if code == 0 {
		err := goleak.Find()
		for end := time.Now().Add(30 * time.Second); err != nil && time.Now().Before(end); {
			err = goleak.Find()
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, "leaked goroutines:", err)
			code = 1
		}
	}
	os.Exit(code)
}

// testNode is a member with its configuration and log.
type testNode struct {
	*Members
	config Config
	logs   *testkit.Log
}

// shortIntervals makes nodes detect a failure in about 2 s. On loopback, messages arrive
// within half a second even on a busy machine.
func shortIntervals(mc *memberlist.Config) {
	mc.ProbeInterval, mc.ProbeTimeout = 500*time.Millisecond, 250*time.Millisecond
	mc.GossipInterval, mc.PushPullInterval = 20*time.Millisecond, time.Second
	mc.GossipToTheDeadTime = 500 * time.Millisecond
	mc.SuspicionMult, mc.TCPTimeout = 3, 2*time.Second
}

func testConfig() Config {
	return Config{
		Self: placement.Node{ID: uuid.New().String(), Name: "n", Zone: "z", Weight: 1 << 30, Peer: ":9293", Epoch: 1, State: placement.Ready},
		Bind: "127.0.0.1:0", Label: "test", adjust: shortIntervals,
	}
}

func startNode(t *testing.T, c Config) *testNode {
	t.Helper()
	n := &testNode{logs: &testkit.Log{}}
	c.Log = slog.New(slog.NewTextHandler(n.logs, nil))
	m, err := New(c)
	testkit.Must(t, err)
	n.Members, n.config = m, c
	t.Cleanup(func() {
		m.Close()
		if t.Failed() {
			t.Logf("node %s at %s:\n%s", c.Self.ID, m.Address(), n.logs.String())
		}
	})
	return n
}

// startCluster starts n nodes that join the first one.
func startCluster(t *testing.T, n int, change func(i int, c *Config)) []*testNode {
	t.Helper()
	var nodes []*testNode
	for i := range n {
		c := testConfig()
		if i > 0 {
			c.Join = []string{nodes[0].Address()}
		}
		if change != nil {
			change(i, &c)
		}
		nodes = append(nodes, startNode(t, c))
	}
	waitForMembers(t, nodes...)
	return nodes
}

// waitForMembers waits until each of the nodes has exactly these nodes in its placement.
func waitForMembers(t *testing.T, nodes ...*testNode) {
	t.Helper()
	testkit.WaitUntil(t, "all nodes are members", func() bool {
		for _, n := range nodes {
			if n.NodeCount() != len(nodes) {
				return false
			}
			for _, other := range nodes {
				if _, ok := n.Placement().Node(other.config.Self.ID); !ok {
					return false
				}
			}
		}
		return true
	})
}

func writeKeyFile(t *testing.T, keys ...string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "keys")
	testkit.Must(t, os.WriteFile(file, []byte(strings.Join(keys, "\n")+"\n"), 0o600))
	return file
}
