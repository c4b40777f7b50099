//go:build servers

package systest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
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
	waitForCluster(t, nodes...)
	return nodes
}

var chunkFile = regexp.MustCompile(`^[0-9a-f]{8}-[0-9a-f]{8}-[0-9a-f]{8}$`)

// listChunkFiles returns the chunk files in the disk cache of a stopped node.
func listChunkFiles(t *testing.T, n *testenv.Node) (files []string) {
	t.Helper()
	testkit.Must(t, filepath.WalkDir(filepath.Join(n.Dir, "cache"), func(path string, d os.DirEntry, err error) error {
		if err == nil && chunkFile.MatchString(d.Name()) {
			files = append(files, path)
		}
		return err
	}))
	return files
}
