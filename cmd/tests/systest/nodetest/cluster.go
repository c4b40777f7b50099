package nodetest

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// WaitForCluster waits until each node sees all nodes as ready.
func WaitForCluster(t *testing.T, nodes ...*testenv.Node) {
	t.Helper()
	testkit.Eventually(t, func() (bool, string) {
		err := testenv.CheckCluster(nodes...)
		return err == nil, fmt.Sprint(err)
	})
}

// PeerOf returns the address for connections from other nodes.
func PeerOf(n *testenv.Node) string { return SettingOf(n, "listen.peer") }

// StatusReport has the fields that the status page and glimpse cluster status --json have in common.
type StatusReport struct {
	Works    bool
	Problems []struct {
		Nodes []string
		Kind  string
		Text  string
	}
	Nodes []struct {
		Name, State string
		Share       float64
	}
}

// ReadStatus returns the status page of a node.
func ReadStatus(t *testing.T, n *testenv.Node) (r StatusReport) {
	t.Helper()
	_, text := On(t, n.Ops).Text("GET", "/status.json", "")
	testkit.Must(t, json.Unmarshal([]byte(text), &r))
	return r
}

func (r StatusReport) states() string {
	var all []string
	for _, n := range r.Nodes {
		all = append(all, n.Name+" "+n.State)
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

// WaitForStates waits until the pages and the metrics of the nodes show these states. Then it compares the commands.
func WaitForStates(t *testing.T, want string, nodes ...*testenv.Node) {
	t.Helper()
	missed := strings.Count(want, ",") + 1 - strings.Count(want, "ready")
	for _, n := range nodes {
		testkit.WaitUntil(t, want, func() bool {
			return ReadStatus(t, n).states() == want && ReadMetric(t, n, "glimpse_missed_nodes") == float64(missed)
		})
	}
	for _, command := range []string{"top", "cluster status"} {
		testkit.WaitUntil(t, command+" shows "+want, func() bool { // a busy node may answer late
			var r StatusReport
			out, ok := RunOnNode(t, nodes[0], command+" --json")
			if err := json.Unmarshal([]byte(out), &r); err != nil || !ok {
				t.Fatalf("%s: %v: %s", command, err, out)
			}
			_, passes := RunOnNode(t, nodes[0], command+" --check")
			return r.states() == want && r.Works == (missed == 0) && passes == (missed == 0)
		})
	}
}

// StartUpstreamCluster starts three nodes that find each other only by gossip.
func StartUpstreamCluster(t *testing.T, url string, more ...string) (nodes []*testenv.Node) {
	t.Helper()
	join := ""
	for i := range 3 {
		sets := testenv.MemberSettings(t, fmt.Sprint("n", i+1), url, join, t.TempDir())
		if join == "" {
			join = strings.TrimPrefix(sets[1], "listen.gossip=")
		}
		nodes = append(nodes, testenv.Glimpse(t, append(sets, more...)...))
	}
	WaitForCluster(t, nodes...)
	return nodes
}
