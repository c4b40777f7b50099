//go:build long

package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// Twenty nodes on one overloaded machine respond slowly, but no node is marked as dead. With
// GLIMPSE_SOAK (make soak), this test takes ten minutes.
func TestOverloadedNodesAreNotMarkedDead(t *testing.T) {
	testenv.TakeTurn(t)
	length := time.Duration(nodetest.Repetitions(10, 60)) * time.Second
	if os.Getenv("GLIMPSE_SOAK") != "" {
		length = 10 * time.Minute
	}
	dsn, images, join := testenv.MariaDB(t), t.TempDir(), ""
	var nodes []*testenv.Node
	for i := range 20 {
		own := append(testenv.MemberSettings(t, fmt.Sprint("n", i+1), dsn, join, images), "cache.memory.size=32MiB", "registry.max_open_conns=2")
		if join == "" {
			join = own[1][len("listen.gossip="):]
		}
		nodes = append(nodes, testenv.Glimpse(t, own...))
	}
	nodetest.WaitForCluster(t, nodes...)
	gone := func() (lines []string) {
		for i, n := range nodes {
			for line := range strings.Lines(n.Log()) {
				if strings.Contains(line, "node failed") {
					lines = append(lines, fmt.Sprintf("node %d: %s", i+1, line))
				}
			}
		}
		return lines
	}
	loops := 2 * runtime.NumCPU()
	for range loops {
		busy := exec.CommandContext(t.Context(), "sh", "-c", "while :; do :; done")
		busy.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		testkit.Must(t, busy.Start())
		t.Cleanup(func() { _ = busy.Process.Kill(); _ = busy.Wait() })
	}
	time.Sleep(length)
	for _, line := range gone() {
		t.Error(line)
	}
	t.Logf("%d nodes and %d busy loops on %d processors for %v", len(nodes), loops, runtime.NumCPU(), length)
	nodetest.WaitForCluster(t, nodes...)
	// All other nodes detect a node that really hangs.
	nodes[7].Signal(syscall.SIGSTOP)
	defer nodes[7].Signal(syscall.SIGCONT)
	begun := time.Now()
	for len(gone()) < len(nodes)-1 {
		if time.Since(begun) > 2*time.Minute {
			t.Fatalf("only %d nodes noticed that one hangs", len(gone()))
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Logf("a node that hangs was missed by all after %v", time.Since(begun).Round(time.Second))
}

// An edge zone works without incoming connections and without gossip to other zones. All
// nodes see each other, and writes are visible everywhere immediately. The store sends one
// copy of an image, and the WAN carries one copy to each zone. Disconnected zones serve
// cached images to users with known tokens. After the connection returns, the cluster
// becomes complete again.
func TestZonesOverWAN(t *testing.T) {
	testenv.TakeTurn(t)
	s := startThreeZones(t, "registry.max_staleness=4s")
	// The firewall blocks incoming connections.
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	peer := ""
	for _, a := range s.edge()[0].Args() {
		if p, ok := strings.CutPrefix(a, "listen.peer="); ok {
			peer = p
		}
	}
	if c, err := s.Site(0).Dial(ctx, peer); err == nil || s.Refused.Load() == 0 {
		c.Close()
		t.Error("other nodes can connect to the edge zone")
	}

	w := s.image(testkit.DataBytes(t, nodetest.Repetitions(5, 25)*4<<20+777)) // each chunk has its own owner
	t.Run("storm", func(t *testing.T) { s.checkConcurrentDownloads(w) })
	t.Run("packed", func(t *testing.T) { s.checkCompression() })
	t.Run("writes", func(t *testing.T) { s.writes(w) })
	t.Run("cut", func(t *testing.T) { s.cutOff(w) })
}

// A node renews its certificate while it runs and serves requests. Other nodes reject an
// expired certificate until it is renewed.
func TestCertificateIsRenewedWithoutRestart(t *testing.T) {
	const hour, year = 3600, 364 * 24 * 3600
	dir, nodes, _ := nodetest.StartSecuredCluster(t, 3)
	web := testenv.Nginx(t, "")
	node, others := nodes[1], []*testenv.Node{nodes[0], nodes[2]}
	renew := func() {
		t.Helper()
		testenv.Run(t, nil, testenv.Binary(t), append([]string{"cluster", "cert", "renew", "--ca", dir + "/ca.pem", "--ca-key", dir + "/ca-key.pem"}, node.Args()...)...)
		testkit.WaitUntil(t, "the renewed certificate is taken up", func() bool { return nodetest.ReadMetric(t, node, certLeft) > year })
	}
	if left := nodetest.ReadMetric(t, node, certLeft); left < year {
		t.Fatalf("a new certificate is valid for %.0f s", left)
	}
	writeShortLivedCertificate(t, dir, node, time.Hour)
	testkit.WaitUntil(t, "a certificate for an hour is taken up", func() bool { return nodetest.ReadMetric(t, node, certLeft) < hour })

	// A download through the other nodes continues, and new ones start.
	w := nodetest.CreateWebImage(t, nodes[0], web, 140<<20+5)
	body, err := w.Open(nodes[0])
	testkit.Must(t, err)
	defer body.Close()
	free, done := make(chan struct{}), make(chan error, 1)
	slow := &slowReader{r: body, free: free}
	go func() { done <- w.Compare(slow) }()
	old := readSerialNumber(t, node)
	if got, err := dialForSerialNumber(t, nodes[0], node); err != nil || got.Cmp(old) != 0 {
		t.Errorf("%v, %v", got, err)
	}
	renew()
	if got, err := dialForSerialNumber(t, nodes[0], node); err != nil || got.Cmp(readSerialNumber(t, node)) != 0 || got.Cmp(old) == 0 {
		t.Errorf("a new connection is shown %v, %v; renewed was %v", got, err, old)
	}
	close(free)
	testkit.Must(t, <-done)
	t.Logf("%d of %d bytes were read before the certificate was renewed", slow.read.Load(), len(w.Data))
	if slow.read.Load() == 0 || slow.read.Load() > 64<<20 {
		t.Error("the download ended too early: the test proves nothing")
	}
	gives := func(size int) {
		t.Helper()
		for was := readFromStore(w, node); readFromStore(w, node) == was; size++ { // until the node owns an extent
			one := nodetest.CreateWebImage(t, nodes[0], web, size)
			for _, n := range nodes {
				testkit.Must(t, one.Fetch(n))
			}
		}
	}
	gives(3 << 20)
	refused := func(n *testenv.Node) float64 {
		return nodetest.ReadMetric(t, n, `glimpse_peer_rejected_total{reason="certificate"}`)
	}
	for _, n := range others {
		v := nodetest.ReadMetric(t, n, `glimpse_peer_request_failures_total{reason="refused"}`) + refused(n)
		if v != 0 {
			t.Errorf("%.0f refusals", v)
		}
	}
	if log := node.Log(); strings.Count(log, "the certificate of this node was renewed") != 2 {
		t.Errorf("the log does not name the loaded certificate: %s", log)
	}

	// The certificate expires. A node that starts now has no open connections.
	writeShortLivedCertificate(t, dir, node, 25*time.Second)
	testkit.WaitUntil(t, "the short-lived certificate is loaded", func() bool { return nodetest.ReadMetric(t, node, certLeft) < 60 })
	testkit.WaitUntil(t, "the certificate has expired", func() bool {
		return nodetest.ReadMetric(t, node, certLeft) < 0
	})
	if _, err := dialForSerialNumber(t, nodes[0], node); err == nil || !strings.Contains(err.Error(), "expired at") {
		t.Errorf("a connection to a node with an expired certificate: %v", err)
	}
	nodes[0].Stop()
	nodes[0].Start()
	testkit.WaitUntil(t, "the node is refused as a client", func() bool { readClusterView(t, node); return refused(nodes[0]) > 0 })
	testkit.WaitUntil(t, "the node is refused as a server", func() bool {
		readClusterView(t, nodes[0])
		return nodetest.ReadMetric(t, nodes[0], `glimpse_peer_request_failures_total{reason="refused"}`) > 0
	})
	if log := nodes[0].Log(); !strings.Contains(log, "the certificate of node "+readClusterView(t, node).Self+" expired at ") {
		t.Errorf("the log does not contain the refusal: %s", log)
	}
	if allNodesAnswer(t, nodes[0]) {
		t.Error("what it says of itself is taken")
	}
	one := nodetest.CreateWebImage(t, nodes[0], web, 2<<20)
	for _, n := range nodes { // with its own ways, or the others'
		testkit.Must(t, one.Fetch(n))
	}

	renew()
	testkit.WaitUntil(t, "all speak with all again", func() bool { return allNodesAnswer(t, nodes[0]) && allNodesAnswer(t, node) })
	before := refused(nodes[0])
	gives(4 << 20)
	if now := refused(nodes[0]); now != before {
		t.Errorf("%.0f more refusals after all is well", now-before)
	}
}
