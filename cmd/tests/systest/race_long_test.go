//go:build long

package systest

import (
	"fmt"
	"net/http"
	"sync"
	"testing"

	"glimpse/bench/testenv"
)

// Three nodes run with the race detector during downloads, writes and a restart. The build
// of this node takes minutes.
func TestClusterHasNoDataRace(t *testing.T) {
	web := testenv.Nginx(t, "")
	nodes := testenv.RaceCluster(t, 3, webStore...)
	w := createWebImage(t, nodes[0], web, 70<<20+777)
	var writing sync.WaitGroup
	writing.Go(func() {
		for i := range 30 {
			patch := fmt.Sprintf(`[{"op": "replace", "path": "/name", "value": "n%d"}]`, i)
			if code, body := on(t, nodes[i%3].API).text("PATCH", "/v2/images/"+w.id, patch, "Content-Type", "application/openstack-images-v2.1-json-patch"); code != http.StatusOK {
				t.Error(code, body)
			}
		}
	})
	for _, err := range w.downloadConcurrently(12, nodes...) {
		t.Error(err)
	}
	writing.Wait()
	nodes[2].Stop()
	for _, err := range w.downloadConcurrently(4, nodes[:2]...) {
		t.Error(err)
	}
	nodes[2].Start()
	waitForCluster(t, nodes...)
	for _, err := range w.downloadConcurrently(6, nodes...) {
		t.Error(err)
	}
}
