package node

import (
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/fakekeystone"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/ops/diagnosis"
)

// entrance is a load balancer, and a Keystone whose catalog has the URL in listed.
type entrance struct {
	url      string
	keystone []string
	backend  atomic.Pointer[testNode] // nil: the balancer answers 503
	listed   atomic.Value
	failures atomic.Int32 // the number of further requests that get 503
}

func newEntrance(c *clinic) *entrance {
	e := &entrance{}
	e.url = c.serve(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Auth-Token")+r.Header.Get("X-Subject-Token") != "" {
			c.t.Error("the endpoint has got a token")
		}
		n := e.backend.Load()
		if e.failures.Add(-1) >= 0 || n == nil {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.api.Addr().String()}).ServeHTTP(w, r)
	})
	e.listed.Store(e.url)
	keystone := fakekeystone.Keystone{Describe: func(*http.Request, string) (fakekeystone.Token, int) {
		token := fakekeystone.Member("u", "service")
		endpoint := fakekeystone.Endpoint("", "public", e.listed.Load().(string))
		token["catalog"] = []any{fakekeystone.Service("image", "glance", endpoint)}
		return token, 0
	}}
	e.keystone = withKeystone(keystone.Start(c.t))
	return e
}

// awaitDoctor waits until the doctor's findings, notes, skipped and passed tests about the endpoint are these.
func (e *entrance) awaitDoctor(n *testNode, want string) {
	n.t.Helper()
	testkit.Eventually(n.t, func() (bool, string) {
		r := n.examine()
		var got []string
		parts := map[string]any{"finding": r.Findings, "note": r.Notes, "skip": r.NotTested, "pass": r.Tested}
		for name, part := range parts {
			if strings.Contains(fmt.Sprint(part), "endpoint "+e.url) || name == "finding" && len(r.Findings) > 0 {
				got = append(got, name)
			}
		}
		slices.Sort(got)
		return strings.Join(got, " ") == want, fmt.Sprintf("%+v", r)
	})
}

// ageFault saves the test the time for which the status waits.
func ageFault(n *testNode) {
	all := slices.Clone(n.endpoints.all())
	for i := range all {
		all[i].Since = time.Now().Add(-endpointPatience)
	}
	n.endpoints.last.Store(all)
}

func TestNodeMissesItsBalancerUntilCatalogChanges(t *testing.T) {
	t.Parallel()
	c := newClinic(t)
	e := newEntrance(c)
	n := c.start("a", e.keystone...)
	e.awaitDoctor(n, "skip")
	e.backend.Store(n)
	e.awaitDoctor(n, "pass")
	testkit.WaitUntil(t, "the node saves the evidence", func() bool {
		_, err := os.Stat(filepath.Join(n.config.DataDir, endpointsFile))
		return err == nil
	})
	e.failures.Store(2) // a restart
	if r := n.examine(); len(r.Findings) > 0 && !strings.Contains(fmt.Sprint(r.Findings), "no answer") {
		t.Errorf("the doctor does not try again: %+v", r.Findings)
	}

	e.backend.Store(nil)
	n.drain()
	<-n.stopped
	n = c.start("a", e.keystone...)
	expectFinding(t, n.examine(), diagnosis.EndpointFails, e.url)
	ageFault(n)
	n.waitFor("ops/metrics", 200, `glimpse_problems{kind="endpoint_fails"} 1`)
	n.waitFor("ops/metrics", 200, "glimpse_status_level 2")

	e.listed.Store("http://" + n.api.Addr().String())
	n.waitFor("ops/metrics", 200, "glimpse_status_level 0")
	e.awaitDoctor(n, "")
}

func TestEndpointThatOtherNodesReachIsNoProblem(t *testing.T) {
	t.Parallel()
	c := newClinic(t)
	e := newEntrance(c)
	sets := append([]string{inCluster, commonFolder, isShared}, e.keystone...)
	a, b := c.start("a", sets...), c.start("b", sets...)
	e.backend.Store(b)
	e.awaitDoctor(a, "pass")
	// Node b keeps its last result unless its own probe happens to run now.
	testkit.WaitUntil(t, "b is a witness for a", func() bool {
		e.backend.Store(b)
		b.endpoints.probe(t.Context(), false)
		e.backend.Store(nil)
		got := a.endpoints.probe(t.Context(), false)[0]
		return got.Fails() && len(got.Problems(0)) == 0
	})
	e.awaitDoctor(a, "finding")
}
