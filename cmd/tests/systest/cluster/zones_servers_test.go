//go:build servers

package cluster

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// overWAN returns the number of copies of an image that nodes have read from other zones.
func overWAN(w *nodetest.WebImage, nodes ...*testenv.Node) (copies float64) {
	w.T.Helper()
	for _, n := range nodes {
		copies += nodetest.ReadMetric(w.T, n, `glimpse_peer_read_bytes_total{zone="other"}`) / float64(len(w.Data))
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

func (s *threeZones) on(n *testenv.Node) nodetest.API {
	return nodetest.On(s.t, n.API).WithToken(s.token)
}

// write changes the name of an image.
func (s *threeZones) write(n *testenv.Node, id, name string) {
	s.t.Helper()
	patch := fmt.Sprintf(`[{"op": "replace", "path": "/name", "value": %q}]`, name)
	if code, body := s.on(n).Text("PATCH", "/v2/images/"+id, patch, "Content-Type", "application/openstack-images-v2.1-json-patch"); code != http.StatusOK {
		s.t.Fatal(code, body)
	}
}

// writes changes the record on each node in turn. All nodes have a lease of 4 seconds on the
// record, so a lost notification would delay the write.
func (s *threeZones) writes(w *nodetest.WebImage) {
	t := s.t
	silent := func() (sum float64) {
		for _, n := range s.nodes {
			sum += nodetest.ReadMetric(t, n, "glimpse_invalidations_unconfirmed_total")
		}
		return sum
	}
	before := silent()
	for i, at := range s.nodes {
		if i == 1 || i == 4 { // same zone as the previous node
			continue
		}
		for _, n := range s.nodes {
			s.on(n).Show(w.ID)
		}
		name, begun := fmt.Sprint("name-", i), time.Now()
		s.write(at, w.ID, name)
		t.Logf("a write at node %d took %.2f s", i+1, time.Since(begun).Seconds())
		for k, n := range s.nodes {
			if got := s.on(n).Show(w.ID)["name"]; got != name {
				t.Errorf("after a write through node %d, node %d returns %v", i+1, k+1, got)
			}
		}
	}
	if after := silent(); after > before {
		t.Errorf("%.0f writes waited for a node that did not confirm the invalidation", after-before)
	}
}

// wan is a slow connection: 80 ms round-trip time, 1% packet loss and 50 Mbit/s.
var wan = testenv.Link{Delay: 40 * time.Millisecond, Loss: 0.01, Rate: 50e6 / 8}

func startThreeZones(t *testing.T, more ...string) *threeZones {
	t.Helper()
	k := testenv.Keystone(t)
	z := testenv.NewZones(t, "", "home", "away", "edge")
	s := &threeZones{Zones: z, t: t, token: k.Token(t, "admin", "secret", "admin")}
	z.BlockInbound(z.Site(2))
	smallExtents(t, testenv.Binary(t), z.DSN)
	keys := append(z.KeystoneSettings(t, k), "cluster.profile=wan", "auth.keystone.token_cache_time=2s", "auth.keystone.outage_grace=20m", "registry.outage_grace=20m")
	for i, site := range []int{0, 0, 1, 2, 2} {
		s.nodes = append(s.nodes, z.StartMember(t, z.Site(site), fmt.Sprint("n", i+1), "", slices.Concat(keys, more, []string{fmt.Sprint("cluster.edge=", site == 2)})...))
	}
	nodetest.WaitForCluster(t, s.nodes...)
	z.Set(wan)
	return s
}

// smallExtents makes an extent as small as a chunk, so that a small image has several
// owners.
func smallExtents(t *testing.T, program, dsn string) {
	t.Helper()
	testenv.Run(t, nil, program, "db", "sync", "--set", "registry.url="+dsn)
	_, err := nodetest.OpenDatabase(t, dsn).ExecContext(t.Context(), "INSERT INTO glimpse_setting (name, value) VALUES ('extent_chunks', '1')")
	testkit.Must(t, err)
}

// image creates an image on the web server.
func (s *threeZones) image(data []byte) *nodetest.WebImage {
	return nodetest.CreateWebImageWithToken(s.t, s.nodes[0], s.Web, data, s.token)
}

// checkConcurrentDownloads downloads an image from all nodes at the same time. It fails if
// the store sends more than one copy, or if a zone receives more than one copy over the WAN.
func (s *threeZones) checkConcurrentDownloads(w *nodetest.WebImage) {
	t := s.t
	var before [3]int64
	for i := range before {
		before[i], _ = s.Site(i).Traffic()
	}
	for _, err := range w.DownloadConcurrently(15, s.nodes...) {
		t.Error(err)
	}
	for i, nodes := range [][]*testenv.Node{s.home(), s.away(), s.edge()} {
		in, _ := s.Site(i).Traffic()
		copies, asked := float64(in-before[i])/float64(len(w.Data)), overWAN(w, nodes...)
		hedges := 0.0
		for _, n := range nodes {
			hedges += nodetest.ReadMetric(t, n, `glimpse_peer_hedged_requests_total{reason="slow"}`) + nodetest.ReadMetric(t, n, `glimpse_peer_hedged_requests_total{reason="stalled"}`)
		}
		t.Logf("%s: %.3f copies came over the WAN, %.4f from nodes; %.0f hedges", s.Site(i).Name, copies, asked, hedges)
		// away may read the store directly, also over the WAN
		if copies > 1.25 || asked > 1.1 {
			t.Errorf("%s got more than a copy", s.Site(i).Name)
		}
	}
	t.Logf("the origin sent %.4f copies; %d packets were lost", w.BytesServed(), s.Lost.Load())
	if w.BytesServed() > 1.001 {
		t.Errorf("the origin sent %.4f copies", w.BytesServed())
	}
	if s.Lost.Load() == 0 {
		t.Error("the WAN lost nothing")
	}
}

// checkCompression makes an edge node read an image of text. The WAN carries fewer bytes
// than the image has.
func (s *threeZones) checkCompression() {
	t, n := s.t, s.edge()[0]
	w := s.image(bytes.Repeat([]byte("The same is said again and again. "), 100_000))
	before, _ := s.Site(2).Traffic()
	if err := w.Fetch(n); err != nil {
		t.Error(err)
	}
	after, _ := s.Site(2).Traffic()
	saved := 0.0
	for _, n := range s.edge() {
		saved += nodetest.ReadMetric(t, n, "glimpse_peer_saved_bytes_total")
	}
	t.Logf("%d bytes came for %d, %.0f were saved", after-before, len(w.Data), saved)
	if int(after-before) > len(w.Data)/2 || saved < float64(len(w.Data)/2) {
		t.Error("the data was not compressed")
	}
}

// cutOff disconnects two zones from the WAN, for about 10 seconds or for 15 minutes.
func (s *threeZones) cutOff(w *nodetest.WebImage) {
	t := s.t
	known := s.image(testkit.DataBytes(t, 1<<20+1))
	never := s.image(testkit.DataBytes(t, 1<<20+2))
	alone := append(s.away(), s.edge()...)
	for _, n := range alone {
		s.on(n).Show(known.ID)
		if err := w.Fetch(n); err != nil { // each zone holds the complete image
			t.Error(err)
		}
	}
	s.Disconnect(s.Site(1))
	s.Disconnect(s.Site(2))
	begun, last := time.Now(), 10*time.Second
	if os.Getenv("GLIMPSE_LONG") != "" {
		last = 15 * time.Minute
	}
	var all sync.WaitGroup
	for what, c := range map[string][2]string{
		"an image not asked for": {s.token, "/v2/images/" + never.ID},
		"an image not held":      {s.token, "/v2/images/" + known.ID + "/file"},
		"an unknown token":       {"gAAAAAunknown", "/v2/images/" + w.ID},
		"a list":                 {s.token, "/v2/images"},
	} {
		all.Go(func() {
			code, body := nodetest.On(t, s.edge()[0].API).WithToken(c[0]).Text("GET", c[1], "")
			t.Logf("%s: %d after %.1f s", what, code, time.Since(begun).Seconds())
			if code != http.StatusServiceUnavailable {
				t.Errorf("%s: %d %s", what, code, body)
			}
		})
	}
	for _, n := range alone {
		all.Go(func() {
			var took []float64 // seconds for each request; the first request after the outage begins takes the longest
			testkit.WaitUntil(t, "the response has a Warning header", func() bool {
				asked := time.Now()
				resp := s.on(n).Do("GET", "/v2/images/"+w.ID, nil)
				defer resp.Body.Close()
				took = append(took, time.Since(asked).Seconds())
				return resp.StatusCode == http.StatusOK && strings.HasPrefix(resp.Header.Get("Warning"), "110 ")
			})
			t.Logf("a known image: 200 after %.1f s; the first request took %.2f s, the longest %.2f s", time.Since(begun).Seconds(), took[0], slices.Max(took))
		})
	}
	all.Wait()
	s.write(s.nodes[0], w.ID, "written")
	t.Logf("a write in the zone that is left: %.1f s after the cut", time.Since(begun).Seconds())
	served := 0
	for served == 0 || time.Since(begun) < last {
		for _, err := range w.DownloadConcurrently(6, s.nodes...) {
			t.Error(err)
		}
		served += 6
		time.Sleep(last / 60)
	}
	t.Logf("cut off for %.0f s: %d downloads, %d packets dropped", time.Since(begun).Seconds(), served, s.Dropped.Load())
	if s.Dropped.Load() == 0 {
		t.Error("the cut dropped nothing")
	}

	s.Reconnect(s.Site(1))
	s.Reconnect(s.Site(2))
	begun = time.Now()
	nodetest.WaitForCluster(t, s.nodes...)
	t.Logf("one cluster %.1f s after the cut", time.Since(begun).Seconds())
	for i, n := range s.nodes {
		testkit.WaitUntil(t, "the write is seen", func() bool {
			resp := s.on(n).Do("GET", "/v2/images/"+w.ID, nil)
			defer resp.Body.Close()
			b, err := io.ReadAll(resp.Body)
			return err == nil && strings.Contains(string(b), `"written"`)
		})
		if err := known.Fetch(n); err != nil {
			t.Errorf("node %d: %v", i+1, err)
		}
	}
	t.Logf("all is seen %.1f s after the cut", time.Since(begun).Seconds())
}
