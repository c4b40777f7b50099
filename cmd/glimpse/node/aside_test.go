package node

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"glimpse/bench/testkit"
)

// No client sends a request, so the nodes notice each change by their own probes.
func TestBrokenNodeStepsAsideWhileItHasAWitness(t *testing.T) {
	t.Parallel()
	var down atomic.Bool
	keystone := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Subject-Token", "token")
		if down.Load() {
			w.WriteHeader(http.StatusBadGateway)
		} else if r.Method == http.MethodPost {
			w.WriteHeader(http.StatusCreated)
		}
		w.Write([]byte(`{"token": {"expires_at": "2100-01-01T00:00:00Z", "user": {"id": "u"}}}`))
	}))
	t.Cleanup(keystone.Close)
	cloud, disabled := newFarCloud(t), filepath.Join(t.TempDir(), "disabled")
	witness := cloud.start("x", []string{"x"}, "api.disable_by_file_path="+disabled)
	n := cloud.start("x", []string{"x"}, withKeystone(keystone.URL)...)
	cloud.start("y", []string{"y"})
	n.waitFor("ops/readyz", 200, "ready")
	if got := n.askWitnesses(t.Context()); len(got) != 1 {
		t.Errorf("a node of another zone counts: %+v", got)
	}

	const check = "/healthcheck?cluster"
	down.Store(true)
	n.waitFor(check, 503, "STEPPED ASIDE")
	n.waitFor("/healthcheck", 200, "OK")
	n.waitFor("ops/readyz", 200, "ready")
	witness.waitFor("ops/status.json", 200, "has stepped aside, because it can't use Keystone")

	testkit.Must(t, os.WriteFile(disabled, nil, 0o600))
	witness.waitFor(check, 503, "DISABLED BY FILE")
	n.waitFor(check, 200, "OK")
	testkit.Must(t, os.Remove(disabled))
	n.waitFor(check, 503, "STEPPED ASIDE")
	down.Store(false)
	n.waitFor(check, 200, "OK")
}
