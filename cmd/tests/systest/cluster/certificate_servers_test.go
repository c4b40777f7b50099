//go:build servers

package cluster

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"math/big"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cluster/ca"
	"glimpse/cmd/tests/systest/nodetest"
)

// slowReader reads slowly until it is released.
type slowReader struct {
	r    io.Reader
	free <-chan struct{}
	read atomic.Int64 // before it was
}

func (s *slowReader) Read(b []byte) (int, error) {
	select {
	case <-s.free:
		return s.r.Read(b)
	case <-time.After(50 * time.Millisecond):
	}
	n, err := s.r.Read(b[:min(len(b), 64<<10)])
	s.read.Add(int64(n))
	return n, err
}

// writeShortLivedCertificate gives a node a certificate that expires soon. The CA is in dir.
func writeShortLivedCertificate(t *testing.T, dir string, n *testenv.Node, life time.Duration) {
	t.Helper()
	cert, err := os.ReadFile(dir + "/ca.pem")
	testkit.Must(t, err)
	key, err := os.ReadFile(dir + "/ca-key.pem")
	testkit.Must(t, err)
	authority, err := ca.LoadAuthority(ca.KeyPair{Cert: cert, Key: key})
	testkit.Must(t, err)
	pair, err := authority.Issue("test", readClusterView(t, n).Self, time.Now(), life)
	testkit.Must(t, err)
	testkit.Must(t, os.WriteFile(nodetest.SettingOf(n, "cluster.tls.key"), pair.Key, 0o600))
	testkit.Must(t, os.WriteFile(nodetest.SettingOf(n, "cluster.tls.cert"), pair.Cert, 0o600))
}

// readSerialNumber returns the serial number of the certificate in the node's file.
func readSerialNumber(t *testing.T, n *testenv.Node) *big.Int {
	t.Helper()
	b, err := os.ReadFile(nodetest.SettingOf(n, "cluster.tls.cert"))
	testkit.Must(t, err)
	block, _ := pem.Decode(b)
	c, err := x509.ParseCertificate(block.Bytes)
	testkit.Must(t, err)
	return c.SerialNumber
}

// dialForSerialNumber connects to a node like another node does. It returns the serial
// number of the certificate.
func dialForSerialNumber(t *testing.T, from, to *testenv.Node) (*big.Int, error) {
	t.Helper()
	as, err := ca.OpenIdentity(ca.Config{
		CA: nodetest.SettingOf(from, "cluster.tls.ca"), Cert: nodetest.SettingOf(from, "cluster.tls.cert"), Key: nodetest.SettingOf(from, "cluster.tls.key"), Label: "test", Node: readClusterView(t, from).Self,
	})
	testkit.Must(t, err)
	c, err := tls.Dial("tcp", nodetest.PeerOf(to), as.ClientConfig(readClusterView(t, to).Self))
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.ConnectionState().PeerCertificates[0].SerialNumber, nil
}

// allNodesAnswer reports whether a node receives statistics from all nodes.
func allNodesAnswer(t *testing.T, by *testenv.Node) bool {
	t.Helper()
	for _, n := range readClusterView(t, by).Nodes {
		if n.Vitals == nil {
			return false
		}
	}
	return true
}

const certLeft = "glimpse_cluster_certificate_seconds"
