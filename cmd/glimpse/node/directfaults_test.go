package node

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/cmd/glimpse/ops/status"
	"glimpse/registry/base/pemfile"
)

// boot downloads a file through the load balancer, as a hypervisor with this CA. It returns who has sent the data, or "nobody".
func (u apiUser) boot(file, ca string) string {
	u.t.Helper()
	a := u.send("GET", file, "")
	if a.code == 200 {
		return "balancer"
	}
	trust, err := pemfile.ClientTLS(ca, "", "")
	testkit.Must(u.t, err)
	q, err := http.NewRequestWithContext(u.t.Context(), "GET", a.header.Get("Location"), nil)
	testkit.Must(u.t, err)
	resp, err := (&http.Transport{TLSClientConfig: trust, DisableKeepAlives: true}).RoundTrip(q)
	if err != nil {
		return "nobody"
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != 200 {
		u.t.Fatalf("the target answers %d, %v", resp.StatusCode, err)
	}
	return "node"
}

func (r *testNode) retryDirectDownloads() {
	r.t.Helper()
	apiUser{t: r.t, url: "http://" + r.ops.ln.Addr().String()}.expect(200, "POST", opsapi.DirectRetryPath, "{}")
}

func TestUnreachableNodeFailsNoDownload(t *testing.T) {
	t.Parallel()
	closed := startNode(t, discardLog(), append(slices.Clone(redirectLocalClients), "cluster.advertise.api="+testenv.FreeAddress(t))...)
	file, nova := closed.user().upload("", "data")+"/file", closed.user().throughProxy("http")
	if first, second := nova.boot(file, ""), nova.boot(file, ""); first != "nobody" || second != "balancer" {
		t.Errorf("the first attempt gets data from %s, its repetition from %s", first, second)
	}
	closed.waitFor("ops/status.json", 200, "the client 127.0.0.9 did not arrive")
	closed.waitFor("ops/metrics", 200, `glimpse_direct_withdrawn{cause="unreachable",network="127.0.0.0/8"} 1`)

	open := startNode(t, discardLog(), append(slices.Clone(redirectLocalClients), "listen.api="+testenv.FreeAddress(t))...)
	file, nova = open.user().upload("", "data")+"/file", open.user().throughProxy("http")
	for range 3 {
		if got := nova.boot(file, ""); got != "node" {
			t.Fatalf("without a firewall, %s sends the data", got)
		}
	}
	open.waitFor("ops/metrics", 200, "glimpse_direct_arrivals_total 3")
}

func TestUntrustedCertificateFailsOneDownload(t *testing.T) {
	t.Parallel()
	cert, key := testenv.Certificate(t)
	otherCA, _ := testenv.Certificate(t)
	dir := t.TempDir()
	sets := append(slices.Clone(redirectLocalClients),
		"data_dir="+dir, "listen.tls.address="+testenv.FreeAddress(t), "listen.tls.cert="+cert, "listen.tls.key="+key)
	n := startNode(t, discardLog(), sets...)
	file := n.user().upload("", "data") + "/file"
	if got := n.user().throughProxy("https").boot(file, otherCA); got != "nobody" {
		t.Fatalf("%s sends the data", got)
	}
	n.waitFor("ops/status.json", 200, "did not trust its certificate")
	n.drain()
	<-n.stopped
	if _, err := os.Stat(filepath.Join(dir, datadir.DirectFile)); err != nil {
		t.Fatal(err)
	}

	n = startNode(t, discardLog(), sets...)
	second := n.user().throughProxy("https").with("X-Forwarded-For", "127.0.0.10")
	if got := second.boot(file, otherCA); got != "balancer" {
		t.Errorf("after a restart, %s sends the data", got)
	}
	n.retryDirectDownloads()
	if got := second.boot(file, cert); got != "node" {
		t.Errorf("after the repair, %s sends the data", got)
	}
}

func TestPlainClientsGetTLSOnlyWithReasonForTrust(t *testing.T) {
	t.Parallel()
	cert, key := testenv.Certificate(t)
	otherCA, _ := testenv.Certificate(t)
	for set, want := range map[string]string{
		"log.level=info":                                               "balancer",
		"auth.keystone.cafile=" + otherCA:                              "balancer",
		"auth.keystone.cafile=" + cert:                                 "node",
		"api.direct_downloads=[{network: 127.0.0.0/8, scheme: https}]": "node",
	} {
		n := startNode(t, discardLog(), append(slices.Clone(redirectLocalClients),
			"listen.tls.address="+testenv.FreeAddress(t), "listen.tls.cert="+cert, "listen.tls.key="+key, set)...)
		if got := n.user().throughProxy("").boot(n.user().upload("", "data")+"/file", cert); got != want {
			t.Errorf("with %s, %s sends the data", set, got)
		}
	}
}

func TestStatusNamesMistakesOfDirectDownloads(t *testing.T) {
	t.Parallel()
	const remote = "api.direct_downloads=[{network: 192.0.2.0/24}]"
	for name, c := range map[string]struct {
		sets, headers []string
		want          string // "": no problem
	}{
		"no trusted proxy":   {[]string{"log.trusted_proxies=[]"}, nil, "through 127.0.0.1 are not redirected, because log.trusted_proxies"},
		"virtual address":    {[]string{"log.trusted_proxies=[127.0.0.10/32]"}, nil, "through 127.0.0.1 are not redirected, because log.trusted"},
		"no X-Forwarded-For": {nil, []string{"X-Forwarded-For", ""}, "through 127.0.0.1 are not redirected, because the load balancer does not"},
		"unknown scheme":     {nil, []string{"X-Forwarded-Proto", ""}, "otherwise their tokens travel unencrypted"},
		"misspelt zone":      {[]string{"api.direct_downloads=[{network: 127.0.0.0/8, zone: rack1}]"}, nil, "(zone rack1)"},
		"TLS only in front":  {nil, []string{"X-Forwarded-Proto", "https"}, "set listen.tls"},
		"Kolla's TLS proxy":  {[]string{remote, "log.trusted_proxies=[192.0.2.0/24]"}, []string{"X-Forwarded-For", "192.0.2.7"}, "glance_tls_proxy"},

		"another network":            {[]string{remote}, nil, ""},
		"another network, no proxy":  {[]string{remote, "log.trusted_proxies=[]"}, nil, ""},
		"another program":            {[]string{"log.trusted_proxies=[]"}, []string{"User-Agent", "curl/8.0"}, ""},
		"client that knows the node": {[]string{"log.trusted_proxies=[127.0.0.10/32]"}, []string{"X-Forwarded-For", ""}, ""},
		"the feature is off":         {[]string{"api.direct_downloads=[]"}, []string{"X-Forwarded-For", ""}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t, discardLog(), slices.Concat(redirectLocalClients, c.sets)...)
			n.user().throughProxy("http").with(c.headers...).expect(200, "GET", n.user().upload("", "data")+"/file", "")
			_, text := n.get("ops/status.json")
			var r status.Report
			testkit.Must(t, json.Unmarshal([]byte(text), &r))
			found := slices.DeleteFunc(r.Problems, func(p status.Problem) bool { return !strings.Contains(p.Text, "redirect") })
			if c.want == "" && len(found) > 0 || c.want != "" && (len(found) != 1 || !strings.Contains(found[0].Text, c.want)) || !r.Works {
				t.Errorf("problems %+v, want %q", found, c.want)
			}
		})
	}
}

func TestSchemeOfEntryReplacesOnlyAMissingHeader(t *testing.T) {
	n := startNode(t, discardLog(), redirectLocalClients[0], "api.direct_downloads=[{network: 127.0.0.0/8, scheme: http}]")
	file := n.user().upload("", "data") + "/file"
	n.user().throughProxy("https").expect(200, "GET", file, "")
	n.user().throughProxy("").expect(307, "GET", file, "")
}
