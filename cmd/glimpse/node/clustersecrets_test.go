package node

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cluster/ca"
	"glimpse/cluster/membership"
	"glimpse/cmd/glimpse/config/datadir"
)

func TestConfiguredSecretsProtectConnectionsBetweenNodes(t *testing.T) {
	dir := t.TempDir()
	id, err := datadir.EnsureID(dir)
	testkit.Must(t, err)
	root, err := ca.CreateAuthority("test", time.Now(), 24*time.Hour)
	testkit.Must(t, err)
	authority, err := ca.LoadAuthority(root)
	testkit.Must(t, err)
	own, err := authority.Issue("test", id, time.Now(), time.Hour)
	testkit.Must(t, err)
	glance := httptest.NewServer(http.NotFoundHandler()) // a cluster in front of a Glance needs no database server
	t.Cleanup(glance.Close)
	seed, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer seed.Close()
	n := startNode(t, discardLog(), "data_dir="+dir, "registry.url="+glance.URL, "listen.peer=127.0.0.1:0", "listen.gossip=127.0.0.1:0",
		"cluster.label=test", "cluster.join=["+seed.Addr().String()+"]",
		"cluster.keyring_file="+writeTestFile(t, dir, "gossip.keys", membership.NewKey()+"\n"),
		"cluster.tls.ca="+writeTestFile(t, dir, "ca.pem", string(root.Cert)),
		"cluster.tls.cert="+writeTestFile(t, dir, "node.pem", string(own.Cert)),
		"cluster.tls.key="+writeTestFile(t, dir, "node-key.pem", string(own.Key)))

	// The first message of the gossip follows the plain label. Its type is 10 in memberlist if the message is encrypted.
	deadline := time.Now().Add(testkit.WaitLimit)
	testkit.Must(t, seed.(*net.TCPListener).SetDeadline(deadline))
	conn, err := seed.Accept()
	testkit.Must(t, err)
	defer conn.Close()
	testkit.Must(t, conn.SetDeadline(deadline))
	label := gossipLabel(n.config)
	begin := make([]byte, 2+len(label)+1)
	_, err = io.ReadFull(conn, begin)
	if err != nil || !strings.HasSuffix(string(begin), label+"\x0a") {
		t.Errorf("the gossip begins with %q: %v", begin, err)
	}

	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	resp, err := client.Get("https://" + n.cluster.listener.Addr().String())
	if err == nil {
		resp.Body.Close()
	}
	if err == nil || strings.Contains(err.Error(), "HTTP response") {
		t.Errorf("a peer without a certificate gets an answer: %v", err)
	}
}
