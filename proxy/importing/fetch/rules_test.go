package fetch

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

type ruleCase struct {
	Rules Rules
	URI   string
	Allow bool
}

// ruleCases use addresses and localhost only, so that the results need no DNS server.
var ruleCases = []ruleCase{
	{Rules{}, "http://10.0.0.1/image", true},
	{Rules{}, "http://192.168.1.1:9000/", true},
	{Rules{}, "", false},
	{Rules{}, "image", false},
	{Rules{}, "http:///image", false},
	{Rules{}, "http://127.0.0.1/", false},
	{Rules{}, "http://localhost/", false},
	{Rules{}, "http://169.254.169.254/latest/meta-data", false},
	{Rules{}, "http://[::1]/", false},
	{Rules{}, "http://[::ffff:127.0.0.1]/", false},
	{Rules{}, "http://[::ffff:a9fe:a9fe]/", false},
	{Rules{}, "http://[fe80::1]/", false},
	{Rules{}, "http://2130706433/", false},
	{Rules{}, "http://127.1/", false},
	{Rules{}, "http://10.1/", false},
	{Rules{}, "http://0177.0.0.1/", false},
	{Rules{}, "http://0x7f000001/", false},
	{Rules{AllowedHosts: []string{"127.0.0.1"}}, "http://127.0.0.1:8080/", true},
	{Rules{AllowedHosts: []string{"127.0.0.1"}}, "http://2130706433/", false},
	{Rules{AllowedHosts: []string{"127.0.0.1"}}, "http://10.0.0.1/", false},
	{Rules{AllowedHosts: []string{"localhost"}}, "http://LOCALHOST/", true},
	{Rules{AllowedHosts: []string{"10.0.0.1"}, DisallowedHosts: []string{"10.0.0.1"}}, "http://10.0.0.1/", true},
	{Rules{DisallowedHosts: []string{"10.0.0.1"}}, "http://10.0.0.1/", false},
	{Rules{DisallowedHosts: []string{"10.0.0.1"}}, "http://10.0.0.2/", true},
	{Rules{AllowedSchemes: []string{"https"}}, "http://10.0.0.1/", false},
	{Rules{AllowedSchemes: []string{"https"}}, "HTTPS://10.0.0.1/", true},
	{Rules{DisallowedSchemes: []string{"http"}}, "http://10.0.0.1/", false},
	{Rules{AllowedSchemes: []string{"http"}, DisallowedSchemes: []string{"http"}}, "http://10.0.0.1/", true},
	{Rules{AllowedSchemes: []string{"http", "https"}}, "file:///etc/passwd", false},
	{Rules{AllowedPorts: []int{80, 443}}, "http://10.0.0.1:80/", true},
	{Rules{AllowedPorts: []int{80, 443}}, "http://10.0.0.1:9292/", false},
	{Rules{AllowedPorts: []int{9292}}, "http://10.0.0.1/", true},
	{Rules{DisallowedPorts: []int{22}}, "http://10.0.0.1:22/", false},
	{Rules{DisallowedPorts: []int{22}}, "http://10.0.0.1:23/", true},
	{Rules{AllowedPorts: []int{22}, DisallowedPorts: []int{22}}, "http://10.0.0.1:22/", true},
}

func TestRulesHaveMeaningOfGlance(t *testing.T) {
	for _, c := range ruleCases {
		client := New(c.Rules, Limits{})
		if err := client.Check(c.URI); (err == nil) != c.Allow || err != nil && image.KindOf(err) != image.Invalid {
			t.Errorf("%q with %+v: %v", c.URI, c.Rules, err)
		}
	}
}

// glanceRules prints the decisions of Glance. The second program argument is a file with the cases.
const glanceRules = `
import json, sys
from glance.common import utils
from oslo_config import cfg
names = {"AllowedSchemes": "allowed_schemes", "DisallowedSchemes": "disallowed_schemes", "AllowedHosts": "allowed_hosts",
         "DisallowedHosts": "disallowed_hosts", "AllowedPorts": "allowed_ports", "DisallowedPorts": "disallowed_ports"}
cfg.CONF([])
results = []
for case in json.load(open(sys.argv[1])):
    for name, option in names.items():
        cfg.CONF.set_override(option, case["Rules"][name] or [], group="import_filtering_opts")
    results.append(utils.validate_uri(case["URI"]))
print(json.dumps(results))
`

func TestGlanceDecidesTheSame(t *testing.T) {
	testenv.NeedFile(t, "/usr/lib/python3/dist-packages/glance/common/utils.py")
	b, err := json.Marshal(ruleCases)
	file := filepath.Join(t.TempDir(), "cases")
	if err == nil {
		err = os.WriteFile(file, b, 0o600)
	}
	testkit.Must(t, err)
	var results []bool
	testkit.Must(t, json.Unmarshal([]byte(testenv.Run(t, nil, "/usr/bin/python3", "-c", glanceRules, file)), &results))
	for i, c := range ruleCases {
		if results[i] != c.Allow {
			t.Errorf("Glance allows %q with %+v: %v", c.URI, c.Rules, results[i])
		}
	}
}

