package node

import (
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

func TestNodeWithoutDatabaseIsNoTarget(t *testing.T) {
	var down atomic.Bool
	n := startChanged(t, discardLog(), "", redirectLocalClients, Reload{}, func(n *Node) {
		n.health.database = func() (bool, time.Time) { return !down.Load(), time.Now() }
	})
	file := n.user().upload("", "data") + "/file"
	down.Store(true)
	n.waitFor("ops/readyz", 200, "the database has not answered")
	n.user().throughProxy("http").expect(200, "GET", file, "")
	down.Store(false)
	n.user().throughProxy("http").expect(307, "GET", file, "")
}

// No client asks the nodes, so they must notice the outage and its end by themselves.
func TestNodeWithoutKeystoneIsNoTarget(t *testing.T) {
	t.Parallel()
	keystone, auth := startKeystone(t)
	central := startNode(t, discardLog(), slices.Concat(auth, redirectLocalClients)...)
	front := startNode(t, discardLog(), append([]string{"registry.url=" + central.user().url}, redirectLocalClients...)...)
	front.user().send("GET", "/glimpse/v1/nodes", "") // this node learns the address of Keystone
	for _, failure := range []int{0, http.StatusBadGateway, 0} {
		keystone.FailWith(failure)
		isDown := failure != 0
		for _, n := range []*testNode{central, front} {
			testkit.WaitUntil(t, "the offer follows Keystone", func() bool { return (n.offerDownloads().Auth == "") == isDown })
			if isDown {
				n.waitFor("ops/metrics", 200, "glimpse_keystone_unavailable 1")
			}
			n.waitFor("ops/readyz", 200, "ready")
		}
	}
}
