//go:build servers

package cluster

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// cachedBytes returns the size of a node's cache.
func cachedBytes(t *testing.T, n *testenv.Node) float64 {
	t.Helper()
	return nodetest.ReadMetric(t, n, `glimpse_cache_bytes{tier="memory"}`) +
		nodetest.ReadMetric(t, n, `glimpse_cache_bytes{tier="disk"}`)
}

// The cache API and glimpse cache apply to all nodes, and an image that they list can be read
// without the image store.
func TestCacheAPIAppliesToAllNodes(t *testing.T) {
	t.Parallel()
	dsn, store := testenv.MariaDB(t), t.TempDir()
	smallExtents(t, testenv.Binary(t), dsn)
	first := testenv.MemberSettings(t, "n1", dsn, "", store)
	disk := []string{"cache.disk.path=disk", "cache.disk.size=1GiB", "cache.warm=[{tag: golden}]"}
	n1 := testenv.Glimpse(t, append(first, disk...)...)
	n2 := testenv.Glimpse(t, append(testenv.MemberSettings(t, "n2", dsn, strings.TrimPrefix(first[1], "listen.gossip="), store), disk...)...)
	nodetest.WaitForCluster(t, n1, n2)
	run := func(args ...string) string {
		t.Helper()
		return testenv.Run(t, nil, testenv.Binary(t), append(append([]string{"cache"}, args...), n1.Args()...)...)
	}
	isListed := func(n *testenv.Node, id string) bool {
		code, body := nodetest.On(t, n.API).Text("GET", "/v2/cache", "")
		if code != 200 {
			t.Fatal(code, body)
		}
		return strings.Contains(body, fmt.Sprintf(`"image_id":%q`, id))
	}

	data := testkit.DataBytes(t, 24<<20+5)
	file := filepath.Join(t.TempDir(), "image")
	testkit.Must(t, os.WriteFile(file, data, 0o600))
	id := nodetest.On(t, n1.API).Create("x", "raw")
	nodetest.On(t, n1.API).Upload(id, file)
	run("remove", "--all")
	isEmpty := func() bool { return cachedBytes(t, n1)+cachedBytes(t, n2) == 0 }
	testkit.WaitUntil(t, "empty caches", isEmpty)
	if isListed(n2, id) {
		t.Error("the image is listed, but the caches are empty")
	}

	run("queue", id)
	testkit.WaitUntil(t, "a cached image", func() bool { return isListed(n2, id) })
	db := nodetest.OpenDatabase(t, dsn)
	for i, machine := range [][]string{n1.Args(), {"--set", "registry.url=" + dsn, "--set", "data_dir=" + t.TempDir(), "--set", "listen.ops=127.0.0.1:1"}} {
		list := testenv.Run(t, nil, testenv.Binary(t), append([]string{"cache", "list"}, machine...)...)
		if !strings.Contains(list, id) || !strings.Contains(list, "cached") {
			t.Error(list)
		}
		for name, n := range map[string]*testenv.Node{"n1": n1, "n2": n2} {
			if strings.Contains(list, name) != (cachedBytes(t, n) > 0) { // one node can own all extents
				t.Errorf("%s has %.0f bytes: %s", name, cachedBytes(t, n), list)
			}
		}
		if out := testenv.Run(t, nil, testenv.Binary(t), append([]string{"cache", "prune"}, machine...)...); out != "removed the data of 0 deleted images, 0 B\n" {
			t.Error(out)
		}
		var rows int
		testkit.Must(t, db.QueryRowContext(t.Context(), "SELECT COUNT(*) FROM glimpse_cached_objects").Scan(&rows))
		if (rows > 0) != (i > 0) {
			t.Errorf("%d cached objects in the database after the commands of %d machines without a node", rows, i)
		}
	}
	run("pin", id)
	if list := run("list"); !strings.Contains(list, "pinned") {
		t.Error(list)
	}
	run("unpin", id)
	if list := run("list"); strings.Contains(list, "pinned") {
		t.Error(list)
	}
	fromStore := func() float64 {
		const name = `glimpse_origin_read_bytes_total{for="fill",store="main"}`
		return nodetest.ReadMetric(t, n1, name) + nodetest.ReadMetric(t, n2, name)
	}
	before := fromStore()
	for _, n := range []*testenv.Node{n1, n2} {
		if code, got := nodetest.On(t, n.API).Text("GET", "/v2/images/"+id+"/file", ""); code != 200 || !bytes.Equal([]byte(got), data) {
			t.Errorf("the listed image can't be read: %d, %d bytes", code, len(got))
		}
	}
	if n := fromStore() - before; n != 0 {
		t.Errorf("%.0f bytes of the listed image came from its store", n)
	}

	n2.Stop()
	if code, body := nodetest.On(t, n1.API).Text("DELETE", "/v2/cache/"+id, ""); code != 204 {
		t.Fatal(code, body)
	}
	if isListed(n1, id) {
		t.Error("the image is listed after its removal")
	}
	n2.Start()
	if b := cachedBytes(t, n2); b != 0 {
		t.Errorf("a node that was away during the removal still has %.0f bytes", b)
	}
	testkit.WaitUntil(t, "empty caches", isEmpty)

	if code, body := nodetest.On(t, n1.API).Text("PUT", "/v2/images/"+id+"/tags/golden", ""); code != 204 {
		t.Fatal(code, body)
	}
	testkit.WaitUntil(t, "a cached image after it has begun to match a rule", func() bool { return isListed(n1, id) })
}
