//go:build servers

package cluster

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// A cluster is upgraded node by node while clients use it, and returned: from the last release to
// this version. No request fails. With every combination of versions, the store is read once, writes are
// visible on all nodes immediately, and no node reports invalid messages. The same is true with an edge zone.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	t.Run("upgrade and way back", func(t *testing.T) {
		t.Parallel()
		newUpgrade(t).roll()
	})
	t.Run("an edge zone", func(t *testing.T) {
		t.Parallel()
		newUpgrade(t).addEdgeZone()
	})
}

func (r *upgrade) addEdgeZone() {
	r.start(r.old, "node.zone=a")
	r.start(r.new, "node.zone=a")
	r.start(r.new, "node.zone=b", "cluster.edge=true", "cluster.join=[]")
	waitUntilReady(r.t, r.nodes...)
	r.checkMixedCluster()
	r.checkLogs()
}

// upgrade is a cluster of three nodes in two zones.
type upgrade struct {
	*scalingCluster
	old, new string // programs of both versions
	newer    map[*testenv.Node]bool
	mark     map[*testenv.Node]int // position of the last start in the log of each node
	web      *testenv.Web

	images int     // number of images on the web server
	moved  float64 // bytes that other nodes have sent to starting nodes
}

func newUpgrade(t *testing.T) *upgrade {
	t.Helper()
	older, newer := testenv.BuildRelease(t, testenv.LastRelease(t)).Binary, testenv.Binary(t)
	s := &scalingCluster{t: t, dsn: testenv.MariaDB(t), images: t.TempDir()}
	smallExtents(t, older, s.dsn)
	return &upgrade{
		scalingCluster: s, old: older, new: newer, web: testenv.Nginx(t, ""),
		newer: map[*testenv.Node]bool{}, mark: map[*testenv.Node]int{},
	}
}

// start starts another node.
func (r *upgrade) start(bin string, keys ...string) {
	r.bin = bin
	keys = append(keys, "limits.shutdown_delay=1500ms", "registry.max_staleness=5s")
	r.newer[r.scalingCluster.start(append(keys, nodetest.WebStore...)...)] = bin == r.new
}

// roll upgrades the cluster and returns it to the old version.
func (r *upgrade) roll() {
	t := r.t
	for _, zone := range []string{"a", "a", "b"} {
		r.start(r.old, "node.zone="+zone)
	}
	waitUntilReady(t, r.nodes...)
	balancer := testenv.HAProxy(t, r.nodes...)
	stop := r.lives(2, balancer)
	for _, n := range r.nodes {
		r.checkLogs()
		r.replaceNode(n, r.new)
		if n != r.nodes[2] {
			r.checkMixedCluster()
		}
		if n == r.nodes[0] {
			r.checkCacheLists()
		}
	}
	for _, n := range r.nodes {
		r.checkLogs()
		r.replaceNode(n, r.old)
		if n == r.nodes[0] {
			r.checkMixedCluster()
		}
	}
	if stop() == 0 {
		t.Error("no client sent a request: the test proves nothing")
	}
	r.checkLogs()
	if r.moved == 0 {
		t.Error("no data was handed over: the test proves nothing")
	}
}

// replaceNode restarts a node with another version.
func (r *upgrade) replaceNode(n *testenv.Node, bin string) {
	t := r.t
	t.Helper()
	n.Stop()
	rest := slices.DeleteFunc(slices.Clone(r.nodes), func(o *testenv.Node) bool { return o == n })
	waitUntilReady(t, rest...)
	r.images++
	w := nodetest.CreateWebImage(t, rest[0], r.web, 24<<20+r.images)
	testkit.Must(t, w.Fetch(rest[0])) // the node takes over its part of this image when it returns
	n.SetBinary(bin)
	r.mark[n], r.newer[n] = len(n.Log()), bin == r.new
	n.Start()
	waitUntilReady(t, r.nodes...)
	r.moved += nodetest.ReadMetric(t, n, in)
}

func (r *upgrade) version(n *testenv.Node) string {
	if r.newer[n] {
		return "newer"
	}
	return "older"
}

// mix shows the version of each node.
func (r *upgrade) mix() (s string) {
	for _, n := range r.nodes {
		s += r.version(n)[:1]
	}
	return s
}

