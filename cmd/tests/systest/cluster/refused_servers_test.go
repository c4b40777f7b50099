//go:build servers

package cluster

import (
	"io"
	"log"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/memberlist"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// invalidMember sends gossip messages that are not valid node descriptions.
type invalidMember struct{}

func (invalidMember) NodeMeta(int) []byte             { return []byte("nonsense") }
func (invalidMember) NotifyMsg([]byte)                {}
func (invalidMember) GetBroadcasts(_, _ int) [][]byte { return nil }
func (invalidMember) LocalState(bool) []byte          { return nil }
func (invalidMember) MergeRemoteState([]byte, bool)   {}

// A node counts and logs rejected connections and messages of other nodes.
func TestRejectedPeersAreCountedAndLogged(t *testing.T) {
	t.Parallel()
	nodes := testenv.Cluster(t, 2)
	refused := func(n *testenv.Node, reason, line string) {
		t.Helper()
		testkit.WaitUntil(t, reason+" is counted", func() bool { return nodetest.ReadMetric(t, n, `glimpse_peer_rejected_total{reason="`+reason+`"}`) > 0 })
		testkit.WaitUntil(t, reason+" is said", func() bool { return strings.Contains(n.Log(), line) })
	}
	for _, reason := range []string{"duplicate_node_id", "invalid_node_description", "incomplete_request", "invalid_node_list", "busy", "too_many_connections"} {
		if v := nodetest.ReadMetric(t, nodes[0], `glimpse_peer_rejected_total{reason="`+reason+`"}`); v != 0 {
			t.Errorf("%s: %.0f from the start", reason, v)
		}
	}

	// The peer port receives bytes that are not a request.
	c, err := net.Dial("tcp", nodetest.PeerOf(nodes[0]))
	testkit.Must(t, err)
	_, err = io.WriteString(c, strings.Repeat("x", 100)+"\r\n\r\n")
	testkit.Must(t, err)
	_, _ = io.Copy(io.Discard, c) // until the node closes the connection
	testkit.Must(t, c.Close())
	refused(nodes[0], "incomplete_request", "connection closed before a complete request")

	// A foreign member joins the gossip.
	conf := memberlist.DefaultLocalConfig()
	conf.Name, conf.Label, conf.Delegate, conf.Logger = "stranger", "test", invalidMember{}, log.New(io.Discard, "", 0)
	conf.BindAddr, conf.BindPort = "127.0.0.1", 0
	m, err := memberlist.Create(conf)
	testkit.Must(t, err)
	defer func() { testkit.Must(t, m.Shutdown()) }()
	_, err = m.Join([]string{nodetest.SettingOf(nodes[0], "listen.gossip")})
	testkit.Must(t, err)
	for _, n := range nodes {
		refused(n, "invalid_node_description", "invalid description of a node")
	}

	// Two nodes have copies of the same data folder. The node that started later stays in
	// the cluster, and the other one logs the problem.
	twin := testenv.NewGlimpse(t, testenv.MemberSettings(t, "twin", nodetest.SettingOf(nodes[0], "registry.url"), nodetest.SettingOf(nodes[0], "listen.gossip"), nodetest.SettingOf(nodes[0], "stores.main.path"))...)
	for name, b := range map[string]string{"node-id": readClusterView(t, nodes[1]).Self + "\n", "node-epoch": "4000000000\n"} {
		testkit.Must(t, os.WriteFile(filepath.Join(twin.Dir, name), []byte(b), 0o600))
	}
	twin.Start()
	refused(nodes[1], "duplicate_node_id", "two nodes run with one id")
}
