package imageapi

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/base/pause"
)

// virtualHost is one listener of a virtualCloud.
type virtualHost struct {
	id     string
	rtt    time.Duration
	busy   time.Duration // before each answer
	status int
	tls    *tls.Config
	aside  bool
	drops  bool // a firewall drops the packets
}

// virtualCloud has a load balancer at lb:80 and lb:443. Its nodes a1, a2, b1 and b2 have the same ports.
type virtualCloud struct {
	t      *testing.T
	hosts  map[string]*virtualHost
	ca     testkit.Certificate
	list   string
	checks atomic.Int64
	dials  atomic.Int64
	query  atomic.Value // of the last request for the list
}

const (
	inZoneB     = `"caller": {"proxied": true, "direct": true, "zone": "b"}`
	withoutZone = `"caller": {"proxied": true}`
	notProxied  = `"caller": {}`
)

func listedNode(id string) string {
	return fmt.Sprintf(`{"id": %q, "zone": %q, "api": "%[1]s:80", "api_tls": "%[1]s:443"}`, id, id[:1])
}

func newVirtualCloud(t *testing.T, caller string) *virtualCloud {
	c := &virtualCloud{t: t, hosts: map[string]*virtualHost{}, ca: testkit.SelfSigned(t, "ca", testkit.AsCA)}
	for i, name := range []string{"lb", "a1", "a2", "b1", "b2"} {
		id, rtt := strings.Replace(name, "lb", "a1", 1), time.Millisecond+time.Duration(i)*time.Microsecond
		cert := c.ca.Issue(name, func(c *x509.Certificate) { c.DNSNames = []string{name} })
		c.hosts[name+":80"] = &virtualHost{id: id, rtt: rtt, status: http.StatusOK}
		c.hosts[name+":443"] = &virtualHost{id: id, rtt: rtt, status: http.StatusOK, tls: cert.TLS()}
	}
	c.list = fmt.Sprintf(`{%s, "self": %s, "nodes": [%s, %s, %s]}`,
		caller, listedNode("a1"), listedNode("a2"), listedNode("b1"), listedNode("b2"))
	return c
}

// change changes the listeners whose addresses begin with one of the prefixes.
func (c *virtualCloud) change(prefixes string, do func(*virtualHost)) {
	synctest.Wait() // for the dials that a search has given up
	for prefix := range strings.FieldsSeq(prefixes) {
		for address, h := range c.hosts {
			if strings.HasPrefix(address, prefix) {
				do(h)
			}
		}
	}
}

func dropPackets(h *virtualHost) { h.drops = true }

func (c *virtualCloud) dial(ctx context.Context, _, address string) (net.Conn, error) {
	c.dials.Add(1)
	h := c.hosts[address]
	switch {
	case h == nil:
		return nil, syscall.ECONNREFUSED
	case h.drops:
		return nil, errors.Join(pause.For(ctx, 5*time.Second), syscall.ETIMEDOUT)
	}
	if err := pause.For(ctx, h.rtt); err != nil {
		return nil, err
	}
	client, server := net.Pipe()
	if h.tls != nil {
		server = tls.Server(server, h.tls)
	}
	s := http.Server{ErrorLog: log.New(io.Discard, "", 0), ReadHeaderTimeout: time.Second}
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = pause.For(r.Context(), h.rtt+h.busy)
		if r.URL.Path != "/healthcheck" {
			c.query.Store(r.URL.RawQuery)
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprint(w, c.list)
			return
		}
		c.checks.Add(1)
		if r.Header.Get("X-Auth-Token") != "" {
			c.t.Errorf("%s has got a token before its proof", address)
		}
		w.Header().Set("X-Glimpse-Node", h.id)
		if h.aside {
			w.Header().Set("X-Glimpse-Aside", "true")
		}
		w.WriteHeader(h.status)
	})
	go s.Serve(&singleConnListener{conn: server})
	c.t.Cleanup(func() { client.Close() })
	return client, nil
}

func (c *virtualCloud) open(endpoint string) *Session {
	secure, err := trust{ca: c.ca.File()}.load()
	testkit.Must(c.t, err)
	s := &Session{Endpoint: endpoint, token: "secret", http: newHTTPClient(secure, c.dial)}
	s.http.Transport.(*http.Transport).Proxy = nil
	c.t.Cleanup(s.Close)
	return s
}

