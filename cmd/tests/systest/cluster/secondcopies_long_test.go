//go:build long

package cluster

import (
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// After a node has failed, joined or drained, all extents are on their owners and have a second copy
// within a minute. The image store is empty meanwhile.
func TestClusterConvergesWithinMinute(t *testing.T) {
	testenv.TakeTurn(t)
	s, image := secondCopies(t, 4)
	testkit.WaitUntil(t, "all extents have a second copy", func() bool { return s.replicated(image, s.nodes...) })
	s.empty()
	nodes := s.nodes
	converge := func(change string) {
		t.Helper()
		begun := time.Now()
		for !s.hasConverged(image, begun, nodes) {
			if time.Since(begun) > time.Minute {
				t.Fatalf("%s: not converged within a minute", change)
			}
			time.Sleep(100 * time.Millisecond)
		}
		t.Logf("%s: converged after %v", change, time.Since(begun).Round(100*time.Millisecond))
		owners, by := s.ringOf(nodes...)
		s.owned(owners, image, func(extent int, owner string, off, n int64) {
			fromOthers := func() float64 {
				return nodetest.ReadMetric(t, by[owner], `glimpse_sent_bytes_total{tier="peer"}`)
			}
			before := fromOthers()
			testkit.Must(t, image.part(by[owner].API, off, n))
			if fromOthers() != before {
				t.Errorf("%s: the owner did not have extent %d", change, extent)
			}
		})
	}
	nodes[0].Kill()
	nodes = nodes[1:]
	converge("a node failed")
	nodes = append(nodes[:len(nodes):len(nodes)], s.start())
	converge("a node joined")
	testenv.Run(t, nil, testenv.Binary(t), append([]string{"cluster", "drain"}, nodes[0].Args()...)...)
	<-nodes[0].Done()
	nodes[0].Stop()
	nodes = nodes[1:]
	converge("a node drained")
	for _, n := range nodes {
		testkit.Must(t, image.part(n.API, 0, int64(len(image.data))))
	}
}

// hasConverged reports whether the nodes have second copies of all extents, according to passes that
// have ended after a change of the cluster.
func (s *scalingCluster) hasConverged(k storedImage, change time.Time, nodes []*testenv.Node) bool {
	const settleTime = 3 * time.Second // no pass begins earlier
	complete := 0.
	for _, n := range nodes {
		const lastRun = `glimpse_service_last_run_timestamp_seconds{service="replicator"}`
		_, metrics := nodetest.On(s.t, n.Ops).Text("GET", "/metrics", "")
		if !strings.Contains(metrics, lastRun) || nodetest.ReadMetric(s.t, n, lastRun) < float64(change.Add(settleTime).Unix()+1) || len(readClusterView(s.t, n).Nodes) != len(nodes) {
			return false
		}
		complete += nodetest.ReadMetric(s.t, n, `glimpse_second_copies{state="complete"}`)
	}
	return int(complete) == s.geo.ChunkCount(int64(len(k.data)))
}
