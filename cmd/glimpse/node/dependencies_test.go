package node

import (
	"io"
	"net/http"
	"net/http/httptest"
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
	var down atomic.Bool
	keystone := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Subject-Token", "token")
		if down.Load() {
			w.WriteHeader(http.StatusBadGateway)
		} else if r.Method == http.MethodPost {
			w.WriteHeader(http.StatusCreated)
		}
		io.WriteString(w, `{"token": {"expires_at": "2100-01-01T00:00:00Z", "user": {"id": "u"}}}`)
	}))
	t.Cleanup(keystone.Close)
	central := startNode(t, discardLog(), slices.Concat(withKeystone(keystone.URL), redirectLocalClients)...)
	front := startNode(t, discardLog(), append([]string{"registry.url=" + central.user().url}, redirectLocalClients...)...)
	front.user().send("GET", "/glimpse/v1/nodes", "") // this node learns the address of Keystone
	for _, isDown := range []bool{false, true, false} {
		down.Store(isDown)
		for _, n := range []*testNode{central, front} {
			testkit.WaitUntil(t, "the offer follows Keystone", func() bool { return (n.offerDownloads().Auth == "") == isDown })
			if isDown {
				n.waitFor("ops/metrics", 200, "glimpse_keystone_unavailable 1")
			}
			n.waitFor("ops/readyz", 200, "ready")
		}
	}
}
