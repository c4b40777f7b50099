//go:build servers

package cluster

import (
	"bytes"
	"crypto/tls"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cluster/ca"
	"glimpse/cmd/tests/systest/nodetest"
)

// openPorts contains the peer port and the gossip port of a node.
type openPorts struct {
	t *testing.T
	n *testenv.Node
	a *ca.Authority
}

func (g openPorts) refused(reason string) float64 {
	return nodetest.ReadMetric(g.t, g.n, `glimpse_peer_rejected_total{reason="`+reason+`"}`)
}

// lines counts the log lines after a position that contain all texts.
func (g openPorts) lines(mark int, texts ...string) (n int) {
	for line := range strings.Lines(g.n.Log()[mark:]) {
		has := true
		for _, s := range texts {
			has = has && strings.Contains(strings.ReplaceAll(line, `\`, ""), s)
		}
		if has {
			n++
		}
	}
	return n
}

// tlsConfig returns a client configuration with a certificate of this authority. It accepts
// every server.
func (g openPorts) tlsConfig(a *ca.Authority, label, node string, from time.Time) *tls.Config {
	p, err := a.Issue(label, node, from, 24*time.Hour)
	testkit.Must(g.t, err)
	c, err := tls.X509KeyPair(p.Cert, p.Key)
	testkit.Must(g.t, err)
	return &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{c}}
}

// request sends a request and returns the status code, or 0 without a response.
func (g openPorts) request(c *tls.Config, path, body string) int {
	tr := &http.Transport{TLSClientConfig: c, DisableKeepAlives: true}
	resp, err := (&http.Client{Transport: tr, Timeout: testenv.Limit}).Post("https://"+nodetest.PeerOf(g.n)+path, "application/json", strings.NewReader(body))
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, resp.Body) // only the status code matters
	return resp.StatusCode
}

// Foreign nodes and clients connect to the ports of a node. The node rejects each of them,
// counts it, and logs the reason in one line.
func TestPeerAndGossipPortsRejectForeignNodes(t *testing.T) {
	t.Parallel()
	dir, nodes, _ := nodetest.StartSecuredCluster(t, 2)
	pair := func(dir string) *ca.Authority {
		cert, err := os.ReadFile(filepath.Join(dir, "ca.pem"))
		testkit.Must(t, err)
		key, err := os.ReadFile(filepath.Join(dir, "ca-key.pem"))
		testkit.Must(t, err)
		a, err := ca.LoadAuthority(ca.KeyPair{Cert: cert, Key: key})
		testkit.Must(t, err)
		return a
	}
	g := openPorts{t, nodes[0], pair(dir)}
	made, err := ca.CreateAuthority("test", time.Now(), time.Hour)
	testkit.Must(t, err)
	foreign, err := ca.LoadAuthority(made)
	testkit.Must(t, err)
	now := time.Now()
	mine := g.tlsConfig(g.a, "test", "n9", now)
	const open, drop = "/glimpse/peer/v1/open", "/glimpse/peer/v1/drop"
	for _, c := range []struct {
		name   string
		as     *tls.Config
		path   string
		body   string
		code   int // 0: no response
		reason string
		line   string
	}{
		{"no certificate", &tls.Config{InsecureSkipVerify: true}, drop, `{}`, 0, "certificate", "the peer sent no certificate"},
		{"another cluster's label", g.tlsConfig(g.a, "lab", "n9", now), drop, `{}`, 0, "certificate", `for cluster "lab"`},
		{"another CA", g.tlsConfig(foreign, "test", "n9", now), drop, `{}`, 0, "certificate", "no trusted CA"},
		{"expired", g.tlsConfig(g.a, "test", "n9", now.Add(-72*time.Hour)), drop, `{}`, 0, "certificate", "renew the certificate or correct the clock"},
		{"from the future", g.tlsConfig(g.a, "test", "n9", now.Add(72*time.Hour)), drop, `{}`, 0, "certificate", "correct the clock"},
		{"another node's name", mine, open, `{"from": "n8", "to": ""}`, -1, "certificate", "in the name of node"},
		{"garbage", mine, open, "\x00\x01{{{", 400, "invalid_request", "peer refused"},
		{"too much", mine, drop, `{"from": "` + strings.Repeat("x", 4<<20) + `"}`, -1, "invalid_request", "peer refused"},
		{"too little", mine, drop, "", 400, "invalid_request", "peer refused"},
		{"another version", mine, "/glimpse/peer/v9/open", "{}", 404, "invalid_request", "version 1"},
	} {
		before, mark := g.refused(c.reason), len(g.n.Log())
		if code := g.request(c.as, c.path, c.body); c.code >= 0 && code != c.code || code == 200 {
			t.Errorf("%s: %d, want %d", c.name, code, c.code)
		}
		testkit.WaitUntil(t, c.name+" is counted", func() bool { return g.refused(c.reason) > before })
		testkit.WaitUntil(t, c.name+" is in the log", func() bool { return g.lines(mark, c.line) > 0 })
		if n := g.lines(mark, "level=WARN"); n != 1 {
			t.Errorf("%s: %d lines:\n%s", c.name, n, g.n.Log()[mark:])
		}
	}
}

// Many invalid requests arrive at the same time while a node serves clients. The node counts
// all of them and logs some. It closes slow connections, and the cluster stays complete.
func TestNodeServesDuringFloodOfInvalidRequests(t *testing.T) {
	_, nodes, join := nodetest.StartSecuredCluster(t, 2)
	g := openPorts{t: t, n: nodes[0]}
	w := nodetest.CreateWebImage(t, nodes[0], testenv.Nginx(t, ""), 9<<20)
	mark := len(g.n.Log())
	noise := make([]byte, 1200)
	_, _ = rand.NewChaCha8([32]byte{7}).Read(noise)
	var wg sync.WaitGroup
	gossip, strangers, slow := 0, 0, 0
	for _, kind := range []string{"udp", "tcp"} {
		for i := range map[string]int{"udp": 4000, "tcp": 100}[kind] {
			c, err := net.Dial(kind, join)
			testkit.Must(t, err)
			b := noise[i%1000:]
			if kind == "tcp" {
				b = bytes.Repeat(noise, 100)
			}
			_, _ = c.Write(b) // the node may have closed the connection
			c.Close()
			gossip++
		}
	}
	var held []net.Conn
	for range 30 { // these clients begin a TLS handshake and send nothing more
		c, err := net.Dial("tcp", nodetest.PeerOf(g.n))
		testkit.Must(t, err)
		defer c.Close()
		_, err = c.Write([]byte{22, 3, 1})
		testkit.Must(t, err)
		held = append(held, c)
		slow++
	}
	for range 8 {
		wg.Go(func() {
			for range 50 {
				g.request(&tls.Config{InsecureSkipVerify: true}, "/glimpse/peer/v1/drop", "{}")
			}
		})
		strangers += 50
	}
	for range 4 {
		if err := w.Fetch(nodes[1]); err != nil {
			t.Error(err)
		}
	}
	wg.Wait()
	testkit.WaitUntil(t, "each stranger is counted", func() bool { return g.refused("certificate") >= float64(strangers) })
	seen := 0.0
	testkit.WaitUntil(t, "the noise is counted", func() bool {
		seen = 0
		for _, reason := range []string{"wrong_label", "missing_label", "wrong_gossip_key", "invalid_gossip", "gossip_flood"} {
			seen += g.refused(reason)
		}
		return seen > 100 // the kernel drops some packets
	})
	const maxSilence = 20 * time.Second

	for _, c := range held { // closed by the node
		testkit.Must(t, c.SetReadDeadline(time.Now().Add(maxSilence)))
		if _, err := c.Read(make([]byte, 1)); err == nil || os.IsTimeout(err) {
			t.Errorf("a silent client keeps its connection: %v", err)
		}
	}
	nodetest.WaitForCluster(t, nodes...)
	if err := w.Fetch(nodes[1]); err != nil {
		t.Error(err)
	}
	warned := g.lines(mark, "level=WARN") + g.lines(mark, "level=ERROR")
	t.Logf("%d packets and streams of noise, %.0f of them counted; %d strangers, %d slow ones; %d lines in the log", gossip, seen, strangers, slow, warned)
	if warned == 0 || warned > 80 {
		t.Errorf("%d lines in the log", warned)
	}
	if g.lines(mark, "node failed") > 0 {
		t.Error("a node was taken for dead")
	}
}
