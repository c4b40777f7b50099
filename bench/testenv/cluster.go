package testenv

import (
	"fmt"
	"testing"
)

// Cluster starts the nodes of a cluster with a common MariaDB database on loopback. more
// contains settings for all nodes.
func Cluster(t testing.TB, nodes int, more ...string) []*Node {
	t.Helper()
	return startCluster(t, Binary(t), nodes, more)
}

// raceBinary is Binary with the race detector. The detector reports to the log, and Node.Stop
// fails the test for such a report.
var raceBinary = shared(func(t testing.TB) string {
	Need(t, "gcc")
	bin, err := buildNode([]string{"CGO_ENABLED=1"}, "-race")
	check(t, err)
	return bin
})

// RaceCluster starts a cluster of nodes that were built with the race detector.
func RaceCluster(t testing.TB, nodes int, more ...string) []*Node {
	t.Helper()
	return startCluster(t, raceBinary(t), nodes, more)
}

func startCluster(t testing.TB, bin string, nodes int, more []string) []*Node {
	t.Helper()
	dsn := MariaDB(t)
	images := t.TempDir()
	var all []*Node
	first := ""
	for i := range nodes {
		sets := append(MemberSettings(t, fmt.Sprint("n", i+1), dsn, first, images), more...)
		if i == 0 {
			first = sets[1][len("listen.gossip="):]
		}
		all = append(all, startNode(t, bin, sets))
	}
	return all
}

// MemberSettings returns the settings for a node of a cluster. join is the gossip address of
// another node, or "" for the first node. images is the folder of the shared store.
func MemberSettings(t testing.TB, name, dsn, join, images string) []string {
	t.Helper()
	sets := []string{
		"listen.peer=" + freeAddress(t), "listen.gossip=" + freeAddress(t), "node.name=" + name, "cluster.label=test", "registry.url=" + dsn,
		"stores.main.path=" + images, "stores.main.shared=true",
	}
	if join != "" {
		sets = append(sets, "cluster.join=["+join+"]")
	}
	return sets
}