// checkMixedCluster runs all checks with the current versions.
func (r *upgrade) checkMixedCluster() {
	t, begun := r.t, time.Now()
	t.Helper()
	for _, n := range r.nodes {
		testkit.WaitUntil(t, "the status page shows all nodes", func() bool {
			_, text := nodetest.On(t, n.Ops).Text("GET", "/status.json", "")
			return strings.Contains(text, fmt.Sprintf(`"summary":"All %d nodes work`, len(r.nodes)))
		})
	}
	unreached := r.countUnreached()
	r.checkSingleRead()
	r.checkWriteVisibility()
	for i, n := range r.nodes {
		out := testenv.Run(t, nil, n.Binary(), append([]string{"cluster", "status"}, n.Args()...)...)
		if strings.Count(out, "ready") != len(r.nodes) || strings.Contains(out, "?") {
			t.Errorf("%s: cluster status of node %d:\n%s", r.mix(), i+1, out)
		}
	}
	if more := r.countUnreached() - unreached; more > 0 {
		t.Errorf("%s: %d warnings about unreachable peers while all nodes ran", r.mix(), more)
	}
	t.Logf("%s: all that holds was looked at in %v", r.mix(), time.Since(begun).Round(time.Millisecond))
}

// unreachedPeer is part of a warning that only the start or the stop of a node may cause.
const unreachedPeer = `reason="not reachable"`

func (r *upgrade) countUnreached() (sum int) {
	for _, n := range r.nodes {
		sum += strings.Count(n.Log(), unreachedPeer)
	}
	return sum
}

// checkCacheLists uploads images to a node of each version, until the other version lists one in the cache of that node. Other
// uploads can evict an image.
func (r *upgrade) checkCacheLists() {
	t := r.t
	t.Helper()
	file := filepath.Join(t.TempDir(), "image")
	for i, n := range r.nodes[:2] {
		other := r.nodes[1-i]
		testkit.WaitUntil(t, "the "+r.version(other)+" node lists the cache of the "+r.version(n)+" one", func() bool {
			nodetest.WriteRandom(t, file, 1<<20)
			id := nodetest.On(t, n.API).Create("listed", "raw")
			nodetest.On(t, n.API).Upload(id, file)
			testenv.Run(t, nil, n.Binary(), append([]string{"service", "run", "cache-reports"}, n.Args()...)...)
			_, text := nodetest.On(t, other.API).Text("GET", "/v2/cache/nodes/"+id, "")
			return strings.Contains(text, n.API)
		})
	}
}

// checkSingleRead makes all nodes read a new image. The store sends it once.
func (r *upgrade) checkSingleRead() {
	t := r.t
	t.Helper()
	r.images++
	data := testkit.DataBytes(r.t, 24<<20+r.images)
	for at := 0; at+128<<10 < len(data); at += 128 << 10 { // every second block is compressible
		clear(data[at+1 : at+64<<10])
	}
	w := nodetest.CreateWebImageWithToken(t, r.nodes[r.images%3], r.web, data, "")
	before := r.saved()
	for _, err := range w.DownloadConcurrently(3, r.nodes...) {
		t.Error(err)
	}
	got, saved := w.BytesServed(), r.saved()-before
	t.Logf("%s: the origin sent %.4f copies, packing saved %.0f bytes", r.mix(), got, saved)
	if got > 1.01 {
		t.Errorf("the origin sent %.4f copies", got)
	}
	if saved == 0 {
		t.Error("nothing was packed between the zones")
	}
}

func (r *upgrade) saved() (sum float64) {
	for _, n := range r.nodes {
		sum += nodetest.ReadMetric(r.t, n, "glimpse_peer_saved_bytes_total")
	}
	return sum
}

// checkWriteVisibility writes through each node and reads through all others.
func (r *upgrade) checkWriteVisibility() {
	t := r.t
	t.Helper()
	for i := range r.nodes {
		turn := i
		next := func() string { turn++; return r.nodes[(turn-1)%3].API }
		if err := runLifecycle(next, len(r.nodes), fmt.Sprint("crossed-", i), testkit.DataBytes(r.t, 1<<20+i)); err != nil {
			t.Errorf("%s, from node %d on: %v", r.mix(), i+1, err)
		}
	}
}

// lives runs image lifecycles behind a load balancer. The function stop returns their
// number.
func (r *upgrade) lives(clients int, balancer string) (stop func() int64) {
	var wg sync.WaitGroup
	var n atomic.Int64
	done := make(chan struct{})
	data := testkit.DataBytes(r.t, 5<<20+1)
	for c := range clients {
		wg.Go(func() {
			for {
				select {
				case <-done:
					return
				case <-time.After(20 * time.Millisecond): // leaves processor time for the nodes
				}
				if err := runLifecycle(func() string { return balancer }, 1, fmt.Sprint("lived-", c, "-", n.Add(1)), data); err != nil {
					r.t.Errorf("%s: behind the balancer: %v", time.Now().Format(time.StampMilli), err)
				}
			}
		})
	}
	stop = sync.OnceValue(func() int64 {
		close(done)
		wg.Wait()
		r.t.Logf("%d images were uploaded, changed, read and deleted", n.Load())
		return n.Load()
	})
	r.t.Cleanup(func() { stop() }) // stops the clients before the load balancer
	return stop
}

