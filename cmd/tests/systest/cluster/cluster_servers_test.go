//go:build servers

package cluster

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// countSizeRequests returns the number of HEAD requests before the first byte was read.
// Later, each read checks once whether the data has changed.
func countSizeRequests(w *nodetest.WebImage) int {
	w.T.Helper()
	log, err := os.ReadFile(filepath.Join(w.Web.Logs, "access.log"))
	testkit.Must(w.T, err)
	before, _, _ := strings.Cut(string(log), fmt.Sprintf(`"GET /image-%d`, len(w.Data)))
	return strings.Count(before, fmt.Sprintf(`"HEAD /image-%d`, len(w.Data)))
}

// A new image of Glance is unknown to all nodes. Only one node sends the first request to
// the store.
func TestOnlyCoordinatorSendsFirstRequestToStore(t *testing.T) {
	t.Parallel()
	web := testenv.Nginx(t, "")
	nodes := testenv.Cluster(t, 3, nodetest.WebStore...)
	w := nodetest.CreateWebImage(t, nodes[0], web, 5<<20+99)
	before := countSizeRequests(w)
	if before == 0 {
		t.Fatal("no contact is seen")
	}
	_, err := nodetest.OpenTables(t, nodes[0]).Exec("DELETE FROM glimpse_location")
	testkit.Must(t, err)
	for _, err := range w.DownloadConcurrently(20, nodes[1:]...) {
		t.Error(err)
	}
	if n := countSizeRequests(w) - before; n != 1 {
		t.Errorf("%d contacts with the origin", n)
	}
	if got := w.BytesServed(); got > 1.01 {
		t.Errorf("the origin sent %.4f copies", got)
	}
}

// Many clients download an image from three nodes. The nodes read it only once from the
// store.
func TestConcurrentDownloadsFromClusterReadStoreOnce(t *testing.T) {
	web := testenv.Nginx(t, "")
	nodes := testenv.Cluster(t, 3, nodetest.WebStore...)
	w := nodetest.CreateWebImage(t, nodes[0], web, 130<<20+777)
	for _, err := range w.DownloadConcurrently(32, nodes...) {
		t.Error(err)
	}
	t.Logf("the origin sent %.4f copies", w.BytesServed())
	if got := w.BytesServed(); got > 1.01 {
		t.Errorf("the origin sent %.4f copies", got)
	}
	from := 0.0
	for i, n := range nodes {
		peers := nodetest.ReadMetric(t, n, `glimpse_peer_read_bytes_total{zone="same"}`)
		t.Logf("node %d: %.0f bytes from the origin, %.0f from others", i+1, readFromStore(w, n), peers)
		from += peers
	}
	if from < float64(len(w.Data)) {
		t.Errorf("the nodes sent each other %.0f bytes: the test proves nothing", from)
	}
	out := testenv.Run(t, nil, testenv.Binary(t), append([]string{"cluster", "status"}, nodes[1].Args()...)...)
	for _, name := range []string{"n1", "n2", "n3", "ready"} {
		if !strings.Contains(out, name) {
			t.Errorf("cluster status does not tell of %s:\n%s", name, out)
		}
	}
}

