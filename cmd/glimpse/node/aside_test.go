package node

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/fakekeystone"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/cmd/glimpse/ops/status"
)

// startKeystone returns a Keystone that accepts all tokens, and the settings for a node.
func startKeystone(t *testing.T) (*fakekeystone.Keystone, []string) {
	k := &fakekeystone.Keystone{}
	return k, withKeystone(k.Start(t))
}

// No client sends a request, so the nodes notice each change by their own probes.
func TestBrokenNodeStepsAsideWhileItHasAWitness(t *testing.T) {
	t.Parallel()
	keystone, auth := startKeystone(t)
	cloud, disabled := newFarCloud(t), filepath.Join(t.TempDir(), "disabled")
	witness := cloud.start("x", []string{"x"}, "api.disable_by_file_path="+disabled)
	n := cloud.start("x", []string{"x"}, auth...)
	cloud.start("y", []string{"y"})
	n.waitFor("ops/readyz", 200, "ready")
	if got, _ := n.possibleWitnesses(); len(got) != 1 {
		t.Errorf("a node of another zone counts: %+v", got)
	}

	const check = "/healthcheck?cluster"
	keystone.FailWith(http.StatusBadGateway)
	n.waitFor(check, 503, "STEPPED ASIDE")
	n.waitFor("/healthcheck", 200, "OK")
	n.waitFor("ops/readyz", 200, "ready")
	witness.waitFor("ops/status.json", 200, "has stepped aside, because it can't use Keystone")

	testkit.Must(t, os.WriteFile(disabled, nil, 0o600))
	witness.waitFor(check, 503, "DISABLED BY FILE")
	n.waitFor(check, 200, "OK")
	testkit.Must(t, os.Remove(disabled))
	n.waitFor(check, 503, "STEPPED ASIDE")
	keystone.FailWith(0)
	n.waitFor(check, 200, "OK")
}

// A Glance that answers other nodes is not busy, so the clients of this node would wait in vain.
func TestNodeIsNotReadyIfOnlyItsGlanceIsSilent(t *testing.T) {
	t.Parallel()
	central, err := url.Parse(startNode(t, discardLog()).user().url)
	testkit.Must(t, err)
	var isSilent atomic.Bool
	glance := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isSilent.Load() {
			<-r.Context().Done()
			return
		}
		httputil.NewSingleHostReverseProxy(central).ServeHTTP(w, r)
	}))
	t.Cleanup(glance.Close)
	c := newClinic(t)
	witness := c.start("a", inCluster, "registry.url="+central.String())
	n := c.start("b", inCluster, "registry.url="+glance.URL, "registry.outage_grace=0s")
	n.waitFor("/healthcheck?cluster", 200, "OK")
	isSilent.Store(true)
	n.waitFor("ops/readyz", 503, "registry.url")
	witness.waitFor("ops/readyz", 200, "ready")
}

// Clients would pass the load balancer, and upload to a node that can't use its store.
func TestNodeThatHasSteppedAsideIsNoTarget(t *testing.T) {
	t.Parallel()
	n := startNode(t, discardLog(), redirectLocalClients...)
	testkit.WaitUntil(t, "the node makes an offer", func() bool { return n.offerDownloads().Auth != "" })
	n.aside.stand.Store(stand{part: "its default store"}) // without a cluster, nothing replaces this decision
	if offer := n.offerDownloads(); offer.Auth != "" {
		t.Errorf("the node offers %+v", offer)
	}
}

// The two broken nodes may be the racks of one site, with a balancer of their own.
func TestBrokenNodesOfSeveralZonesLeaveOneServerInBalancer(t *testing.T) {
	t.Parallel()
	keystone, auth := startKeystone(t)
	cloud := newFarCloud(t)
	n, second := cloud.start("a", []string{"a"}, auth...), cloud.start("b", []string{"b"}, auth...)
	for _, zone := range []string{"x", "y"} {
		cloud.start(zone, []string{zone})
	}
	keystone.FailWith(http.StatusBadGateway)
	testkit.WaitUntil(t, "the node leaves a balancer with two other servers", func() bool {
		n.aside.check()
		second.aside.check()
		return n.aside.leavesBalancer(2) && !n.aside.leavesBalancer(1)
	})
}

// soundWitness is the only other member of a zone.
type soundWitness struct{}

func (soundWitness) possibleWitnesses() ([]status.Member, bool) {
	return []status.Member{{ID: "other"}}, false
}

func (soundWitness) askWitnesses(_ context.Context, members []status.Member) []diagnosis.Testimony {
	return slices.Repeat([]diagnosis.Testimony{{InService: true, IsSound: true}}, len(members))
}

// A part that fails again and again must not move the node into the balancer and out of it each time.
func TestNodeReturnsToBalancerAfterTenGoodSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a aside
		var decision diagnosis.Aside
		expect := func(broken string, seconds int, isAside bool) {
			t.Helper()
			for range seconds {
				time.Sleep(time.Second)
				a.stand.Store(a.judge(t.Context(), &decision, broken, soundWitness{}))
			}
			if a.check() != isAside {
				t.Fatalf("after %d s with the fault %q, the node stands aside: %t", seconds, broken, !isAside)
			}
		}
		expect("Keystone", 5, true)
		expect("", 9, true)
		expect("Keystone", 1, true)
		expect("", 9, true)
		expect("", 1, false)
	})
}
