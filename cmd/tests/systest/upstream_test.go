package systest

import (
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
)

// upstreamGlance is a real Glance with a Keystone behind a proxy that counts the image data.
type upstreamGlance struct {
	*throttlingProxy
	glance   string // host:port of the Glance
	dsn      string // of its database
	folder   string // of its store
	keystone *testenv.KeystoneServer
}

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
