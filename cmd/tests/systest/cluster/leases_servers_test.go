//go:build servers

package cluster

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// loadBalancer sends the requests of a client to one of several nodes.
type loadBalancer struct {
	t    *testing.T
	addr func() string // returns the node for the next request
}

var (
	owner    = []string{"X-User-Id", "u1", "X-Project-Id", "p1", "X-Roles", "member,reader"}
	neighbor = []string{"X-User-Id", "u2", "X-Project-Id", "p2", "X-Roles", "member,reader"}
	operator = []string{"X-User-Id", "root", "X-Project-Id", "ops", "X-Roles", "admin,member,reader"}
)

// ask sends a request and returns the status code and body.
func (f loadBalancer) ask(who []string, method, path, body string) (int, string) {
	f.t.Helper()
	a := nodetest.On(f.t, f.addr())
	a.Headers = who
	kind := "application/json"
	switch {
	case method == "PATCH":
		kind = "application/openstack-images-v2.1-json-patch"
	case strings.HasSuffix(path, "/file"):
		kind = "application/octet-stream"
	}
	return a.Text(method, path, body, "Content-Type", kind)
}

// lifecycleStep is a write to an image and the expected result of the next read.
type lifecycleStep struct {
	write func(loadBalancer) (int, string)
	want  int
	seen  func(loadBalancer) error
}

// checkAnswer returns an error if the response has another status code or does not contain
// the text.
func checkAnswer(f loadBalancer, who []string, method, path string, want int, text string) error {
	code, body := f.ask(who, method, path, "")
	if code != want || !strings.Contains(body, text) {
		return fmt.Errorf("%s %s as %s: %d %.200s; want %d with %q", method, path, who[1], code, body, want, text)
	}
	return nil
}

// lifecycleSteps returns the steps from the creation to the deletion of an image.
func lifecycleSteps(id, name string, data []byte) []lifecycleStep {
	at := "/v2/images/" + id
	ask := func(who []string, method, path, body string) func(loadBalancer) (int, string) {
		return func(f loadBalancer) (int, string) { return f.ask(who, method, path, body) }
	}
	sees := func(who []string, path string, want int, text string) func(loadBalancer) error {
		return func(f loadBalancer) error { return checkAnswer(f, who, "GET", path, want, text) }
	}
	return []lifecycleStep{
		{
			ask(owner, "POST", "/v2/images", fmt.Sprintf(`{"id": %q, "name": "new", "disk_format": "raw", "container_format": "bare", "visibility": "shared"}`, id)),
			201, sees(owner, at, 200, `"queued"`),
		},
		{ask(owner, "PUT", at+"/file", string(data)), 204, func(f loadBalancer) error {
			if code, body := f.ask(owner, "GET", at+"/file", ""); code != 200 || !bytes.Equal([]byte(body), data) {
				return fmt.Errorf("uploaded, and the answer is %d with %d bytes", code, len(body))
			}
			return checkAnswer(f, owner, "GET", at, 200, `"active"`)
		}},
		{
			ask(owner, "PATCH", at, fmt.Sprintf(`[{"op": "add", "path": "/name", "value": %q}, {"op": "add", "path": "/flavour", "value": %q}]`, name, name)),
			200, sees(owner, at, 200, fmt.Sprintf(`"flavour":%q`, name)),
		},
		{ask(owner, "POST", at+"/members", `{"member": "p2"}`), 200, func(f loadBalancer) error {
			if code, body := f.ask(neighbor, "GET", at+"/file", ""); code != 200 || !bytes.Equal([]byte(body), data) {
				return fmt.Errorf("shared, and the answer is %d with %d bytes", code, len(body))
			}
			return checkAnswer(f, neighbor, "GET", at, 200, name)
		}},
		{ask(neighbor, "PUT", at+"/members/p2", `{"status": "accepted"}`), 200, func(f loadBalancer) error {
			if err := checkAnswer(f, owner, "GET", at+"/members", 200, `"status":"accepted"`); err != nil {
				return err
			}
			return checkAnswer(f, neighbor, "GET", "/v2/images?visibility=shared", 200, id)
		}},
		{ask(owner, "DELETE", at+"/members/p2", ""), 204, func(f loadBalancer) error {
			if err := checkAnswer(f, neighbor, "GET", at+"/file", 404, ""); err != nil {
				return err
			}
			return checkAnswer(f, neighbor, "GET", at, 404, "")
		}},
		{ask(owner, "PATCH", at, `[{"op": "replace", "path": "/visibility", "value": "community"}]`), 200, sees(neighbor, at, 200, name)},
		{ask(owner, "PATCH", at, `[{"op": "replace", "path": "/visibility", "value": "private"}]`), 200, sees(neighbor, at, 404, "")},
		{ask(operator, "POST", at+"/actions/deactivate", ""), 204, sees(owner, at+"/file", 403, "")},
		{ask(operator, "POST", at+"/actions/reactivate", ""), 204, sees(owner, at+"/file", 200, "")},
		{ask(owner, "DELETE", at, ""), 204, sees(owner, at, 404, "")},
	}
}

// startTrustingCluster starts a cluster that reads the identity of clients from headers.
func startTrustingCluster(t *testing.T, staleness string) []*testenv.Node {
	nodes := testenv.Cluster(t, 3, "registry.max_staleness="+staleness, "auth.mode=trusted-headers")
	return nodes
}