// A node is killed while many clients download an image that it owns. The other clients see
// no error, and the store sends little more than one copy.
func TestDownloadsContinueAfterOwnerIsKilled(t *testing.T) {
	const clients = 32
	web := testenv.Nginx(t, "limit_rate 20m;") // per connection; there are several connections
	nodes := testenv.Cluster(t, 3, nodetest.WebStore...)
	w := nodetest.CreateWebImage(t, nodes[0], web, 500<<20+333) // eight extents; the killed node loses up to 32 MiB that it has read ahead
	var storm sync.WaitGroup
	var errs [clients]error
	var over [clients]atomic.Bool
	for i := range clients {
		storm.Go(func() {
			errs[i] = w.Fetch(nodes[i%len(nodes)])
			over[i].Store(true)
		})
	}
	victim := -1
	testkit.WaitUntil(t, "a node reads as an owner", func() bool {
		victim = slices.IndexFunc(nodes, func(n *testenv.Node) bool { return readFromStore(w, n) >= 8<<20 })
		return victim >= 0
	})
	had := readFromStore(w, nodes[victim])
	nodes[victim].Kill()
	for i := range over {
		if i%len(nodes) != victim && over[i].Load() {
			t.Fatalf("a client finished before the owner failed, so the test proves nothing: %v", errs[i])
		}
	}
	storm.Wait()
	clientsOf, failed := [3]int{}, 0
	for i, err := range errs {
		clientsOf[i%len(nodes)]++
		switch {
		case i%len(nodes) == victim:
			if err == nil {
				t.Error("a client of the dead node read all of it")
			}
		case err != nil:
			failed++
			t.Errorf("a client of node %d: %v", i%len(nodes)+1, err)
		}
	}
	given := w.BytesServed()
	t.Logf("node %d was killed after it had read %.0f bytes of %d; of the others' %d clients %d failed; the origin sent %.4f copies",
		victim+1, had, len(w.Data), clients-clientsOf[victim], failed, given)
	if given > 1.10 {
		t.Errorf("the origin sent %.4f copies", given)
	}
}

// readFromStore returns the bytes that a node has read from the store.
func readFromStore(w *nodetest.WebImage, n *testenv.Node) (bytes float64) {
	_, text := nodetest.On(w.T, n.Ops).Text("GET", "/metrics", "")
	m := regexp.MustCompile(`(?m)^glimpse_origin_read_bytes_total\{for="fill",store="web"\} (.*)$`).FindStringSubmatch(text)
	if m == nil {
		return 0 // no reads yet
	}
	bytes, err := strconv.ParseFloat(m[1], 64)
	testkit.Must(w.T, err)
	return bytes
}

// A write through one node is visible on all other nodes immediately, as behind a load
// balancer.
func TestWriteIsVisibleOnAllNodesImmediately(t *testing.T) {
	t.Parallel()
	nodes := testenv.Cluster(t, 3, append([]string{"registry.max_staleness=20s"}, nodetest.WebStore...)...)
	w := nodetest.CreateWebImage(t, nodes[0], testenv.Nginx(t, ""), 1<<20)
	name := func(n *testenv.Node) string {
		s, _ := nodetest.On(t, n.API).Show(w.ID)["name"].(string)
		return s
	}
	cached := func() {
		for _, n := range nodes {
			name(n)
		}
	}
	turn := 0
	for i := range 60 {
		cached()
		want := fmt.Sprint("name-", i)
		patch := fmt.Sprintf(`[{"op": "replace", "path": "/name", "value": %q}]`, want)
		a := nodetest.On(t, nodes[turn%3].API)
		if code, body := a.Text("PATCH", "/v2/images/"+w.ID, patch, "Content-Type", "application/openstack-images-v2.1-json-patch"); code != http.StatusOK {
			t.Fatal(code, body)
		}
		turn++
		if got := name(nodes[turn%3]); got != want {
			t.Fatalf("write %d: another node returns %q, want %q", i, got, want)
		}
	}
	// All nodes reject a deactivated image immediately.
	cached()
	if code, body := nodetest.On(t, nodes[0].API).Text("POST", "/v2/images/"+w.ID+"/actions/deactivate", ""); code != http.StatusNoContent {
		t.Fatal(code, body)
	}
	for i, n := range nodes {
		if shown := nodetest.On(t, n.API).Show(w.ID)["status"]; shown != "deactivated" {
			t.Errorf("node %d returns %v", i+1, shown)
		}
	}
}

