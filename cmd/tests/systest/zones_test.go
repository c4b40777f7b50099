package systest

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"glimpse/bench/testenv"
)

// overWAN returns the number of copies of an image that nodes have read from other zones.
func (w *webImage) overWAN(nodes ...*testenv.Node) (copies float64) {
	w.t.Helper()
	for _, n := range nodes {
		copies += readMetric(w.t, n, `glimpse_peer_read_bytes_total{zone="other"}`) / float64(len(w.data))
	}
	return copies
}

// threeZones is a cluster of three zones. The zone home contains the database, Keystone and
// the image store. The zone away is connected over a WAN. The zone edge is also behind a
// firewall that blocks incoming connections and UDP.
type threeZones struct {
	*testenv.Zones
	t     *testing.T
	nodes []*testenv.Node // two nodes in home, one in away, two in edge
	token string
}

func (s *threeZones) home() []*testenv.Node { return s.nodes[:2] }
func (s *threeZones) away() []*testenv.Node { return s.nodes[2:3] }
func (s *threeZones) edge() []*testenv.Node { return s.nodes[3:] }

func (s *threeZones) on(n *testenv.Node) api { return on(s.t, n.API).withToken(s.token) }

// write changes the name of an image.
func (s *threeZones) write(n *testenv.Node, id, name string) {
	s.t.Helper()
	patch := fmt.Sprintf(`[{"op": "replace", "path": "/name", "value": %q}]`, name)
	if code, body := s.on(n).text("PATCH", "/v2/images/"+id, patch, "Content-Type", "application/openstack-images-v2.1-json-patch"); code != http.StatusOK {
		s.t.Fatal(code, body)
	}
}

// writes changes the record on each node in turn. All nodes have a lease of 4 seconds on the
// record, so a lost notification would delay the write.
func (s *threeZones) writes(w *webImage) {
	t := s.t
	silent := func() (sum float64) {
		for _, n := range s.nodes {
			sum += readMetric(t, n, "glimpse_invalidations_unconfirmed_total")
		}
		return sum
	}
	before := silent()
	for i, at := range s.nodes {
		if i == 1 || i == 4 { // same zone as the previous node
			continue
		}
		for _, n := range s.nodes {
			s.on(n).show(w.id)
		}
		name, begun := fmt.Sprint("name-", i), time.Now()
		s.write(at, w.id, name)
		t.Logf("a write at node %d took %.2f s", i+1, time.Since(begun).Seconds())
		for k, n := range s.nodes {
			if got := s.on(n).show(w.id)["name"]; got != name {
				t.Errorf("after a write through node %d, node %d returns %v", i+1, k+1, got)
			}
		}
	}
	if after := silent(); after > before {
		t.Errorf("%.0f writes waited for a node that did not confirm the invalidation", after-before)
	}
}