// sharing returns the URLs that share a download, and the time of the search.
func (c *virtualCloud) sharing(s *Session, zone string) (urls string, took time.Duration) {
	c.t.Helper()
	begin := time.Now()
	nodes, err := s.ListNodes(c.t.Context(), zone)
	testkit.Must(c.t, err)
	var uses []*NodeUse
	for _, n := range nodes {
		uses = append(uses, &NodeUse{Node: n})
	}
	for _, n := range (Choice[*NodeUse]{MaxNodes: 4}).Sharing(uses) {
		urls += " " + n.URL
	}
	return strings.TrimSpace(urls), time.Since(begin)
}

func TestClientGetsNodesOfItsZoneOrTheReason(t *testing.T) {
	const plain, secure = "http://lb:80", "https://lb:443"
	const plainB, secureB = "http://b1:80 http://b2:80", "https://b1:443 https://b2:443"
	replace := func(pairs ...string) func(*virtualCloud) {
		return func(c *virtualCloud) { c.list = strings.NewReplacer(pairs...).Replace(c.list) }
	}
	change := func(prefixes string, do func(*virtualHost)) func(*virtualCloud) {
		return func(c *virtualCloud) { c.change(prefixes, do) }
	}
	farA := change("lb a", func(h *virtualHost) { h.rtt *= 20 })
	busy := change("b2", func(h *virtualHost) { h.busy = time.Second })
	for name, c := range map[string]struct {
		endpoint, caller, zone string
		change                 func(*virtualCloud)
		want, why              string
	}{
		"HTTP":                    {plain, inZoneB, "", nil, plainB, ""},
		"HTTPS":                   {secure, inZoneB, "", nil, secureB, ""},
		"flag":                    {secure, inZoneB, "a", nil, "https://a1:443 https://a2:443", ""},
		"endpoint is a node":      {"https://a1:443", notProxied, "", nil, "https://a1:443 https://a2:443", ""},
		"balancer of one site":    {plain, withoutZone, "", nil, "http://a1:80 http://a2:80", ""},
		"balancer of all sites":   {plain, withoutZone, "", farA, plainB, ""},
		"nodes of 0.8.0":          {plain, notProxied, "b", replace("api_tls", "x"), plainB, ""},
		"advertised TLS listener": {secure, notProxied, "b", replace("api_tls", "x", ":80", ":443"), secureB, ""},
		"only TLS":                {plain, inZoneB, "", change("b1:80 b2:80", dropPackets), secureB, ""},
		"busy node":               {secure, inZoneB, "", busy, secureB, ""},
		"one node fails":          {secure, inZoneB, "", change("b1", dropPackets), "https://b2:443", ""},
		"advertised TLS proxy": {secure, inZoneB, "", func(c *virtualCloud) {
			replace(":443", ":9443", ":80", ":443")(c)
			c.hosts["b1:9443"] = &virtualHost{drops: true}
		}, secureB, ""},
		"responding node fails": {secure, inZoneB, "a", change("a1", dropPackets), "https://a2:443", ""},
		"site without TLS": {
			secure, withoutZone, "", replace(`"api_tls": "a`, `"x": "`),
			secure, `of the zone "a" can be used directly: the service lists no TLS`,
		},
		"unknown zone": {
			plain, inZoneB, "c", farA, plainB, `"c" can be used directly: the service lists none`,
		},
		"firewall": {
			secure, inZoneB, "", change("a b", dropPackets),
			secure, "passes https://lb:443: https://b1:443 does not answer",
		},
		"other server": {
			plain, inZoneB, "", change("a b", func(h *virtualHost) { h.id = "x" }),
			plain, "another server",
		},
		"stepped aside": {
			plain, inZoneB, "", change("b", func(h *virtualHost) { h.aside = true }),
			plain + " http://a1:80 http://a2:80", "b1:80 has stepped aside",
		},
		"out of service": {
			plain, inZoneB, "", change("a b", func(h *virtualHost) { h.status = 503 }),
			plain, "out of service",
		},
		"loopback": {
			plain, inZoneB, "", replace("api_tls", "x", `"api": "`, `"api": "[::1]:1", "x": "`),
			plain, "useless on other machines",
		},
		"other CA": {secure, inZoneB, "", func(c *virtualCloud) {
			other := testkit.SelfSigned(c.t, "other").TLS()
			c.change("a1:443 a2:443 b1:443 b2:443", func(h *virtualHost) { h.tls = other })
		}, secure, "add the CA of the nodes"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cloud := newVirtualCloud(t, c.caller)
				if c.change != nil {
					c.change(cloud)
				}
				s := cloud.open(c.endpoint)
				got, _ := cloud.sharing(s, c.zone)
				why := s.NodeObstacle()
				if got != c.want || (why == nil) != (c.why == "") || !strings.Contains(fmt.Sprint(why), c.why) {
					t.Errorf("got %s (%v), want %s (%s)", got, why, c.want, c.why)
				}
				if query := cloud.query.Load(); c.zone != "" && query != "zone="+c.zone {
					t.Errorf("the service can't list this zone first: %q", query)
				}
			})
		})
	}
}

