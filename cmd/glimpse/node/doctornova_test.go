package node

import (
	"fmt"
	"net/http/httptest"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/cmd/glimpse/ops/doctor"
	"glimpse/proxy/sending/direct"
)

// balance starts a load balancer that asks the nodes in turn, and sets these headers.
func (c *clinic) balance(headers map[string]string, nodes ...*testNode) (endpoint string) {
	var next atomic.Int64
	s := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: nodes[int(next.Add(1))%len(nodes)].api.Addr().String()})
		for name, value := range headers {
			r.Out.Header.Set(name, value)
		}
	}})
	c.t.Cleanup(s.Close)
	return s.URL
}

func forwardedAs(scheme string) map[string]string {
	return map[string]string{"X-Forwarded-For": "127.0.0.1", "X-Forwarded-Proto": scheme}
}

func (c *clinic) asNova(endpoint string, lines ...string) doctor.Report {
	text := "[glance]\nendpoint_override = " + endpoint + "\n" + strings.Join(lines, "\n")
	return doctor.ExamineHypervisor(c.t.Context(), writeTestFile(c.t, c.t.TempDir(), "nova.conf", text))
}

func directMember(sets ...string) []string {
	return slices.Concat([]string{inCluster, commonFolder, isShared}, redirectLocalClients, sets)
}

func TestDoctorOnHypervisorNamesMistakes(t *testing.T) {
	t.Parallel()
	c := newClinic(t)
	a := c.start("a", directMember()...)
	a.user().upload("", "data")
	if r := c.asNova(c.balance(forwardedAs("http"), a)); len(r.Findings) > 0 || !strings.Contains(fmt.Sprint(r.Tested), "this machine [a]") {
		t.Errorf("sound: %+v", r)
	}
	for text, headers := range map[string]map[string]string{
		"X-Forwarded-For":                  nil,
		"X-Forwarded-Proto":                {"X-Forwarded-For": "127.0.0.1"},
		"set listen.tls":                   forwardedAs("https"),
		"no network of api.direct_downloa": {"X-Forwarded-For": "192.0.2.1"},
	} {
		expectFinding(t, c.asNova(c.balance(headers, a)), diagnosis.DirectDownloadsFail, text)
	}
	expectFinding(t, c.asNova("http://"+testenv.FreeAddress(t)), doctor.NovaFails, "connection refused")
	expectFinding(t, c.asNova(a.user().url, "cafile = "+c.dir+"/none"), doctor.NovaFails, "/none")

	c.start("closed", directMember("cluster.advertise.api="+testenv.FreeAddress(t))...)
	c.start("copied", directMember("cluster.advertise.api="+a.api.Addr().String())...)
	suspicious := c.start("suspicious", directMember("log.trusted_proxies=[192.0.2.2/32]")...)
	r := c.asNova(c.balance(forwardedAs("http"), a, suspicious))
	for _, text := range []string{"[closed] this machine does not reach", "[copied] another server", "log.trusted_proxies lacks"} {
		expectFinding(t, r, diagnosis.DirectDownloadsFail, text)
	}
}

func TestDoctorNeitherConfirmsNorWithdrawsTarget(t *testing.T) {
	t.Parallel()
	c := newClinic(t)
	a := c.start("a", append(withCertificate(t, "127.0.0.1", year), redirectLocalClients...)...)
	a.user().upload("", "data")
	endpoint := c.balance(forwardedAs("https"), a)
	if r := c.asNova(endpoint, "cafile = "+a.config.Listen.TLS.Cert); len(r.Findings) > 0 {
		t.Errorf("with the CA: %+v", r)
	}
	if used := a.direct.Stats(); used != (direct.Stats{}) {
		t.Errorf("the probes were counted: %+v", used)
	}
	// A real client of this machine is on its way, so a failed handshake would count as its refusal.
	local := netip.MustParseAddr("127.0.0.1")
	d := direct.Download{Proxy: local, Client: local, ProxyIsTrusted: true, Scheme: direct.HTTPS, Link: true}
	if _, ok := a.direct.Choose(t.Context(), d); !ok {
		t.Fatal("the node is no target")
	}
	expectFinding(t, c.asNova(endpoint), diagnosis.DirectDownloadsFail, "[a] Nova would refuse the node")
	if w := a.direct.Withdrawals(); len(w) > 0 || len(a.direct.Problems()) > 0 {
		t.Errorf("withdrawn: %v", w)
	}
}