// A cluster has a CA, certificates and a gossip key, as the documentation describes. It
// rejects nodes without them and nodes of other clusters. Its gossip key can be replaced
// without a restart.
func TestClusterRequiresCertificatesAndGossipKeys(t *testing.T) {
	t.Parallel()
	bin := testenv.Binary(t)
	dir, nodes, join := nodetest.StartSecuredCluster(t, 3)
	if out, err := exec.Command(bin, "cluster", "init", "--label", "test", "--dir", dir).CombinedOutput(); err == nil {
		t.Errorf("a second init replaced the first one: %s", out)
	}
	keyring, err := os.ReadFile(filepath.Join(dir, "gossip.keys"))
	testkit.Must(t, err)
	web := testenv.Nginx(t, "")
	w := nodetest.CreateWebImage(t, nodes[0], web, 70<<20+111)
	for _, err := range w.DownloadConcurrently(3, nodes...) {
		t.Error(err)
	}
	if got := w.BytesServed(); got > 1.01 {
		t.Errorf("the origin sent %.4f copies", got)
	}

	// A client without a certificate gets no response. The log has one line, and a metric
	// counts it.
	anybody := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	defer anybody.CloseIdleConnections()
	if resp, err := anybody.Get("https://" + nodetest.PeerOf(nodes[0]) + "/glimpse/peer/v1/ping"); err == nil {
		resp.Body.Close()
		t.Errorf("a peer without a certificate was answered: %s", resp.Status)
	}
	testkit.WaitUntil(t, "the refusal is counted", func() bool {
		return nodetest.ReadMetric(t, nodes[0], `glimpse_peer_rejected_total{reason="certificate"}`) > 0
	})

	// A node with the same label but without the gossip key can't join.
	stranger := testenv.Glimpse(t, append(testenv.MemberSettings(t, "stranger", testenv.MariaDB(t), join, t.TempDir()), nodetest.WebStore...)...)
	testkit.WaitUntil(t, "the stranger is refused", func() bool {
		return nodetest.ReadMetric(t, nodes[0], `glimpse_peer_rejected_total{reason="wrong_gossip_key"}`) > 0
	})
	if _, s := nodetest.On(t, stranger.Ops).Text("GET", "/cluster", ""); strings.Contains(s, `"n1"`) {
		t.Errorf("the stranger sees the cluster: %s", s)
	}

	// The gossip key is replaced: the new key is added and used, then the old key is
	// removed.
	old := strings.TrimSpace(string(keyring))
	fresh := strings.TrimSpace(testenv.Run(t, nil, bin, "cluster", "key", "new"))
	for _, step := range [][]string{{"add", fresh}, {"use", fresh}, {"remove", old}} {
		for _, n := range nodes {
			testenv.Run(t, nil, bin, append(append([]string{"cluster", "key"}, step...), n.Args()...)...)
		}
		nodetest.WaitForCluster(t, nodes...)
	}
	// The output contains fingerprints instead of keys.
	if out := testenv.Run(t, nil, bin, append([]string{"cluster", "key", "list"}, nodes[2].Args()...)...); strings.Count(out, "\n") != 1 || strings.Contains(out, fresh) {
		t.Errorf("the keys are now:\n%s", out)
	}
	for _, n := range nodes {
		if strings.Contains(n.Log(), fresh) || strings.Contains(n.Log(), old) {
			t.Error("a gossip key is in the log")
		}
	}
	// SIGHUP reloads the keys. An invalid file changes nothing.
	file := nodetest.SettingOf(nodes[2], "cluster.keyring_file")
	good, err := os.ReadFile(file)
	testkit.Must(t, err)
	for _, c := range []struct{ text, want string }{{"not a key", "was not reloaded, and nothing has changed"}, {string(good), "the configuration was reloaded"}} {
		testkit.Must(t, os.WriteFile(file, []byte(c.text), 0o600))
		nodes[2].Signal(syscall.SIGHUP)
		testkit.WaitUntil(t, c.want, func() bool { return strings.Contains(nodes[2].Log(), c.want) })
	}
	nodetest.WaitForCluster(t, nodes...)

	testenv.Run(t, nil, bin, append([]string{"cluster", "drain"}, nodes[2].Args()...)...)
	<-nodes[2].Done()
	nodes[2].Stop() // the node must end without an error
	nodetest.WaitForCluster(t, nodes[:2]...)
}
