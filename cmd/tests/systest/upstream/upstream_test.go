package upstream

import (
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/cmd/tests/systest/nodetest"
)

// The upstream service can also be a Glimpse, without authentication.
func TestCacheInFrontOfGlimpse(t *testing.T) {
	t.Parallel()
	central := testenv.Glimpse(t)
	n := testenv.Glimpse(t, "registry.url="+central.URL(""))
	a, file := nodetest.On(t, n.API), filepath.Join(t.TempDir(), "image")
	nodetest.WriteRandom(t, file, 9<<20+7)
	id := a.Create("first", "raw")
	a.Upload(id, file)
	a.CheckDownload(id, file)
	// A service that removes the cached data of deleted images must not run: the node itself has no images.
	nodetest.On(t, n.Ops).Text("POST", "/services", `{"do": "run", "name": "cache-reports"}`,
		"Content-Type", "application/json")
	central.Stop()
	a.CheckDownload(id, file)
	if code, _ := a.Text("GET", "/v2/images", ""); code != 503 {
		t.Errorf("a list during the outage: %d", code)
	}
	sent := nodetest.ReadMetric(t, n, `glimpse_origin_read_bytes_total{for="fill",store="upstream"}`)
	if sent != 9<<20+7 {
		t.Errorf("%v bytes were read from the upstream service", sent)
	}
	if out := testenv.Run(t, nil, testenv.Binary(t), append([]string{"top", "--once"}, n.Args()...)...); !strings.Contains(out, "stores sent 9.0 MiB") {
		t.Errorf("glimpse top: %s", out)
	}
	list := func() string {
		return testenv.Run(t, nil, testenv.Binary(t), append([]string{"cache", "list"}, n.Args()...)...)
	}
	if out := list(); !strings.Contains(out, id) {
		t.Errorf("glimpse cache list: %s", out)
	}
	if out := testenv.Run(t, nil, testenv.Binary(t), "cache", "list", "--set", "listen.ops="+n.Ops); !strings.Contains(out, id) {
		t.Errorf("glimpse cache list for a node that was started with --upstream: %s", out)
	}
	if out := testenv.Run(t, nil, testenv.Binary(t), append([]string{"cache", "remove", id, id[:8]}, n.Args()...)...); out != "not in the cache of this node: "+id[:8]+"\nremoved from the cache of this node\n" {
		t.Errorf("glimpse cache remove: %s", out)
	}
	if out := list(); strings.Contains(out, id) {
		t.Errorf("glimpse cache list after the removal: %s", out)
	}
}

// Three nodes without a database form one cache in front of a fourth node, which sends each byte once.
func TestClusterInFrontOfGlimpse(t *testing.T) {
	t.Parallel()
	const size = 24<<20 + 7
	central, dir := testenv.Glimpse(t), t.TempDir()
	nodes := nodetest.StartUpstreamCluster(t, central.URL(""))
	file := filepath.Join(dir, "image")
	nodetest.WriteRandom(t, file, size)
	printed, _ := nodetest.CommandRunner{T: t, Endpoint: nodes[0].URL("")}.MustRun("push", "-q", file,
		"--name", "pushed")
	id := strings.TrimSpace(printed)
	if m := nodetest.On(t, central.API).Show(id); m["status"] != "active" ||
		m["os_hash_value"] != nodetest.SHA512(t, file) {
		t.Fatalf("the pushed image: %v", m)
	}
	var clients sync.WaitGroup
	for i := range 6 {
		clients.Go(func() { nodetest.On(t, nodes[i%3].API).CheckDownload(id, file) })
	}
	clients.Wait()
	sent := 0.0
	for _, n := range nodes {
		sent += nodetest.ReadMetric(t, n, `glimpse_origin_read_bytes_total{for="fill",store="upstream"}`)
	}
	if sent != size {
		t.Errorf("the cluster has read %.0f bytes for an image of %d bytes", sent, size)
	}

	pull := func(from *testenv.Node) {
		t.Helper()
		out := filepath.Join(t.TempDir(), "pulled")
		nodetest.CommandRunner{T: t, Endpoint: from.URL("")}.MustRun("pull", "-q", "pushed", out)
		nodetest.CheckEqualFiles(t, file, out)
	}
	pull(nodes[1])
	nodes[1].Kill()
	pull(nodes[2])
	nodes[1].Start()
	pull(nodes[1])
}