// A write through one node is visible on all other nodes immediately, for clients that
// change the node and behind a real load balancer. The leases are so long that the test
// would notice outdated records.
func TestImageLifecycleBehindLoadBalancer(t *testing.T) {
	t.Parallel()
	nodes := startTrustingCluster(t, "1m")
	turn := 0
	rotation := loadBalancer{t: t, addr: func() string { turn++; return nodes[turn%3].API }}
	lb := testenv.Balancer(t, nodes[0].API, nodes[1].API, nodes[2].API)
	balancer := loadBalancer{t: t, addr: func() string { return lb }}
	reads := 0
	for round := range nodetest.Repetitions(2, 60) {
		f := rotation
		if round%2 == 1 {
			f = balancer
		}
		turn += round // each round sends the writes to other nodes
		id := fmt.Sprintf("00000000-0000-4000-8000-%012d", round)
		for i, step := range lifecycleSteps(id, fmt.Sprint("name-", round), testkit.DataBytes(t, 1<<20+round)) {
			for range nodes { // fill the record caches
				for _, who := range [][]string{owner, neighbor} {
					f.ask(who, "GET", "/v2/images/"+id, "")
				}
			}
			if code, body := step.write(f); code != step.want {
				t.Fatalf("round %d, step %d: %d %s", round, i, code, body)
			}
			for range nodes {
				reads++
				if err := step.seen(f); err != nil {
					t.Errorf("round %d, step %d: stale: %v", round, i, err)
				}
			}
		}
	}
	t.Logf("%d reads right after a write, none stale", reads)
}

// A node is paused or disconnected while it caches records. A write through another node
// waits until the leases of this node have expired, but not longer. After the write, the
// paused node never returns the old record.
func TestPausedNodeServesNoStaleRecords(t *testing.T) {
	t.Parallel()
	const staleness = time.Second
	dsn := testenv.MariaDB(t)
	nodes := startIsolatedNodes(t, []string{dsn, dsn, dsn}, "registry.max_staleness="+staleness.String(), "auth.mode=trusted-headers")
	silent := nodes[2]
	node := func(i int) loadBalancer { return loadBalancer{t: t, addr: func() string { return nodes[i].API }} }
	id := "00000000-0000-4000-8000-000000000001"
	at := "/v2/images/" + id
	for _, step := range lifecycleSteps(id, "first", testkit.DataBytes(t, 1<<20))[:3] {
		if code, body := step.write(node(0)); code != step.want {
			t.Fatal(code, body)
		}
	}
	fired := 0
	for round := range nodetest.Repetitions(2, 30) {
		for range 20 { // renew the lease
			testkit.Must(t, checkAnswer(node(2), owner, "GET", at, 200, ""))
		}
		silence, end := func() { silent.Signal(syscall.SIGSTOP) }, func() { silent.Signal(syscall.SIGCONT) }
		if round%2 == 1 {
			silence, end = func() { silent.peer.SetCut(true) }, func() { silent.peer.SetCut(false) }
		}
		silence()
		fired++
		name := fmt.Sprint("while-it-slept-", round)
		begun := time.Now()
		code, body := node(round%2).ask(owner, "PATCH", at, fmt.Sprintf(`[{"op": "replace", "path": "/flavour", "value": %q}]`, name))
		took := time.Since(begun)
		if code != http.StatusOK {
			t.Fatal(code, body)
		}
		for i := range 2 {
			if err := checkAnswer(node(i), owner, "GET", at, 200, fmt.Sprintf(`"flavour":%q`, name)); err != nil {
				t.Errorf("node %d is stale: %v", i+1, err)
			}
		}
		// The request waits in the socket of the paused node, which answers it first.
		answer := make(chan error, 1)
		asked := sendRequest(t, silent.API, at, owner)
		go func() {
			b, err := io.ReadAll(asked)
			if err == nil && !bytes.Contains(b, fmt.Appendf(nil, `"flavour":%q`, name)) {
				err = fmt.Errorf("stale: %s", b)
			}
			answer <- err
		}()
		if round%2 == 0 {
			end()
		}
		if err := <-answer; err != nil {
			t.Errorf("the silent node: %v", err)
		}
		if err := checkAnswer(node(2), owner, "GET", at, 200, fmt.Sprintf(`"flavour":%q`, name)); err != nil {
			t.Errorf("the silent node, asked again: %v", err)
		}
		end()
		t.Logf("the write took %v beside a silent node, with leases of %v", took.Round(time.Millisecond), staleness)
		if took < staleness {
			t.Errorf("the write did not wait for the silent node")
		}
		nodetest.WaitForCluster(t, plain(nodes)...)
	}
	silences := nodetest.ReadMetric(t, nodes[0].Node, "glimpse_invalidations_unconfirmed_total") + nodetest.ReadMetric(t, nodes[1].Node, "glimpse_invalidations_unconfirmed_total")
	t.Logf("%d stops and cuts, %.0f silences counted", fired, silences)
	if fired == 0 || silences == 0 {
		t.Error("no write met a silent node")
	}
}

// sendRequest sends a request and returns the connection for its response.
func sendRequest(t *testing.T, addr, path string, who []string) io.Reader {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	testkit.Must(t, err)
	t.Cleanup(func() { c.Close() })
	testkit.Must(t, c.SetDeadline(time.Now().Add(testkit.WaitLimit)))
	r, err := http.NewRequest("GET", "http://"+addr+path, nil)
	testkit.Must(t, err)
	for i := 0; i < len(who); i += 2 {
		r.Header.Set(who[i], who[i+1])
	}
	r.Close = true
	testkit.Must(t, r.Write(c))
	return c
}
