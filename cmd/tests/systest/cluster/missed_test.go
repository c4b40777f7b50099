package cluster

import (
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/cmd/tests/systest/nodetest"
)

// The nodes have no common database: they stand in front of another Image service.
func TestNodeIsMissedUntilDrainedReplacedOrForgotten(t *testing.T) {
	t.Parallel()
	url, join := testenv.Glimpse(t, "cache.disk.size=0").URL(""), ""
	start := func(name string, more ...string) *testenv.Node {
		sets := testenv.MemberSettings(t, name, url, join, t.TempDir())
		if join == "" {
			join = strings.TrimPrefix(sets[1], "listen.gossip=")
		}
		return testenv.Glimpse(t, slices.Concat(sets, more, []string{"cache.disk.size=0"})...)
	}
	n1, n2, n3, host := start("n1"), start("n2"), start("n3", "node.zone=west"), start("host", "node.role=client")
	nodetest.WaitForCluster(t, n1, n2, n3, host)
	if out, ok := nodetest.RunOnNode(t, n1, "cluster forget n2"); ok ||
		!strings.Contains(out, "glimpse cluster drain") {
		t.Errorf("forget of a running node: %s", out)
	}

	host.Stop()
	n2.Stop()
	n3.Stop()
	nodetest.WaitForStates(t, "n1 ready, n2 stopped, n3 stopped", n1)
	out, _ := nodetest.RunOnNode(t, n1, "cluster status")
	if !strings.Contains(out, "problem on n2, n3: the node was stopped") {
		t.Errorf("cluster status: %s", out)
	}

	n1.Stop()
	n1.Start()
	successor := start("n2") // it has a new id and new addresses
	nodetest.WaitForStates(t, "n1 ready, n2 ready, n3 stopped", successor, n1)
	if out, ok := nodetest.RunOnNode(t, successor, "cluster forget n3 n9"); ok || !strings.Contains(out, "no node n9") {
		t.Errorf("forget of an unknown node: %s", out)
	}
	if out, ok := nodetest.RunOnNode(t, successor, "cluster forget --zone west"); !ok || !strings.Contains(out, "forgot node n3") {
		t.Fatalf("forget: %s", out)
	}
	nodetest.WaitForStates(t, "n1 ready, n2 ready", n1, successor)

	if out, ok := nodetest.RunOnNode(t, successor, "cluster drain"); !ok {
		t.Fatal(out)
	}
	<-successor.Done()
	successor.MarkStopped()
	nodetest.WaitForStates(t, "n1 ready", n1)
}
