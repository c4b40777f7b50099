package direct

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// testNode is a service whose offer a test can change before it asks.
type testNode struct {
	*Service
	node  Node
	offer Offer
	hangs bool
}

// newCluster returns nodes n0, n1, ... with these zones. A question takes a millisecond.
func newCluster(networks []Network, zones ...string) (all []*testNode) {
	for i, zone := range zones {
		id := fmt.Sprint("n", i)
		n := &testNode{node: Node{ID: id, Zone: zone}, offer: Offer{Auth: "keystone", HTTP: id + ":80", HTTPS: id + ":443"}}
		n.Service = New(Config{
			Rules: Rules{Networks: networks}, Self: id, Zone: zone, Auth: "keystone",
			Offer: func() Offer { return n.offer },
			Nodes: func() (nodes []Node) {
				for _, other := range all {
					nodes = append(nodes, other.node)
				}
				return nodes
			},
			Ask: func(ctx context.Context, id string, question []byte) ([]byte, error) {
				other := all[slices.IndexFunc(all, func(n *testNode) bool { return n.node.ID == id })]
				if other.hangs {
					<-ctx.Done()
					return nil, errors.New("no answer")
				}
				time.Sleep(time.Millisecond)
				return other.Answer(ctx, question)
			},
		})
		all = append(all, n)
	}
	return all
}

var everybody = []Network{{Prefix: netip.MustParsePrefix("0.0.0.0/0")}}

func from(client string) Download {
	return Download{ImageID: "image", Client: netip.MustParseAddr(client), Proxy: netip.MustParseAddr("10.0.0.1")}
}

func (n *testNode) choose(t *testing.T, d Download) string {
	target, _ := n.Choose(t.Context(), d)
	return target.Endpoint
}

func TestClientGetsNodeOfItsZone(t *testing.T) {
	networks := []Network{
		{netip.MustParsePrefix("10.0.0.0/8"), "a"},
		{netip.MustParsePrefix("10.2.0.0/16"), "b"},
		{netip.MustParsePrefix("10.3.0.0/16"), "gone"},
		{netip.MustParsePrefix("10.4.0.0/16"), "edge"},
		{netip.MustParsePrefix("2001:db8::/32"), ""},
	}
	for client, want := range map[string]string{
		"10.1.0.1": "https://n0:443", "10.2.0.1": "https://n1:443", "10.3.0.1": "", "10.4.0.1": "https://n2:443",
		"192.0.2.1": "", "2001:db8::1": "https://n1:443", // any zone: n0 is busier, and only its own zone reaches n2
	} {
		nodes := newCluster(networks, "a", "b", "edge")
		nodes[0].offer.Load, nodes[1].offer.Load, nodes[2].node.Edge = 2, 1, true
		if got := nodes[0].choose(t, from(client)); got != want {
			t.Errorf("%s gets %q, want %q", client, got, want)
		}
	}
}

func TestTokenReachesOnlySafeTargets(t *testing.T) {
	remote, plain := from("10.1.0.1"), from("10.1.0.1")
	plain.Plain = true
	besideProxy := from("127.0.0.1")
	local := besideProxy
	local.Proxy = local.Client
	for name, c := range map[string]struct {
		download Download
		offer    Offer
		local    bool
		want     string
	}{
		"TLS or unknown, to TLS":       {remote, Offer{Auth: "keystone", HTTP: "a:80", HTTPS: "a:443"}, false, "https://a:443"},
		"TLS or unknown, to plain":     {remote, Offer{Auth: "keystone", HTTP: "a:80"}, false, ""},
		"plain to plain":               {plain, Offer{Auth: "keystone", HTTP: "a:80", HTTPS: "a:443"}, false, "http://a:80"},
		"plain only on loopback":       {plain, Offer{Auth: "keystone", HTTP: "127.0.0.1:80", HTTPS: "a:443"}, false, "https://a:443"},
		"target trusts headers":        {remote, Offer{HTTPS: "a:443"}, false, ""},
		"target checks nobody":         {remote, Offer{Auth: "none", HTTPS: "a:443"}, false, ""},
		"loopback for a remote client": {remote, Offer{Auth: "keystone", HTTPS: "[::1]:443"}, true, ""},
		"loopback by name":             {remote, Offer{Auth: "keystone", HTTPS: "LocalHost.:443"}, true, ""},
		"loopback as IPv6":             {remote, Offer{Auth: "keystone", HTTPS: "[::ffff:127.0.0.1]:443"}, true, ""},
		"loopback of a remote proxy":   {besideProxy, Offer{Auth: "keystone", HTTPS: "127.0.0.1:443"}, true, ""},
		"loopback of a remote node":    {local, Offer{Auth: "keystone", HTTPS: "127.0.0.1:443"}, false, ""},
		"all on one machine":           {local, Offer{Auth: "keystone", HTTPS: "127.0.0.1:443"}, true, "https://127.0.0.1:443"},
		"no host":                      {remote, Offer{Auth: "keystone", HTTPS: ":443"}, false, ""},
		"all addresses":                {remote, Offer{Auth: "keystone", HTTPS: "0.0.0.0:443"}, false, ""},
	} {
		nodes := newCluster(everybody, "", "")
		nodes[0].offer, nodes[1].offer, nodes[1].node.Local = Offer{}, c.offer, c.local
		if got := nodes[0].choose(t, c.download); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
	nodes := newCluster(everybody, "", "")
	nodes[0].cfg.Auth, nodes[1].offer.Auth = "", ""
	if got := nodes[0].choose(t, remote); got != "" {
		t.Errorf("nodes that trust headers redirect to %s", got)
	}
}

// storm sends the clients through all nodes, one after each pause, and counts them for each target.
func storm(t *testing.T, nodes []*testNode, clients int, pause time.Duration) map[string]int {
	var mu sync.Mutex
	var all sync.WaitGroup
	got := map[string]int{}
	for i := range clients {
		all.Go(func() {
			target := nodes[i%len(nodes)].choose(t, from(fmt.Sprintf("10.1.%d.%d", i/256, i%256)))
			mu.Lock()
			defer mu.Unlock()
			got[target]++
		})
		time.Sleep(pause)
	}
	all.Wait()
	return got
}

func TestStormSpreadsByLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newCluster(everybody, "", "", "", "")
		want := map[string]int{"https://n0:443": 3, "https://n1:443": 3, "https://n2:443": 3, "https://n3:443": 3}
		if got := storm(t, nodes, 12, 5*time.Millisecond); !maps.Equal(got, want) {
			t.Errorf("idle nodes get %v", got)
		}
		// All offers are made before the first announcement arrives.
		nodes = newCluster(everybody, "", "", "")
		nodes[0].offer.Load, nodes[1].offer.Load = 50, 4
		if got := storm(t, nodes[:1], 20, 0); len(got) != 2 || got["https://n1:443"] < 4 || got["https://n2:443"] < 4 {
			t.Errorf("busy nodes get %v", got)
		}
	})
}

