//go:build servers

package fetch

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// glanceRules prints the decisions of Glance. The second program argument is a file with the cases.
const glanceRules = `
import json, socket, sys
from glance.common import utils
from oslo_config import cfg
names = {"AllowedSchemes": "allowed_schemes", "DisallowedSchemes": "disallowed_schemes", "AllowedHosts": "allowed_hosts",
         "DisallowedHosts": "disallowed_hosts", "AllowedPorts": "allowed_ports", "DisallowedPorts": "disallowed_ports"}
cfg.CONF([])
# Glance would ask the DNS server of the machine for a spelling such as 0x7f000001.
def resolve(host, port):
    if host.lower() != "localhost.":
        raise socket.gaierror(socket.EAI_NONAME, "unknown name")
    return socket.getaddrinfo("127.0.0.1", port)
utils.socket.getaddrinfo = resolve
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
	for _, now := range [][]net.IP{{net.IPv4(127, 0, 0, 1)}, {net.IPv4(127, 0, 0, 2), net.IPv4(127, 0, 0, 3)}, {}} {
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
