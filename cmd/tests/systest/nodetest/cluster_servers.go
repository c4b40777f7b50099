//go:build servers

package nodetest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// StartSecuredCluster starts a cluster with a CA and a gossip key in dir. Other nodes join
// at the returned gossip address.
func StartSecuredCluster(t *testing.T, count int) (dir string, nodes []*testenv.Node, join string) {
	t.Helper()
	dsn, images, bin := testenv.MariaDB(t), t.TempDir(), testenv.Binary(t)
	dir = t.TempDir()
	testenv.Run(t, nil, bin, "cluster", "init", "--label", "test", "--dir", dir)
	keyring, err := os.ReadFile(filepath.Join(dir, "gossip.keys"))
	testkit.Must(t, err)
	for i := range count {
		own := t.TempDir()
		testkit.Must(t, os.WriteFile(filepath.Join(own, "keys"), keyring, 0o600))
		sets := append(testenv.MemberSettings(t, fmt.Sprint("n", i+1), dsn, join, images), WebStore...)
		sets = append(sets, "cluster.keyring_file="+own+"/keys", "cluster.tls.ca="+own+"/ca.pem", "cluster.tls.cert="+own+"/cert.pem", "cluster.tls.key="+own+"/key.pem")
		if join == "" {
			join = strings.TrimPrefix(sets[1], "listen.gossip=")
		}
		n := testenv.NewGlimpse(t, sets...)
		testenv.Run(t, nil, bin, append([]string{"cluster", "cert", "--ca", dir + "/ca.pem", "--ca-key", dir + "/ca-key.pem"}, n.Args()...)...)
		n.Start()
		nodes = append(nodes, n)
	}
	WaitForCluster(t, nodes...)
	return dir, nodes, join
}

// RepeatUntilRelayed calls download, which must read a new image, until a node has read from a relay. On a busy machine, a chain
// can end before the next download, or a backup request can win.
func RepeatUntilRelayed(t *testing.T, what string, nodes []*testenv.Node, download func()) {
	t.Helper()
	relayed := func() (sum float64) {
		for _, n := range nodes {
			sum += ReadMetric(t, n, "glimpse_relay_read_bytes_total")
		}
		return sum
	}
	before := relayed()
	testkit.WaitUntil(t, what+" uses a relay", func() bool {
		download()
		more := relayed() - before
		t.Logf("%s: %.0f bytes from relays", what, more)
		return more > 0
	})
}

// StartAtSite starts a node in the zone of a store. stores is the YAML of all stores that the node knows.
func StartAtSite(t *testing.T, name, dsn, zone, stores string, sets ...string) *testenv.Node {
	t.Helper()
	config := filepath.Join(t.TempDir(), "site.yaml")
	testkit.Must(t, os.WriteFile(config, fmt.Appendf(nil, "{default_store: %s, node: {zone: %[1]s}, stores: {%s}}", zone, stores), 0o600))
	member := slices.DeleteFunc(testenv.MemberSettings(t, name, dsn, "", ""), func(set string) bool { return strings.HasPrefix(set, "stores.") })
	return testenv.GlimpseFromFile(t, config, append(member, sets...)...)
}

// ZonedFolder returns the YAML of a file store whose zone has the name of the store.
func ZonedFolder(store, path, keep string) string {
	return fmt.Sprintf("%s: {type: file, path: %q, shared: true, zone: %[1]s, keep: [%[3]s]}", store, path, keep)
}

// WaitForSites waits until each node has recorded its stores and rules, and has read those of the others.
func WaitForSites(t *testing.T, nodes ...*testenv.Node) {
	t.Helper()
	WaitForCluster(t, nodes...)
	for _, n := range slices.Concat(nodes, nodes) {
		testkit.WaitUntil(t, "the node has exchanged its rules", func() bool { return RunService(t, n, "keeper") == nil })
	}
}
