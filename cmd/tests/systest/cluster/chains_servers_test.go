//go:build servers

package cluster

import (
	"bytes"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// Each chunk has its own owner, so the nodes of the release are both owners and readers.
func TestDownloadsJoinChainsBesideLastRelease(t *testing.T) {
	t.Parallel()
	r := newUpgrade(t)
	for _, program := range []string{r.old, r.new, r.old, r.new} {
		r.bin = program
		r.scalingCluster.start(append([]string{nodetest.CompressBoth}, nodetest.WebStore...)...)
	}
	waitUntilReady(t, r.nodes...)
	fromStore := func() (sum float64) {
		for _, n := range r.nodes {
			sum += nodetest.ReadMetric(t, n, `glimpse_origin_read_bytes_total{for="fill",store="main"}`)
		}
		return sum
	}
	for what, download := range map[string]func(*testenv.Node, string) []byte{
		"a compressed download": func(n *testenv.Node, id string) []byte {
			resp, data := nodetest.AskAsGlanceclient(t, "GET", n.URL("/v2/images/"+id+"/file"))
			if resp.Header.Get("Content-Encoding") == "" {
				t.Error("the download is not compressed")
			}
			return data
		},
		"pull": func(n *testenv.Node, id string) []byte {
			out, _ := nodetest.CommandRunner{T: t, Endpoint: n.URL("")}.MustRun("pull", "-q", "--nodes", "1", id, "-")
			return []byte(out)
		},
	} {
		nodetest.RepeatUntilRelayed(t, what, r.nodes[1:], func() {
			r.images++
			// Nodes compress the first download of an image that is mostly empty.
			data := append(bytes.Repeat(testkit.Bytes(1000+r.images), 12_000), make([]byte, 21<<20)...)
			before := fromStore()
			id, _ := nodetest.UploadBytes(t, nodetest.On(t, r.nodes[0].API), "disk", data)
			for i, n := range r.nodes[1:] {
				if !bytes.Equal(download(n, id), data) {
					t.Errorf("%s from node %d has wrong bytes", what, i+2)
				}
			}
			if sent := fromStore() - before; sent > float64(len(data)) {
				t.Errorf("%s: the store has sent %.0f bytes of %d", what, sent, len(data))
			}
		})
	}
	nodetest.RepeatUntilRelayed(t, "a download of an image that no node has", r.nodes[1:], func() {
		r.images++
		w := nodetest.CreateWebImage(t, r.nodes[1], r.web, 16<<20+r.images)
		for _, i := range []int{1, 2, 0, 3} {
			testkit.Must(t, w.Fetch(r.nodes[i]))
		}
		if copies := w.BytesServed(); copies > 1.01 {
			t.Errorf("the store has sent %.2f copies", copies)
		}
	})
}

func TestOthersReadStoreForNodeWithLowSendRate(t *testing.T) {
	t.Parallel()
	r := newUpgrade(t)
	r.bin = r.new
	start := func(sets ...string) *testenv.Node {
		return r.scalingCluster.start(append(sets, nodetest.WebStore...)...)
	}
	fast, _ := start("node.weight=1"), start("node.weight=1")
	slow := start("node.weight=1000", "limits.send_rate=256KiB") // so it owns almost every extent
	waitUntilReady(t, r.nodes...)
	// The others learn of its rate some time after the node itself.
	testkit.WaitUntil(t, "the node finds its limit", func() bool { return nodetest.ReadMetric(t, slow, "glimpse_node_slowdown") >= 3 })
	testkit.WaitUntil(t, "a download needs no byte of the slow node", func() bool {
		const fromStore = `glimpse_origin_read_bytes_total{for="fill",store="web"}`
		r.images++
		before, w := nodetest.ReadMetric(t, slow, fromStore), nodetest.CreateWebImage(t, fast, r.web, 64<<20+r.images)
		testkit.Must(t, w.Fetch(fast))
		return nodetest.ReadMetric(t, slow, fromStore) == before && w.BytesServed() <= 1.01
	})
}
