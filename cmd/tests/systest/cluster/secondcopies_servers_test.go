//go:build servers

package cluster

import (
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// secondCopies is a cluster whose clients have read all extents of an image often, but each of them
// only on its owner.
func secondCopies(t *testing.T, nodes int, sets ...string) (*scalingCluster, storedImage) {
	s, images := newScaled(t, 24<<20+12345) // seven extents
	for range nodes {
		s.start(sets...)
	}
	waitUntilReady(t, s.nodes...)
	owners, by := s.ringOf(s.nodes...)
	for range 3 {
		s.owned(owners, images[0], func(_ int, owner string, off, n int64) { testkit.Must(t, images[0].part(by[owner].API, off, n)) })
	}
	return s, images[0]
}

// replicated reports whether the nodes have second copies of all extents of an image. It makes them
// look for missing ones at once.
func (s *scalingCluster) replicated(k storedImage, nodes ...*testenv.Node) bool {
	complete, missing := 0., 0.
	for _, n := range nodes {
		testenv.Run(s.t, nil, testenv.Binary(s.t), append([]string{"service", "run", "replicator"}, n.Args()...)...)
		complete += nodetest.ReadMetric(s.t, n, `glimpse_second_copies{state="complete"}`)
		missing += nodetest.ReadMetric(s.t, n, "glimpse_second_copies_missing_bytes")
	}
	return int(complete) == s.geo.ChunkCount(int64(len(k.data))) && missing == 0
}

// The nodes make second copies of popular extents without a request of a client. So clients still
// read the whole image after its owner and the image store have failed.
func TestSecondCopiesReplaceKilledOwner(t *testing.T) {
	t.Parallel()
	s, image := secondCopies(t, 3)
	testkit.WaitUntil(t, "all extents have a second copy", func() bool { return s.replicated(image, s.nodes...) })
	copied := 0.
	for _, n := range s.nodes {
		copied += nodetest.ReadMetric(t, n, "glimpse_second_copies_received_bytes_total")
	}
	if copied != float64(len(image.data)) {
		t.Errorf("%.0f bytes were copied, and the image has %d", copied, len(image.data))
	}
	owners, by := s.ringOf(s.nodes...)
	owner, _ := owners.Owner("", image.key, 0)
	by[owner.ID].Kill()
	s.empty()
	for id, n := range by {
		if id != owner.ID {
			testkit.Must(t, image.part(n.API, 0, int64(len(image.data))))
		}
	}
}
