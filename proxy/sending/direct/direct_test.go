package direct

import (
	"encoding/json"
	"maps"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
)

func network(prefix, zone string) Network {
	return Network{Prefix: netip.MustParsePrefix(prefix), Zone: zone}
}

func TestClientGetsNodeOfItsZone(t *testing.T) {
	networks := []Network{
		network("10.0.0.0/8", "a"), network("10.2.0.0/16", "b"), network("10.3.0.0/16", "gone"), network("10.4.0.0/16", "edge"),
		network("2001:db8::/32", ""),
	}
	for client, want := range map[string]string{
		"10.1.0.1": "https://n0:443", "10.2.0.1": "https://n1:443", "10.3.0.1": "unknown_zone", "10.4.0.1": "https://n2:443",
		"192.0.2.1": "other_network", "2001:db8::1": "https://n1:443", // any zone: n0 is busier, and only its own zone reaches n2
	} {
		c := newCluster(networks, "a", "b", "edge")
		c.nodes[0].offer.Load, c.nodes[1].offer.Load, c.nodes[2].node.Edge = 2, 1, true
		if got := c.nodes[0].choose(t, from(client)); got != want && c.skipped()[want] != 1 {
			t.Errorf("%s gets %q %v, want %q", client, got, c.skipped(), want)
		}
	}
}

func TestTokenReachesOnlySafeTargets(t *testing.T) {
	remote, plain, unknown := from("10.1.0.1"), from("10.1.0.1"), from("10.1.0.1")
	plain.Scheme, unknown.Scheme = HTTP, ""
	besideProxy := from("127.0.0.1")
	local := besideProxy
	local.Proxy = local.Client
	offer := func(http, https string) Offer { return Offer{Auth: "keystone", HTTP: http, HTTPS: https, Issuer: "ca"} }
	both, onlyPlain, trusted := offer("a:80", "a:443"), Offer{Auth: "keystone", HTTP: "a:80"}, offer("127.0.0.1:80", "a:443")
	trusted.Trusted = true
	for name, c := range map[string]struct {
		download Download
		scheme   string // of the network
		offer    Offer
		local    bool
		want     string // an endpoint or a reason
	}{
		"TLS to TLS":                   {remote, "", both, false, "https://a:443"},
		"TLS to plain":                 {remote, "", onlyPlain, false, "no_tls"},
		"TLS to a wrong certificate":   {remote, "", offer("a:80", ""), false, "unusable_certificate"},
		"the header wins":              {remote, HTTP, both, false, "https://a:443"},
		"the header wins, no TLS":      {remote, HTTP, onlyPlain, false, "no_tls"},
		"unknown":                      {unknown, "", both, false, "unknown_scheme"},
		"unknown, with a trusted CA":   {unknown, "", trusted, false, "https://a:443"},
		"unknown, plain by the entry":  {unknown, HTTP, both, false, "http://a:80"},
		"unknown, TLS by the entry":    {unknown, HTTPS, both, false, "https://a:443"},
		"plain to plain":               {plain, HTTPS, both, false, "http://a:80"},
		"plain to TLS":                 {plain, "", offer("127.0.0.1:80", "a:443"), false, "only_tls"},
		"plain to TLS of a trusted CA": {plain, "", trusted, false, "https://a:443"},
		"plain to TLS by the entry":    {plain, HTTPS, offer("127.0.0.1:80", "a:443"), false, "https://a:443"},
		"target trusts headers":        {remote, "", Offer{HTTPS: "a:443", Issuer: "ca"}, false, "no_target"},
		"target checks nobody":         {remote, "", Offer{Auth: "none", HTTPS: "a:443", Issuer: "ca"}, false, "no_target"},
		"loopback for a remote client": {remote, "", offer("", "[::1]:443"), true, "no_address"},
		"loopback by name":             {remote, "", offer("", "LocalHost.:443"), true, "no_address"},
		"loopback as IPv6":             {remote, "", offer("", "[::ffff:127.0.0.1]:443"), true, "no_address"},
		"loopback of a remote proxy":   {besideProxy, "", offer("", "127.0.0.1:443"), true, "no_address"},
		"loopback of a remote node":    {local, "", offer("", "127.0.0.1:443"), false, "no_address"},
		"all on one machine":           {local, "", offer("", "127.0.0.1:443"), true, "https://127.0.0.1:443"},
		"no host":                      {remote, "", offer("", ":443"), false, "no_address"},
		"all addresses":                {remote, "", offer("", "0.0.0.0:443"), false, "no_address"},
	} {
		cl := newCluster([]Network{{Prefix: everybody[0].Prefix, Scheme: c.scheme}}, "", "")
		cl.nodes[0].offer, cl.nodes[1].offer, cl.nodes[1].node.Local = Offer{}, c.offer, c.local
		if got := cl.nodes[0].choose(t, c.download); got != c.want && cl.skipped()[c.want] != 1 {
			t.Errorf("%s: %q %v, want %q", name, got, cl.skipped(), c.want)
		}
	}
	cl := newNodes(2)
	cl.nodes[0].cfg.Auth, cl.nodes[1].offer.Auth = "", ""
	if got := cl.nodes[0].choose(t, remote); got != "" {
		t.Errorf("nodes that trust headers redirect to %s", got)
	}
}

