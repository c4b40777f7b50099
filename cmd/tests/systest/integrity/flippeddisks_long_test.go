//go:build long

package integrity

import (
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// Bits flip in the caches of all nodes, and then in the image store. A host gets the correct disk or an error, and
// never wrong data.
func TestFlippedBitsDoNotReachPulledDisks(t *testing.T) {
	testenv.Need(t, "qemu-img")
	dsn, images, dir, join := testenv.MariaDB(t), t.TempDir(), t.TempDir(), ""
	var nodes []*testenv.Node
	for _, name := range []string{"n1", "n2"} {
		own := testenv.MemberSettings(t, name, dsn, join, images)
		if join == "" {
			join = own[1][len("listen.gossip="):]
		}
		nodes = append(nodes, testenv.Glimpse(t, append(own, "stores.main.cache=on")...))
	}
	nodetest.WaitForCluster(t, nodes...)
	disk, file, out := filepath.Join(dir, "disk"), filepath.Join(dir, "qcow2"), filepath.Join(dir, "out")
	nodetest.WriteSparse(t, disk, 100<<20+512)
	testenv.Run(t, nil, "qemu-img", "convert", "-c", "-O", "qcow2", disk, file)
	a := nodetest.On(t, nodes[0].API)
	id := a.Create("disk", "qcow2")
	a.Upload(id, file)

	// pull reports whether the disk arrived.
	pull := func(n *testenv.Node) bool {
		t.Helper()
		testkit.Must(t, os.RemoveAll(out+".part"))
		code, _, said := nodetest.CommandRunner{T: t, Endpoint: n.URL("")}.Run("pull", "-q", "--raw",
			"--give-up", "5s", id, out)
		if code == 0 {
			testenv.Run(t, nil, "cmp", disk, out)
		}
		t.Logf("code %d %s", code, said)
		return code == 0
	}
	restart := func(change func(n *testenv.Node)) {
		t.Helper()
		for _, n := range nodes {
			n.Stop()
		}
		for _, n := range nodes {
			change(n)
			n.Start()
		}
		nodetest.WaitForCluster(t, nodes...)
	}
	flips := 0
	for round := range 4 {
		restart(func(n *testenv.Node) {
			for _, chunk := range listChunkFiles(t, n) {
				testkit.Must(t, faulttest.FlipBit(chunk, int64(1000+round*100_000), 4))
				flips++
			}
		})
		for _, n := range nodes {
			if !pull(n) {
				t.Errorf("round %d: no disk", round)
			}
		}
	}
	if flips < 20 {
		t.Errorf("only %d flips in the caches", flips)
	}
	damageStore := func() { testkit.Must(t, faulttest.FlipBit(nodetest.StoredFile(t, images, id), 9<<20, 1)) }
	restart(func(n *testenv.Node) { testkit.Must(t, os.RemoveAll(filepath.Join(n.Dir, "cache"))) })
	damageStore()
	if pull(nodes[0]) {
		t.Error("the store has a wrong bit, and the disk arrived")
	}
	damageStore() // restores the bit
	if !pull(nodes[1]) {
		t.Error("no disk after the repair of the store")
	}
}