func TestDroppedPacketsCostLittleTimeOnce(t *testing.T) {
	for _, endpoint := range []string{"http://lb:80", "https://lb:443"} {
		synctest.Test(t, func(t *testing.T) {
			c := newVirtualCloud(t, withoutZone)
			c.change("a b", dropPackets)
			s := c.open(endpoint)
			for _, limit := range []time.Duration{210 * time.Millisecond, time.Millisecond} {
				if got, took := c.sharing(s, ""); got != endpoint || took > limit || s.NodeObstacle() == nil {
					t.Errorf("%s after %v, want at most %v (%v)", got, took, limit, s.NodeObstacle())
				}
			}
			time.Sleep(silenceMemory)
			c.change("a b", func(h *virtualHost) { h.drops = false })
			if got, _ := c.sharing(s, ""); strings.Contains(got, "lb") {
				t.Errorf("without the firewall: %s", got)
			}
		})
	}
}

// 0.8.0 has needed two round trips for the list, and four for the health checks.
func TestFarClientKeepsItsNodes(t *testing.T) {
	for _, rtt := range []time.Duration{30 * time.Millisecond, 150 * time.Millisecond, 600 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			c := newVirtualCloud(t, inZoneB)
			c.change("lb a b", func(h *virtualHost) { h.rtt += rtt })
			if got, took := c.sharing(c.open("http://lb:80"), ""); got != "http://b1:80 http://b2:80" || took > 6*rtt {
				t.Errorf("round trip of %v: %s after %v", rtt, got, took)
			}
		})
	}
}

func TestOnlySearchInBackgroundWaitsForOtherZones(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVirtualCloud(t, inZoneB)
		c.change("a1", func(h *virtualHost) { h.rtt = 500 * time.Millisecond })
		c.change("a2", func(h *virtualHost) { h.busy = time.Second })
		s := c.open("http://lb:80")
		if _, took := c.sharing(s, ""); took > 210*time.Millisecond {
			t.Errorf("the list needs %v", took)
		}
		if nodes, err := s.SearchNodes(t.Context(), ""); len(nodes) != 5 {
			t.Errorf("%+v, %v", nodes, err)
		}
	})
}

func TestSingleNodeCostsNoHealthCheck(t *testing.T) {
	wants := map[string]string{notProxied: "http://lb:80", withoutZone: "http://lb:80", inZoneB: "http://b1:80"}
	for caller, want := range wants {
		synctest.Test(t, func(t *testing.T) {
			c := newVirtualCloud(t, caller)
			c.list = fmt.Sprintf(`{%s, "self": %s, "nodes": []}`, caller, listedNode("b1"))
			s := c.open("http://lb:80")
			got, _ := c.sharing(s, "")
			if got != want || s.NodeObstacle() != nil || (c.checks.Load() > 0) != (caller == inZoneB) {
				t.Errorf("%s: %s after %d health checks (%v)", caller, got, c.checks.Load(), s.NodeObstacle())
			}
		})
	}
}