// No client has reached a node yet, and the nodes learn it at different times.
func TestFirstStormSpreadsEvenly(t *testing.T) {
	for name, next := range map[string]func() Download{"hypervisors": nova, "one address": behindNAT} {
		for _, travel := range []time.Duration{time.Millisecond, 400 * time.Millisecond} {
			for _, pause := range []time.Duration{0, 5 * time.Millisecond, 300 * time.Millisecond} {
				synctest.Test(t, func(t *testing.T) {
					c := newNodes(4)
					c.travel = travel
					s := c.storm(t, 48, pause, next)
					for _, n := range c.nodes {
						if got := s.from[n.node.ID]; got < 10 || got > 14 || s.from[viaBalancer] > 0 || s.slowest > 3*travel+time.Second/8 {
							t.Fatalf("%s, %s on the way, %s apart: %+v", name, travel, pause, s)
						}
					}
				})
			}
		}
	}
}

func TestStormSpreadsByLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newNodes(3)
		c.nodes[0].offer.Load, c.nodes[1].offer.Load = 50, 4
		want := map[string]int{"n1": 8, "n2": 12}
		if s := c.storm(t, 20, 5*time.Millisecond, behindNAT); !maps.Equal(s.from, want) {
			t.Errorf("busy nodes get %v", s.from)
		}
	})
}

// Other nodes fill the best target while its offer travels.
func TestTargetThatHasBecomeBusyDeclines(t *testing.T) {
	nodes := newNodes(3).nodes
	nodes[0].offer.Load, nodes[2].offer.Load = 100, 3
	offers := 0
	nodes[1].cfg.Offer = func() Offer {
		o := nodes[1].offer
		o.Load = 5 * offers
		offers++
		return o
	}
	if got := nodes[0].choose(t, nova()); got != "https://n2:443" {
		t.Errorf("the client gets %s", got)
	}
	if expected := len(nodes[1].target.announced); expected != 0 {
		t.Errorf("the node that has declined expects %d downloads", expected)
	}
}

func TestSilentNodeIsNotChosenAndDelaysFewClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newNodes(2)
		c.nodes[0].offer.Load, c.nodes[1].hangs = 100, true
		for _, want := range []time.Duration{answerTime, 0} {
			start := time.Now()
			target, _ := c.nodes[0].Choose(t.Context(), nova())
			if target.Endpoint != "https://n0:443" || time.Since(start) != want {
				t.Errorf("%q after %s, want n0 after %s", target.Endpoint, time.Since(start), want)
			}
			c.nodes[0].Arrive(target.Ticket)(true)
		}
		c.nodes[1].hangs = false
		time.Sleep(silenceTime)
		if got := c.nodes[0].choose(t, nova()); got != "https://n1:443" {
			t.Errorf("after its return, n1 is not chosen, but %q", got)
		}
	})
}

func TestQuestionWithoutClientGetsNoOffer(t *testing.T) {
	n := newNodes(1).nodes[0]
	text, err := n.Answer(t.Context(), []byte(`{"ticket": "0123456789abcdef", "announce": true}`))
	testkit.Must(t, err)
	var o Offer
	if err := json.Unmarshal(text, &o); err != nil || o != (Offer{}) {
		t.Errorf("the answer is %s", text)
	}
}

func TestFloodOfLinksNeedsBoundedMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNodes(1).nodes[0]
		refusers := map[netip.Addr]bool{}
		for i := range maxAnnouncements + 10 {
			client := netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)})
			n.target.announce(&path{Network: netip.PrefixFrom(client, 32)}, question{Client: client, Link: true})
			remember(&refusers, client, true)
		}
		if a, p := len(n.target.announced), len(n.target.paths); a != maxAnnouncements || p != maxPaths || len(refusers) != maxClients {
			t.Errorf("%d announcements, %d paths, %d clients", a, p, len(refusers))
		}
	})
}

func TestOnlyKnownClientsFollow(t *testing.T) {
	o := Rules{Clients: []string{"wget", "tool/2.0"}}
	for agent, want := range map[string]bool{
		"python-glanceclient": true, "Wget/1.21.3": true, "tool/2.0": true,
		"ironic/26.0 openstacksdk/4.20.0 keystoneauth1/5.12.0 python-requests/2.32.4 CPython/3.14.0": true,
		"": false, "curl/7.88.1": false, "Go-http-client/1.1": false, "tool/1.0": false, "no-openstacksdk/1": false,
	} {
		if o.follows(agent) != want {
			t.Errorf("%q: want %v", agent, want)
		}
	}
}

func TestMistakeIsShownUntilADownloadWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newNodes(1)
		unknown, hidden := nova(), nova()
		unknown.Scheme, hidden.Client = "", netip.Addr{}
		for _, wrong := range []Download{unknown, hidden} {
			c.download(t, wrong)
			c.download(t, from("2001:db8::1")) // another network proves no repair
			if len(c.problems()) != 1 {
				t.Errorf("after %+v: %q", wrong, c.problems())
			}
			if c.download(t, nova()); len(c.problems()) != 0 {
				t.Errorf("after the repair: %q", c.problems())
			}
		}
		c.download(t, unknown)
		if time.Sleep(problemTime); len(c.problems()) != 0 {
			t.Errorf("much later: %q", c.problems())
		}
	})
}

func TestEachRemedyWithPlainSchemeWarnsOfTokens(t *testing.T) {
	for _, s := range NewTally().Counts().Skipped {
		if strings.Contains(s.Remedy, "scheme: http ") != strings.Contains(s.Remedy, "tokens travel unencrypted") {
			t.Errorf("%s: %s", s.Name, s.Remedy)
		}
	}
}
