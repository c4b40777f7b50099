package cluster

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

func TestDownloadsGoPastLoadBalancer(t *testing.T) {
	t.Parallel()
	const size = 100_000
	central, file := testenv.Glimpse(t, nodetest.DirectSettings...), filepath.Join(t.TempDir(), "image")
	nodes := nodetest.StartUpstreamCluster(t, central.URL(""), nodetest.DirectSettings...)
	nodetest.WriteRandom(t, file, size)
	id := nodetest.On(t, central.API).Create("direct", "raw")
	empty := nodetest.On(t, central.API).Create("queued", "raw")
	nodetest.On(t, central.API).Upload(id, file)
	path := "/v2/images/" + id + "/file"

	for _, n := range []*testenv.Node{central, nodes[0]} {
		for i, c := range []struct {
			want         int
			method, path string
			headers      []string
		}{
			{307, "GET", path, nil},
			{307, "GET", path, []string{"Range", "bytes=5-9"}},
			{307, "GET", path, []string{"X-Forwarded-For", "192.0.2.1\n127.0.0.9, 127.0.0.1"}},
			{200, "GET", path, []string{"X-Forwarded-For", "127.0.0.9\n192.0.2.1"}},
			{200, "GET", path, []string{"X-Forwarded-For", "127.0.0.9, unknown"}},
			{200, "GET", path, []string{"X-Forwarded-For", ""}},
			{200, "GET", path, []string{"X-Forwarded-Proto", ""}}, // the nodes have no TLS
			{200, "GET", path, []string{"X-Forwarded-Proto", "https, http"}},
			{200, "GET", path, []string{"Forwarded", `for=127.0.0.9;proto="https"`}},
			{200, "GET", path, []string{"User-Agent", "curl/8.0"}},
			{200, "GET", path, []string{"Via", "1.1 glimpse-0123456789abcdef"}},
			{200, "HEAD", path, nil},
			{416, "GET", path, []string{"Range", fmt.Sprint("bytes=", size, "-")}},
			{204, "GET", "/v2/images/" + empty + "/file", nil},
			{404, "GET", "/v2/images/00000000-0000-4000-8000-000000000000/file", nil},
		} {
			code, location := nodetest.AskThroughProxy(t, c.method, n.URL(c.path), c.headers...)
			if code != c.want {
				t.Errorf("request %d, %v: %d, want %d", i, c, code, c.want)
			}
			if code != 307 {
				continue
			}
			if code, _ := nodetest.AskThroughProxy(t, "GET", location, c.headers...); code != 200 && code != 206 {
				t.Errorf("request %d: %d from %s", i, code, location)
			}
		}
	}
	testkit.WaitUntil(t, "the bytes are counted", func() bool { return nodetest.ReadMetric(t, central, "glimpse_direct_bytes_total") == 2*size+5 })
	if out := testenv.Run(t, nil, testenv.Binary(t), append([]string{"top", "--once"}, central.Args()...)...); !strings.Contains(out, "195 KiB went past") {
		t.Errorf("glimpse top: %s", out)
	}

	// The gossip does not know yet that a node is dead.
	nodes[2].Kill()
	targets := map[string]bool{}
	testkit.WaitUntil(t, "both living nodes are chosen", func() bool {
		for _, n := range nodes[:2] {
			if _, location := nodetest.AskThroughProxy(t, "GET", n.URL(path)); location != "" {
				target, _, _ := strings.Cut(location, "/v2/")
				targets[target] = true
				nodetest.AskThroughProxy(t, "GET", location)
			}
		}
		return targets[nodes[0].URL("")] && targets[nodes[1].URL("")]
	})
	if len(targets) != 2 {
		t.Errorf("the targets are %v", targets)
	}
}

func TestOnlyNodesWithFittingCertificateGetClientsOfTLS(t *testing.T) {
	t.Parallel()
	cert, key := testenv.Certificate(t) // for 127.0.0.1
	for name, c := range map[string]struct {
		more []string
		want int
	}{
		"fitting":            {nil, 307},
		"another name":       {[]string{"cluster.advertise.api=localhost:1"}, 200},
		"client certificate": {[]string{"listen.tls.client_ca=" + cert}, 200},
	} {
		t.Run(name, func(t *testing.T) {
			address := testenv.FreeAddress(t)
			sets := append([]string{"listen.tls.address=" + address, "listen.tls.cert=" + cert, "listen.tls.key=" + key}, nodetest.DirectSettings...)
			n := testenv.Glimpse(t, append(sets, c.more...)...)
			id := nodetest.On(t, n.API).Create("direct", "raw")
			nodetest.On(t, n.API).Upload(id, cert)
			code, location := nodetest.AskThroughProxy(t, "GET", n.URL("/v2/images/"+id+"/file"),
				"X-Forwarded-Proto", "https")
			if code != c.want || code == 307 && !strings.HasPrefix(location, "https://"+address+"/v2/images/"+id+"/file?") {
				t.Errorf("%d to %q, want %d", code, location, c.want)
			}
		})
	}
}