// runLifecycle creates, uses and deletes an image. Each request uses the next address, and
// each write is followed by several reads. It returns the first error.
func runLifecycle(next func() string, reads int, name string, data []byte) error {
	at := "/v2/images"
	ask := func(method, path string, body []byte, want int) ([]byte, error) {
		code, b, err := request(method, "http://"+next()+path, body)
		if err == nil && code != want {
			err = fmt.Errorf("%s: %s %s: %d %.200s", name, method, path, code, b)
		}
		return b, err
	}
	b, err := ask("POST", at, fmt.Appendf(nil, `{"name": %q, "disk_format": "raw", "container_format": "bare"}`, name), 201)
	if err != nil {
		return err
	}
	var m struct{ ID, Name, Status string }
	if err := json.Unmarshal(b, &m); err != nil {
		return err
	}
	at += "/" + m.ID
	shows := func(name, status string) error {
		for range reads {
			b, err := ask("GET", at, nil, 200)
			if err != nil {
				return err
			}
			if err := json.Unmarshal(b, &m); err != nil || m.Name != name || m.Status != status {
				return fmt.Errorf("written was %s, %s, and read %s: %w", name, status, b, err)
			}
		}
		return nil
	}
	if err := shows(name, "queued"); err != nil { // caches the record on all nodes
		return err
	}
	if _, err := ask("PUT", at+"/file", data, 204); err != nil {
		return err
	}
	for range reads {
		switch b, err := ask("GET", at+"/file", nil, 200); {
		case err != nil:
			return err
		case !bytes.Equal(b, data):
			return fmt.Errorf("%s: received %d bytes that differ from its %d bytes", name, len(b), len(data))
		}
	}
	for i := range reads {
		if err := shows(name, "active"); err != nil {
			return err
		}
		name = fmt.Sprint(name, "-", i)
		if _, err := ask("PATCH", at, fmt.Appendf(nil, `[{"op": "replace", "path": "/name", "value": %q}]`, name), 200); err != nil {
			return err
		}
	}
	if err := shows(name, "active"); err != nil {
		return err
	}
	if _, err := ask("DELETE", at, nil, 204); err != nil {
		return err
	}
	for range reads {
		if _, err := ask("GET", at, nil, 404); err != nil {
			return err
		}
	}
	return nil
}

// request sends a request on a new connection.
func request(method, url string, body []byte) (code int, answer []byte, err error) {
	q, err := http.NewRequest(method, url, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	kind := "application/json"
	switch method {
	case http.MethodPatch:
		kind = "application/openstack-images-v2.1-json-patch"
	case http.MethodPut:
		kind = "application/octet-stream"
	}
	q.Header.Set("Content-Type", kind)
	resp, err := nodetest.NoKeepAlive.Do(q)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	answer, err = io.ReadAll(resp.Body)
	return resp.StatusCode, answer, err
}

// checkLogs fails the test if a node has logged warnings or invalid messages since its
// start.
func (r *upgrade) checkLogs() {
	r.t.Helper()
	for _, n := range r.nodes {
		r.quietOf(n)
	}
}

func (r *upgrade) quietOf(n *testenv.Node) {
	t := r.t
	t.Helper()
	_, told := nodetest.On(t, n.Ops).Text("GET", "/metrics", "")
	for _, zero := range []string{
		`glimpse_peer_request_failures_total{reason="invalid_response"}`,
		`glimpse_peer_request_failures_total{reason="wrong_checksum"}`,
		`glimpse_peer_request_failures_total{reason="refused"}`,
		`glimpse_peer_rejected_total{reason="invalid_request"}`, `glimpse_peer_rejected_total{reason="invalid_gossip"}`,
		`glimpse_invalidations_unconfirmed_total`,
	} {
		if !strings.Contains(told, "\n"+zero+" 0\n") {
			_, is, _ := strings.Cut(told, "\n"+zero)
			is, _, _ = strings.Cut(is, "\n")
			t.Errorf("%s, the %s one: %s is%s", r.mix(), r.version(n), zero, is)
		}
	}
	for line := range strings.Lines(n.Log()[r.mark[n]:]) {
		// On a busy machine, health probes are slow, and requests meet a node that has just stopped or opened its link.
		isAllowed := strings.Contains(line, "msg=gossip ") || strings.Contains(line, unreachedPeer)
		if strings.Contains(line, "level=ERROR") || strings.Contains(line, "level=WARN") && !isAllowed {
			t.Errorf("%s, the %s one: %s", r.mix(), r.version(n), line)
		}
	}
}
