package node

import (
	"net/http"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

// push and replicate pass the load balancer, and would upload to the broken node.
func TestNodeListOmitsNodeThatHasSteppedAside(t *testing.T) {
	t.Parallel()
	keystone, auth := startKeystone(t)
	cloud := newFarCloud(t)
	witness, n := cloud.start("x", []string{"x"}), cloud.start("x", []string{"x"}, auth...)
	expect := func(isAside bool) {
		t.Helper()
		testkit.Eventually(t, func() (bool, string) {
			n.get("/healthcheck?cluster") // without a load balancer, the node sends no probes
			code, list := witness.get("/glimpse/v1/nodes")
			return code == http.StatusOK && strings.Contains(list, n.id) != isAside, list
		})
		r, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+n.api.Addr().String()+"/healthcheck", nil)
		testkit.Must(t, err)
		resp, err := http.DefaultClient.Do(r)
		testkit.Must(t, err)
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK || (resp.Header.Get("X-Glimpse-Aside") != "") != isAside {
			t.Errorf("health check: %d %v", resp.StatusCode, resp.Header)
		}
	}
	expect(false)
	keystone.FailWith(http.StatusBadGateway)
	expect(true)
	keystone.FailWith(0)
	expect(false)
}
