//go:build servers

package node

import (
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/ops/diagnosis"
)

// The test is not parallel, because it changes the catalog.
func TestNodeFollowsCatalogOfRealKeystoneWithoutNewLogin(t *testing.T) {
	k := testenv.Keystone(t)
	n := startNode(t, discardLog(), append(withKeystone(k.URL), "auth.keystone.password=glancepw")...)
	n.waitFor("ops/readyz", 200, "ready")
	await := func(t *testing.T, what string, isRight func([]diagnosis.Endpoint) bool) {
		t.Helper()
		testkit.WaitUntil(t, what, func() bool { return isRight(n.endpoints.probe(t.Context(), true)) })
	}
	t.Run("with a balancer", func(t *testing.T) {
		t.Run("that runs", func(inner *testing.T) {
			k.SetImageEndpoint(t, "http://"+testenv.HAProxy(inner, &testenv.Node{API: n.api.Addr().String()}))
			await(inner, "the endpoint works", func(all []diagnosis.Endpoint) bool {
				return len(all) == 1 && all[0].IsOwn && !all[0].Fails()
			})
		})
		await(t, "the endpoint fails", func(all []diagnosis.Endpoint) bool {
			return len(all) == 1 && all[0].Fails() && strings.Contains(all[0].Fault, "no connection")
		})
	})
	await(t, "the endpoint is gone", func(all []diagnosis.Endpoint) bool { return len(all) == 0 })
}
