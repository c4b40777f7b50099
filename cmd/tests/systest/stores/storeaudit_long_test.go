//go:build long

package stores

import (
	"math/rand/v2"
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// The only correct copy is in the cache of another node.
func TestStoreAuditorUsesCachesOfOtherNodes(t *testing.T) {
	t.Parallel()
	dsn, images := testenv.MariaDB(t), t.TempDir()
	first := testenv.MemberSettings(t, "n1", dsn, "", images)
	n1 := testenv.Glimpse(t, append(first, "stores.main.cache=on", "audit.store_period=0s")...)
	// n2 owns almost no extent, so that it caches nothing.
	n2 := testenv.Glimpse(t, append(testenv.MemberSettings(t, "n2", dsn, first[1][len("listen.gossip="):], images), "stores.main.cache=on", "node.weight=1", "audit.store_period=1s")...)
	nodetest.WaitForCluster(t, n1, n2)
	a, file := nodetest.On(t, n1.API), filepath.Join(t.TempDir(), "in")
	const size = 90 << 20
	nodetest.WriteRandom(t, file, size)
	id := a.Create("damaged", "raw")
	a.Upload(id, file)
	for range 20 {
		decay(t, nodetest.StoredFile(t, images, id), rand.Int64N(size))
	}
	testkit.WaitUntil(t, "the image is repaired", func() bool {
		return nodetest.ReadMetric(t, n2, `glimpse_store_audits_total{result="repaired"}`) == 1
	})
	if n := nodetest.ReadMetric(t, n2, "glimpse_damaged_locations"); n != 0 {
		t.Errorf("%v locations are damaged", n)
	}
	files, err := filepath.Glob(filepath.Join(images, id+"*"))
	testkit.Must(t, err)
	equal := 0
	for _, f := range files {
		if nodetest.SHA512(t, f) == nodetest.SHA512(t, file) {
			equal++
		}
	}
	if equal != 1 {
		t.Errorf("%d of %v are correct", equal, files)
	}
	a.CheckDownload(id, file)
	nodetest.On(t, n2.API).CheckDownload(id, file)
}