func TestTLSEndpointNeverLeadsToPlainHTTP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVirtualCloud(t, inZoneB)
		c.change("a b", func(h *virtualHost) { h.tls = nil })
		s := c.open("https://lb:443")
		if got, _ := c.sharing(s, ""); got != s.Endpoint || len(s.FindLateNodes(t.Context(), time.Minute)) > 0 {
			t.Errorf("got %s", got)
		}
	})
}

func TestDataUsesConnectionOfHealthCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVirtualCloud(t, inZoneB)
		s := c.open("https://lb:443")
		c.sharing(s, "")
		testkit.Must(t, s.ReadSchema(t.Context(), "https://b1:443"))
		if n := c.dials.Load(); n != 5 {
			t.Errorf("%d connections to four nodes and the load balancer", n)
		}
	})
}

func TestProxyOfEnvironmentIsNoDetourAndNoProofOfConnection(t *testing.T) {
	for skipped, why := range map[string]string{"lb:80": "add the nodes to no_proxy", "": "does not answer"} {
		synctest.Test(t, func(t *testing.T) {
			c := newVirtualCloud(t, inZoneB)
			c.hosts["hangs:1"] = &virtualHost{busy: time.Minute, status: http.StatusBadGateway}
			c.list = strings.ReplaceAll(c.list, "api_tls", "x")
			s := c.open("http://lb:80")
			s.http.Transport.(*http.Transport).Proxy = func(r *http.Request) (proxy *url.URL, _ error) {
				switch r.URL.Host {
				case skipped:
				case "lb:80":
					proxy = &url.URL{Scheme: "http", Host: "lb:80"}
				default:
					proxy = &url.URL{Scheme: "http", Host: "hangs:1"}
				}
				return proxy, nil
			}
			got, took := c.sharing(s, "")
			reason := fmt.Sprint(s.NodeObstacle())
			if got != s.Endpoint || took > 210*time.Millisecond || !strings.Contains(reason, why) {
				t.Errorf("%s after %v (%s)", got, took, reason)
			}
		})
	}
}

func TestNodeNeedsTrustedCertificate(t *testing.T) {
	testkit.CheckServerTrust(t, func(url, caFile string, insecure bool) error {
		s, err := (&Session{}).through(route{trust: trust{ca: caFile, insecure: insecure}}, Login{})
		testkit.Must(t, err)
		defer s.Close()
		s.prepareNodeClient()
		if err := s.ReadSchema(t.Context(), url); StatusOf(err) == 0 {
			return err
		}
		return nil
	})
}

// A node would take an alert for the refusal of a redirected client.
func TestUntrustedNodeGetsNeitherRequestNorAlert(t *testing.T) {
	listener, err := tls.Listen("tcp", "127.0.0.1:0", testkit.SelfSigned(t, "node").TLS())
	testkit.Must(t, err)
	defer listener.Close()
	s := openSession(t, "https://127.0.0.1:1")
	s.prepareNodeClient()
	failed := make(chan error)
	go func() { failed <- s.ReadSchema(t.Context(), "https://"+listener.Addr().String()) }()
	conn, err := listener.Accept()
	testkit.Must(t, err)
	if err := conn.(*tls.Conn).HandshakeContext(t.Context()); err != nil {
		t.Errorf("the handshake has failed: %v", err)
	}
	if n, _ := conn.Read(make([]byte, 1)); n > 0 {
		t.Error("the node has got a request")
	}
	conn.Close()
	if err := <-failed; !errors.Is(err, ErrUntrusted) {
		t.Error(err)
	}
}

func TestPolicyThatHidesNodesLeavesEndpoint(t *testing.T) {
	const ofNode = "You are not authorized to complete list_nodes action."
	for text, isNode := range map[string]bool{ofNode: true, "Forbidden": false} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Openstack-Request-Id", "req-1")
			http.Error(w, text, http.StatusForbidden)
		}))
		t.Cleanup(server.Close)
		s := openSession(t, server.URL)
		nodes, err := s.ListNodes(t.Context(), "")
		serves, _ := s.ServesDisks(t.Context(), s.Endpoint)
		if err != nil || len(nodes) != 1 || serves != isNode || (s.NodeObstacle() != nil) != isNode {
			t.Errorf("%s: %+v, %v; disks: %v; obstacle: %v", text, nodes, err, serves, s.NodeObstacle())
		}
	}
}
