package systest

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"glimpse/bench/testenv"
)

// The upstream service can also be a Glimpse, without authentication.
func TestCacheInFrontOfGlimpse(t *testing.T) {
	t.Parallel()
	central := testenv.Glimpse(t)
	n := testenv.Glimpse(t, "registry.url="+central.URL(""))
	a, file := on(t, n.API), filepath.Join(t.TempDir(), "image")
	random(t, file, 9<<20+7)
	id := a.create("first", "raw")
	a.upload(id, file)
	a.checkDownload(id, file)
	// A service that removes the cached data of deleted images must not run: the node itself has no images.
	on(t, n.Ops).text("POST", "/services", `{"do": "run", "name": "cache-reports"}`, "Content-Type", "application/json")
	central.Stop()
	a.checkDownload(id, file)
	if code, _ := a.text("GET", "/v2/images", ""); code != 503 {
		t.Errorf("a list during the outage: %d", code)
	}
	if sent := readMetric(t, n, `glimpse_origin_read_bytes_total{for="fill",store="upstream"}`); sent != 9<<20+7 {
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

// startUpstreamCluster starts three nodes that find each other only by gossip.
func startUpstreamCluster(t *testing.T, url string, more ...string) (nodes []*testenv.Node) {
	t.Helper()
	join := ""
	for i := range 3 {
		sets := testenv.MemberSettings(t, fmt.Sprint("n", i+1), url, join, t.TempDir())
		if join == "" {
			join = strings.TrimPrefix(sets[1], "listen.gossip=")
		}
		nodes = append(nodes, testenv.Glimpse(t, append(sets, more...)...))
	}
	waitForCluster(t, nodes...)
	return nodes
}

// Three nodes without a database form one cache in front of a fourth node, which sends each byte once.
func TestClusterInFrontOfGlimpse(t *testing.T) {
	t.Parallel()
	const size = 24<<20 + 7
	central, dir := testenv.Glimpse(t), t.TempDir()
	nodes := startUpstreamCluster(t, central.URL(""))
	file := filepath.Join(dir, "image")
	random(t, file, size)
	printed, _ := commandRunner{t: t, endpoint: nodes[0].URL("")}.mustRun("push", "-q", file, "--name", "pushed")
	id := strings.TrimSpace(printed)
	if m := on(t, central.API).show(id); m["status"] != "active" || m["os_hash_value"] != sha(t, file) {
		t.Fatalf("the pushed image: %v", m)
	}
	var clients sync.WaitGroup
	for i := range 6 {
		clients.Go(func() { on(t, nodes[i%3].API).checkDownload(id, file) })
	}
	clients.Wait()
	sent := 0.0
	for _, n := range nodes {
		sent += readMetric(t, n, `glimpse_origin_read_bytes_total{for="fill",store="upstream"}`)
	}
	if sent != size {
		t.Errorf("the cluster has read %.0f bytes for an image of %d bytes", sent, size)
	}

	pull := func(from *testenv.Node) {
		t.Helper()
		out := filepath.Join(t.TempDir(), "pulled")
		commandRunner{t: t, endpoint: from.URL("")}.mustRun("pull", "-q", "pushed", out)
		checkEqualFiles(t, file, out)
	}
	pull(nodes[1])
	nodes[1].Kill()
	pull(nodes[2])
	nodes[1].Start()
	pull(nodes[1])
}
