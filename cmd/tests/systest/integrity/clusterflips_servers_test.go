//go:build servers

package integrity

import (
	"fmt"
	"path/filepath"
	"regexp"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/cmd/tests/systest/nodetest"
)

// startTwoZones starts three nodes, two of them in the same zone.
func startTwoZones(t *testing.T, dsn string, sets ...string) (nodes []*testenv.Node) {
	images, join := t.TempDir(), ""
	for i, zone := range []string{"a", "a", "b"} {
		own := testenv.MemberSettings(t, fmt.Sprint("n", i+1), dsn, join, images)
		if join == "" {
			join = own[1][len("listen.gossip="):]
		}
		nodes = append(nodes, testenv.Glimpse(t, append(append(own, "node.zone="+zone), sets...)...))
	}
	nodetest.WaitForCluster(t, nodes...)
	return nodes
}

var chunkFile = regexp.MustCompile(`^[0-9a-f]{8}-[0-9a-f]{8}-[0-9a-f]{8}$`)

// listChunkFiles returns the chunk files in the disk cache of a stopped node.
func listChunkFiles(t *testing.T, n *testenv.Node) []string {
	t.Helper()
	return nodetest.FindFiles(t, filepath.Join(n.Dir, "cache"), chunkFile.MatchString)
}
