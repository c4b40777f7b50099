package testenv

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"uuid"
)

// Cluster starts the nodes of a cluster with a common MariaDB database on loopback, and waits until the cluster is
// complete. more contains settings for all nodes.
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
	check(t, all[0].p.waitFor(func() error { return CheckCluster(all...) }))
	return all
}

// CheckCluster returns an error unless each node sees as many ready nodes as there are arguments.
func CheckCluster(nodes ...*Node) error {
	for _, n := range nodes {
		resp, err := http.Get("http://" + n.Ops + "/cluster")
		if err != nil {
			return err
		}
		var view struct {
			Nodes []struct{ Name, State string }
		}
		err = json.NewDecoder(resp.Body).Decode(&view)
		resp.Body.Close()
		if err != nil {
			return err
		}
		ready := 0
		for _, m := range view.Nodes {
			if m.State == "ready" {
				ready++
			}
		}
		if ready != len(nodes) {
			return fmt.Errorf("%s sees %v, want %d ready nodes", n.Ops, view.Nodes, len(nodes))
		}
	}
	return nil
}

// isLongRun is set before TestMain, which removes the variables that begin with GLIMPSE_.
var isLongRun = os.Getenv("GLIMPSE_LONG") != ""

// fixID gives a new node of a cluster the same id in each run of the test, because the ids decide which node owns an extent.
// In long runs, the nodes draw their ids.
func (n *Node) fixID() {
	test, isTest := n.t.(*testing.T)
	hasPeers := slices.ContainsFunc(n.sets, func(set string) bool { return strings.HasPrefix(set, "listen.peer=") })
	if !isTest || !hasPeers || isLongRun {
		return
	}
	file := filepath.Join(n.Dir, "node-id")
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
		sum := sha256.Sum256(fmt.Appendln(nil, os.Getenv("TEST_SEED"), test.Name(), n.number))
		writeFile(test, file, uuid.UUID(sum[:16]).String()+"\n")
	}
}

// MemberSettings returns the settings for a node of a cluster. join is the gossip address of
// another node, or "" for the first node. images is the folder of the shared store.
func MemberSettings(t testing.TB, name, dsn, join, images string) []string {
	t.Helper()
	sets := []string{
		"listen.peer=" + FreeAddress(t), "listen.gossip=" + FreeAddress(t), "node.name=" + name, "cluster.label=test", "registry.url=" + dsn,
		"stores.main.path=" + images, "stores.main.shared=true",
	}
	if join != "" {
		sets = append(sets, "cluster.join=["+join+"]")
	}
	return sets
}
