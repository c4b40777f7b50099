//go:build servers

package node

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// Both balancers have the configuration of the manual, and check from the same address.
func TestNodeAloneInZoneLeavesOnlyBalancerWithOtherNodes(t *testing.T) {
	t.Parallel()
	keystone, auth := startKeystone(t)
	cloud := newFarCloud(t)
	n, witness := cloud.start("x", []string{"x"}, auth...), cloud.start("y", []string{"y"})
	hasNote := func(text string) bool {
		return strings.Contains(fmt.Sprint(n.forDoctor(nil).Examine(t.Context()).Notes), text)
	}
	if hasNote("step aside") {
		t.Error("the doctor has a note without a balancer")
	}
	n.waitFor("/healthcheck?cluster", 200, "OK")
	if !hasNote("http-check send-state") {
		t.Error("the doctor has no note about a balancer that reports nothing")
	}

	own, other := &testenv.Node{API: n.api.Addr().String()}, &testenv.Node{API: witness.api.Addr().String()}
	// HAProxy reports the same for this balancer as for one whose other nodes are backup servers.
	site := testenv.HAProxy(t, own, &testenv.Node{API: testenv.FreeAddress(t) + " backup"})
	testkit.WaitUntil(t, "the doctor names backup servers", func() bool { return hasNote("backup servers") })
	shared := testenv.HAProxy(t, own, other)
	reaches := func(balancer string) (count int) {
		for range 10 {
			resp, err := http.Get("http://" + balancer + "/healthcheck")
			testkit.Must(t, err)
			resp.Body.Close()
			if resp.Header.Get("X-Glimpse-Node") == n.id {
				count++
			}
		}
		return count
	}
	testkit.WaitUntil(t, "the note ends", func() bool { return !hasNote("step aside") })
	keystone.FailWith(http.StatusBadGateway)
	witness.waitFor("ops/status.json", 200, "has stepped aside, because it can't use Keystone")
	if n.aside.leavesBalancer(0) || n.aside.leavesBalancer(-1) || n.aside.check() {
		t.Fatal("the node leaves a balancer that may have no other node")
	}
	testkit.WaitUntil(t, "only the balancer of the site uses the node", func() bool {
		return reaches(shared) == 0 && reaches(site) == 10
	})
	cloud.stop(witness)
	testkit.WaitUntil(t, "the last node returns", func() bool { return reaches(shared) == 10 })
}