func TestRulesApplyToRedirects(t *testing.T) {
	var target atomic.Pointer[string]
	secret := serve(t, 10, func(s *fileServer, w http.ResponseWriter, r *http.Request, _ int) { s.send(w, r, -1) })
	s := serve(t, 10, func(_ *fileServer, w http.ResponseWriter, r *http.Request, _ int) {
		http.Redirect(w, r, *target.Load(), http.StatusFound)
	})
	port := func(raw string) int {
		u, _ := url.Parse(raw)
		n, _ := net.LookupPort("tcp", u.Port())
		return n
	}
	c := New(Rules{AllowedHosts: []string{"127.0.0.1"}, AllowedPorts: []int{port(s.URL)}}, Limits{})
	defer c.Close()
	for to, want := range map[string]string{
		secret.URL + "/sesame":     "forbids this port",
		"http://localhost/sesame":  "forbids this host",
		"http://2130706433/sesame": "forbids this host",
		"file:///etc/sesame":       "not lead to an HTTP URL",
		s.URL + "/sesame":          "more than 5",
	} {
		target.Store(&to)
		_, err := read(t, c, s.URL)
		if problem := checkError(err, want); problem != "" {
			t.Errorf("%s: %s", to, problem)
		}
	}
	if secret.requests() > 0 {
		t.Error("a request reached a server with a forbidden port")
	}
}

func TestHeadersStayWithFirstServer(t *testing.T) {
	other := serve(t, 10, func(s *fileServer, w http.ResponseWriter, r *http.Request, _ int) { s.send(w, r, -1) })
	s := serve(t, 10, func(_ *fileServer, w http.ResponseWriter, r *http.Request, _ int) {
		http.Redirect(w, r, other.URL, http.StatusFound)
	})
	body, _, err := newClient(t, Limits{}).Open(t.Context(), secretURL(s.URL), http.Header{"X-Auth-Token": {"sesame"}})
	testkit.Must(t, err)
	body.Close()
	if s.headers[0].Get("X-Auth-Token") != "sesame" {
		t.Error("the first server got no token")
	}
	for name, values := range other.headers[0] {
		if strings.Contains(strings.Join(values, " "), "sesame") || strings.HasPrefix(strings.Join(values, " "), "Basic") {
			t.Errorf("the second server got %s", name)
		}
	}
}

// outsideServer listens on an address of this machine that is not loopback.
func outsideServer(t *testing.T) (ip net.IP, port string, hits *atomic.Int64) {
	t.Helper()
	ip = testenv.NonLoopbackAddress(t)
	l, err := net.Listen("tcp4", ":0")
	testkit.Must(t, err)
	hits = &atomic.Int64{}
	web := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		hits.Add(1)
		w.Header().Set("Connection", "close") // each request needs a new DNS query
		_, _ = w.Write([]byte("secret"))
	}))
	web.Listener.Close()
	web.Listener = l
	web.Start()
	t.Cleanup(web.Close)
	_, port, err = net.SplitHostPort(l.Addr().String())
	testkit.Must(t, err)
	return ip, port, hits
}

// The name has an allowed address when the import request is checked, and another address later.
func TestDNSRebindingIsBlocked(t *testing.T) {
	ip, port, hits := outsideServer(t)
	dns := testenv.FakeDNS(t, ip)
	c := New(Rules{}, Limits{})
	defer c.Close()
	uri := "http://rebind.example:" + port + "/image"
	if got, err := read(t, c, uri); err != nil || string(got) != "secret" {
		t.Fatalf("%q, %v", got, err)
	}
	if err := c.Check(uri); err != nil {
		t.Error(err)
	}
	for _, now := range [][]net.IP{{net.IPv4(127, 0, 0, 1)}, {net.IPv4(169, 254, 169, 254)}, {}} {
		dns.SetAddresses(now...)
		before := hits.Load()
		if _, err := read(t, c, uri); err == nil || hits.Load() != before {
			t.Errorf("%v: %v, %d requests", now, err, hits.Load()-before)
		}
		if problem := checkError(c.Check(uri), "no address that may be used here"); problem != "" {
			t.Errorf("%v: %s", now, problem)
		}
	}
}

func TestDeniedNetworksAreRefusedAfterDNSQuery(t *testing.T) {
	ip, port, hits := outsideServer(t)
	testenv.FakeDNS(t, ip)
	uri := "http://name.example:" + port + "/image"
	for _, denied := range []string{ip.String(), ip.String() + "/24", "::ffff:" + ip.String(), "::ffff:" + ip.String() + "/120"} {
		c := New(Rules{DisallowedHosts: []string{denied}}, Limits{})
		if _, err := read(t, c, uri); err == nil || hits.Load() > 0 {
			t.Errorf("%s: %v, %d requests", denied, err, hits.Load())
		}
		if err := c.Check(uri); err == nil {
			t.Errorf("%s: the URL passes the check", denied)
		}
		c.Close()
	}
}
