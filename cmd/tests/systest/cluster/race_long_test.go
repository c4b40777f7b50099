//go:build long

package cluster

import (
	"fmt"
	"net/http"
	"sync"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/cmd/tests/systest/nodetest"
)

// Three nodes run with the race detector during downloads, writes and a restart. The build
// of this node takes minutes.
func TestClusterHasNoDataRace(t *testing.T) {
	web := testenv.Nginx(t, "")
	nodes := testenv.RaceCluster(t, 3, nodetest.WebStore...)
	w := nodetest.CreateWebImage(t, nodes[0], web, 70<<20+777)
	var writing sync.WaitGroup
	writing.Go(func() {
		for i := range 30 {
			patch := fmt.Sprintf(`[{"op": "replace", "path": "/name", "value": "n%d"}]`, i)
			if code, body := nodetest.On(t, nodes[i%3].API).Text("PATCH", "/v2/images/"+w.ID, patch, "Content-Type", "application/openstack-images-v2.1-json-patch"); code != http.StatusOK {
				t.Error(code, body)
			}
		}
	})
	for _, err := range w.DownloadConcurrently(12, nodes...) {
		t.Error(err)
	}
	writing.Wait()
	nodes[2].Stop()
	for _, err := range w.DownloadConcurrently(4, nodes[:2]...) {
		t.Error(err)
	}
	nodes[2].Start()
	nodetest.WaitForCluster(t, nodes...)
	for _, err := range w.DownloadConcurrently(6, nodes...) {
		t.Error(err)
	}
}
