package systest

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// directSettings redirect the clients on this machine, which is also their proxy.
var directSettings = []string{"log.trusted_proxies=[127.0.0.1/32]", "api.direct_downloads=[{network: 127.0.0.0/8}]"}

// askThroughProxy sends the request of a glanceclient as a load balancer does, and follows no redirect. changes replace
// its headers, and "" removes one.
func askThroughProxy(t *testing.T, method, url string, changes ...string) (code int, location string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	testkit.Must(t, err)
	r.Header = http.Header{"User-Agent": {"python-glanceclient"}, "X-Forwarded-For": {"127.0.0.9"}, "X-Forwarded-Proto": {"http"}}
	for i := 0; i < len(changes); i += 2 {
		r.Header[changes[i]] = strings.Split(changes[i+1], "\n")
		if changes[i+1] == "" {
			r.Header.Del(changes[i])
		}
	}
	resp, err := http.DefaultTransport.RoundTrip(r)
	testkit.Must(t, err)
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	testkit.Must(t, err)
	return resp.StatusCode, resp.Header.Get("Location")
}

func TestDownloadsGoPastLoadBalancer(t *testing.T) {
	t.Parallel()
	const size = 100_000
	central, file := testenv.Glimpse(t, directSettings...), filepath.Join(t.TempDir(), "image")
	nodes := startUpstreamCluster(t, central.URL(""), directSettings...)
	random(t, file, size)
	id, empty := on(t, central.API).create("direct", "raw"), on(t, central.API).create("queued", "raw")
	on(t, central.API).upload(id, file)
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
			code, location := askThroughProxy(t, c.method, n.URL(c.path), c.headers...)
			if code != c.want {
				t.Errorf("request %d, %v: %d, want %d", i, c, code, c.want)
			}
			if code != 307 {
				continue
			}
			if code, _ := askThroughProxy(t, "GET", location, c.headers...); code != 200 && code != 206 {
				t.Errorf("request %d: %d from %s", i, code, location)
			}
		}
	}
	testkit.WaitUntil(t, "the bytes are counted", func() bool { return readMetric(t, central, "glimpse_direct_bytes_total") == 2*size+5 })
	if out := testenv.Run(t, nil, testenv.Binary(t), append([]string{"top", "--once"}, central.Args()...)...); !strings.Contains(out, "195 KiB went past") {
		t.Errorf("glimpse top: %s", out)
	}

	// The gossip does not know yet that a node is dead.
	nodes[2].Kill()
	targets := map[string]bool{}
	testkit.WaitUntil(t, "both living nodes are chosen", func() bool {
		for _, n := range nodes[:2] {
			if _, location := askThroughProxy(t, "GET", n.URL(path)); location != "" {
				target, _, _ := strings.Cut(location, "/v2/")
				targets[target] = true
				askThroughProxy(t, "GET", location)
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
			sets := append([]string{"listen.tls.address=" + address, "listen.tls.cert=" + cert, "listen.tls.key=" + key}, directSettings...)
			n := testenv.Glimpse(t, append(sets, c.more...)...)
			id := on(t, n.API).create("direct", "raw")
			on(t, n.API).upload(id, cert)
			code, location := askThroughProxy(t, "GET", n.URL("/v2/images/"+id+"/file"), "X-Forwarded-Proto", "https")
			if code != c.want || code == 307 && !strings.HasPrefix(location, "https://"+address+"/v2/images/"+id+"/file?") {
				t.Errorf("%d to %q, want %d", code, location, c.want)
			}
		})
	}
}