// Other nodes fill the best target while its offer travels.
func TestTargetThatHasBecomeBusyDeclines(t *testing.T) {
	nodes := newCluster(everybody, "", "", "")
	nodes[0].offer.Load, nodes[2].offer.Load = 100, 3
	offers := 0
	nodes[1].cfg.Offer = func() Offer {
		o := nodes[1].offer
		o.Load = 5 * offers
		offers++
		return o
	}
	if got := nodes[0].choose(t, from("10.1.0.1")); got != "https://n2:443" {
		t.Errorf("the client gets %s", got)
	}
	if expected, _ := nodes[1].announced.count(""); expected != 0 {
		t.Errorf("the node that has declined expects %d downloads", expected)
	}
}

func TestClientsWithOneAddressSpreadByLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newCluster(everybody, "", "")
		nodes[0].offer.Load = 10
		for range 10 {
			if got := nodes[0].choose(t, from("10.1.0.1")); got != "https://n1:443" {
				t.Fatalf("a client gets the busy node %s", got)
			}
		}
	})
}

func TestRepeatedRequestGetsAnotherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newCluster(everybody, "", "", "", "")
		nodes[3].offer.Load = 100 // the only node that clients reach
		var got []string
		var last Target
		for _, n := range nodes { // the load balancer takes another node each time
			last, _ = n.Choose(t.Context(), from("10.1.0.1"))
			got = append(got, last.Endpoint)
			time.Sleep(2 * time.Minute)
		}
		if len(slices.Compact(slices.Sorted(slices.Values(got)))) != len(nodes) {
			t.Fatalf("the tries went to %v", got)
		}
		nodes[3].Arrive(last.Ticket)
		if got := nodes[0].choose(t, from("10.1.0.1")); got != "https://n3:443" {
			t.Errorf("the next download goes to %s, which the client has not reached", got)
		}
		time.Sleep(missedTime)
		if got := nodes[1].choose(t, from("10.1.0.1")); got != "https://n1:443" {
			t.Errorf("much later, the download goes to %s", got)
		}
	})
}

func TestSilentNodeIsNotChosenAndDelaysFewClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newCluster(everybody, "", "")
		nodes[0].offer.Load, nodes[1].hangs = 100, true
		for _, want := range []time.Duration{answerTime, 0} {
			start := time.Now()
			if got := nodes[0].choose(t, from("10.1.0.1")); got != "https://n0:443" || time.Since(start) != want {
				t.Errorf("%q after %s, want n0 after %s", got, time.Since(start), want)
			}
		}
		nodes[1].hangs = false
		time.Sleep(silenceTime)
		if got := nodes[0].choose(t, from("10.1.0.2")); got != "https://n1:443" {
			t.Errorf("after its return, n1 is not chosen, but %q", got)
		}
	})
}

func TestFullTableRemembersNewAnnouncements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAnnouncements()
		for i := range 2 * maxTickets {
			a.add(fmt.Sprint(i))
		}
		for range 2 * maxMissed {
			a.add("new")
		}
		time.Sleep(time.Second)
		if expected, missed := a.count("new"); expected > maxTickets || missed != maxMissed || a.tickets.Len() != maxTickets {
			t.Errorf("%d expected, %d missed, %d tickets", expected, missed, a.tickets.Len())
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
		if o.Follows(agent) != want {
			t.Errorf("%q: want %v", agent, want)
		}
	}
}
