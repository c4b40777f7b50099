package ca

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

func withURIs(t *testing.T, uris ...string) testkit.CertificateChange {
	return func(c *x509.Certificate) {
		for _, text := range uris {
			u, err := url.Parse(text)
			testkit.Must(t, err)
			c.URIs = append(c.URIs, u)
		}
	}
}

func TestCertificateOfAnotherToolNeedsChainUsageAndOneName(t *testing.T) {
	const uri, ok, untrusted, usage, form = "glimpse://prod/node/one", "<nil>", "no trusted CA", "key usage", "URI is not"
	root, named := testkit.SelfSigned(t, "root", testkit.AsCA), withURIs(t, uri)
	between, node := root.Issue("between", testkit.AsCA), root.Issue("node", named)
	foreign := testkit.SelfSigned(t, "root", testkit.AsCA)
	open := func(cert testkit.Certificate) (*Identity, error) {
		return OpenIdentity(Config{CA: root.File(), Cert: cert.File(), Key: cert.File(), Label: "prod", Node: "one"})
	}
	peer, err := open(node)
	testkit.Must(t, err)
	for name, c := range map[string]struct {
		cert               testkit.Certificate
		asServer, asClient string
	}{
		"with intermediate":    {between.Issue("one", named).With(between), ok, ok},
		"without intermediate": {between.Issue("one", named), untrusted, untrusted},
		"brings its own CA":    {foreign.Issue("one", named).With(foreign), untrusted, untrusted},
		"issued by a node":     {node.Issue("one", named).With(node), untrusted, untrusted},
		"only for servers":     {root.Issue("one", named, testkit.OnlyFor(x509.ExtKeyUsageServerAuth)), ok, usage},
		"only for clients":     {root.Issue("one", named, testkit.OnlyFor(x509.ExtKeyUsageClientAuth)), usage, ok},
		"a further scheme":     {root.Issue("one", withURIs(t, uri, "spiffe://prod/node/two")), ok, ok},
		"no name":              {root.Issue("one"), "has 0 URIs", "has 0 URIs"},
		"two names":            {root.Issue("one", withURIs(t, uri+"2", uri)), "has 2 URIs", "has 2 URIs"},
		"other path":           {root.Issue("one", withURIs(t, "glimpse://prod/user/one")), form, form},
		"user":                 {root.Issue("one", withURIs(t, "glimpse://lab@prod/node/one")), form, form},
		"query":                {root.Issue("one", withURIs(t, uri+"?a")), form, form},
		"fragment":             {root.Issue("one", withURIs(t, uri+"#a")), form, form},
	} {
		state := tls.ConnectionState{PeerCertificates: parseChain(c.cert.TLS().Certificates[0])}
		asServer, asClient := peer.ClientConfig("one").VerifyConnection(state), peer.ServerConfig().VerifyConnection(state)
		if !strings.Contains(fmt.Sprint(asServer), c.asServer) || !strings.Contains(fmt.Sprint(asClient), c.asClient) {
			t.Errorf("%s: as a server: %v; as a client: %v", name, asServer, asClient)
		}
		if _, err := open(c.cert); (err == nil) != (c.asServer == ok && c.asClient == ok) {
			t.Errorf("%s: as the own certificate: %v", name, err)
		}
		if id, err := PeerNodeID(&state); c.asClient == ok && id != "one" || c.asClient == form && err == nil {
			t.Errorf("%s: the peer is %q, %v", name, id, err)
		}
	}
	if _, err := PeerNodeID(&tls.ConnectionState{}); err == nil {
		t.Error("a peer without a certificate has an id")
	}
}

func TestReloadChangesTrustedAuthorities(t *testing.T) {
	root, a := newAuthority(t, "prod")
	other, b := newAuthority(t, "prod")
	one := newIdentity(t, root, a, "prod", "one")
	server, client := one.ServerConfig(), one.ClientConfig("two")
	two := tls.ConnectionState{PeerCertificates: parseChain(newIdentity(t, other, b, "prod", "two").current.Load().cert)}
	for i, file := range [][]byte{slices.Concat(root.Cert, other.Cert), root.Cert} {
		testkit.Must(t, os.WriteFile(one.config.CA, file, 0o600))
		_, err := one.Reload()
		testkit.Must(t, err)
		if s, c := server.VerifyConnection(two), client.VerifyConnection(two); (s == nil) != (i == 0) || (c == nil) != (i == 0) {
			t.Errorf("with %d CAs: server: %v, client: %v", 2-i, s, c)
		}
	}
	testkit.Must(t, os.WriteFile(one.config.Key, other.Key, 0o600))
	if _, err := one.Reload(); err == nil {
		t.Error("a wrong key is not noticed")
	}
}

func TestNodesRefuseTLS12(t *testing.T) {
	root, a := newAuthority(t, "prod")
	one := newIdentity(t, root, a, "prod", "one")
	for i, side := range []string{"server", "client"} {
		both := []*tls.Config{one.ServerConfig(), one.ClientConfig("one")}
		both[i].MinVersion, both[i].MaxVersion = tls.VersionTLS12, tls.VersionTLS12
		if _, err := handshake(t, both[0], both[1]); err == nil {
			t.Errorf("a %s with TLS 1.2 is accepted", side)
		}
	}
}

func TestAuthoritySignsOnlyNodesAndKnowsItsLabel(t *testing.T) {
	root, a := newAuthority(t, "prod")
	if c := a.cert; !c.MaxPathLenZero || c.KeyUsage != x509.KeyUsageCertSign || today.Sub(c.NotBefore) != time.Hour {
		t.Errorf("path length %d, usage %d, valid from %s", c.MaxPathLen, c.KeyUsage, c.NotBefore)
	}
	foreign := testkit.SelfSigned(t, "company", testkit.AsCA)
	b, err := LoadAuthority(KeyPair{foreign.Cert, foreign.Key})
	testkit.Must(t, err)
	if a.Label() != "prod" || b.Label() != "" {
		t.Errorf("labels %q and %q", a.Label(), b.Label())
	}
	if _, err := LoadAuthority(KeyPair{root.Cert, foreign.Key}); !strings.Contains(fmt.Sprint(err), "does not match") {
		t.Errorf("with another key: %v", err)
	}
}
