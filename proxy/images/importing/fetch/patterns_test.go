package fetch

import (
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"glimpse/backends/httpread"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func sendAll(s *fileServer, w http.ResponseWriter, r *http.Request, _ int) { s.send(w, r, -1) }

func TestPatternsMatchNamesBelowTheirDomain(t *testing.T) {
	allowing := Rules{
		AllowedHosts: []string{
			"*.Example.org.", "mirror*.example.net", "*.bücher.example", "*.0.0.1", "10.*", "*", "named.in.example.org",
			"*example.org", "*example.co.uk", "mirror*.internal",
		},
		DisallowedHosts: []string{"*.in.example.org", "secret.example.org"},
	}
	denying := Rules{DisallowedHosts: []string{"*.example.org"}}
	for _, c := range []struct {
		rules            Rules
		allowed, refused string
	}{
		{
			allowing, "a.example.org A.B.EXAMPLE.ORG. mirror7.example.net a.xn--bcher-kva.example named.in.example.org mirror1.internal",
			"example.org badexample.org a.example.org.example.com a.example.net mirror.a.example.net 10.0.0.1 10.example.com " +
				"secret.example.org a.in.example.org badexample.co.uk",
		},
		{denying, "example.org badexample.org", "a.example.org a.b.Example.org. -a.example.org a.ｅxample。org"},
	} {
		for hosts, want := range map[string]bool{c.allowed: true, c.refused: false} {
			for host := range strings.FieldsSeq(hosts) {
				err := c.rules.check(&url.URL{Scheme: "http", Host: host})
				if (err == nil) != want || err != nil && !strings.Contains(err.Error(), host) {
					t.Errorf("%s with %v: %v", host, c.rules.AllowedHosts, err)
				}
			}
		}
	}
}

// The proxy of this test answers by itself, so no packet goes to the addresses from the DNS server, even without the guard.
func TestPatternsAllowNoLocalAddress(t *testing.T) {
	server, dns := serve(t, 10, sendAll), testenv.FakeDNS(t, net.IPv4(127, 0, 0, 1))
	rules := Rules{AllowedHosts: []string{"*.example.test", "*.localhost", "named.example.org"}, DisallowedHosts: []string{"10.0.0.0/8"}}
	direct := New(rules, Limits{})
	defer direct.Close()
	_, err := read(t, direct, strings.Replace(server.URL, "127.0.0.1", "a.example.test", 1))
	if problem := checkError(err, `the host "a.example.test" has no address`); problem != "" || server.requests() > 0 {
		t.Errorf("without a proxy: %s, %d requests", problem, server.requests())
	}

	rules.Proxy = httpread.Proxy(server.URL)
	proxied := New(rules, Limits{})
	defer proxied.Close()
	for _, c := range []struct {
		host, addresses string
		isAllowed       bool
	}{
		{"a.example.test", "", true},
		{"a.example.test", "192.0.2.1", true},
		{"a.example.test", "127.0.0.1", false},
		{"ａ.example.test", "127.0.0.1", false},
		{"a.example.test", "169.254.0.1", false},
		{"a.example.test", "10.0.0.1", false},
		{"*.example.test", "127.0.0.1", false},
		{"-a.example.test", "127.0.0.1", false},
		{"a.localhost", "", false},
		{"Bücher.example.test", "", true},
		{"a。example.test", "", false}, // the proxy would get a name beside example.test
		{"named。example.org", "", false},
	} {
		if dns.SetAddresses(); c.addresses != "" {
			dns.SetAddresses(net.ParseIP(c.addresses))
		}
		before, uri := server.requests(), "http://"+c.host+"/a"
		_, err := read(t, proxied, uri)
		if (err == nil) != c.isAllowed || (server.requests() > before) != c.isAllowed || (proxied.Check(uri) == nil) != c.isAllowed {
			t.Errorf("%+v: %v, %v", c, err, proxied.Check(uri))
		}
	}
}

func TestCachesAreAskedForCurrentFile(t *testing.T) {
	mirror := serve(t, 10, sendAll)
	redirector := serve(t, 0, func(_ *fileServer, w http.ResponseWriter, r *http.Request, _ int) {
		http.Redirect(w, r, mirror.URL, http.StatusMovedPermanently)
	})
	_, err := read(t, newClient(t, Limits{}), redirector.URL)
	testkit.Must(t, err)
	for _, s := range []*fileServer{redirector, mirror} {
		if s.headers[0].Get("Cache-Control") != "no-cache" {
			t.Errorf("got %v", s.headers[0])
		}
	}
}
