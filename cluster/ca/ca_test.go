package ca

import (
	"context"
	"crypto/tls"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"glimpse/bench/testkit"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var today = time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC)

const oneDay = 24 * time.Hour

func fixedTime() time.Time { return today }

func newAuthority(t *testing.T, label string) (KeyPair, *Authority) {
	t.Helper()
	p, err := CreateAuthority(label, today, 100*oneDay)
	testkit.Must(t, err)
	a, err := LoadAuthority(p)
	testkit.Must(t, err)
	return p, a
}

func writeFiles(t *testing.T, c Config, root []byte, p KeyPair) {
	t.Helper()
	for name, b := range map[string][]byte{c.CA: root, c.Cert: p.Cert, c.Key: p.Key} {
		testkit.Must(t, os.WriteFile(name, b, 0o600))
	}
}

func testConfig(t *testing.T, label, node string) Config {
	dir := t.TempDir()
	return Config{
		CA: filepath.Join(dir, "ca"), Cert: filepath.Join(dir, "cert"), Key: filepath.Join(dir, "key"),
		Label: label, Node: node, Now: fixedTime,
	}
}

// newIdentity returns an identity with a certificate that is valid for 30 days.
func newIdentity(t *testing.T, root KeyPair, a *Authority, label, id string) *Identity {
	t.Helper()
	c := testConfig(t, label, id)
	p, err := a.Issue(label, id, today, 30*oneDay)
	testkit.Must(t, err)
	writeFiles(t, c, root.Cert, p)
	i, err := OpenIdentity(c)
	testkit.Must(t, err)
	return i
}

// handshake connects both configurations over a pipe and returns the error of each side.
func handshake(t *testing.T, server, client *tls.Config) (serverErr, clientErr error) {
	t.Helper()
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	done := make(chan error, 1)
	go func() {
		s := tls.Server(a, server)
		err := s.HandshakeContext(context.Background())
		if err == nil {
			_, err = s.Write([]byte("x"))
		}
		if err != nil {
			a.Close()
		}
		done <- err
	}()
	c := tls.Client(b, client)
	err := c.HandshakeContext(t.Context())
	if err == nil {
		_, err = c.Read(make([]byte, 1)) // the client learns here that the server rejected it
	}
	b.Close()
	return <-done, err
}

func TestNodesOfOneClusterConnect(t *testing.T) {
	root, a := newAuthority(t, "prod")
	one, two := newIdentity(t, root, a, "prod", "one"), newIdentity(t, root, a, "prod", "two")
	s, c := handshake(t, one.ServerConfig(), two.ClientConfig("one"))
	if s != nil || c != nil {
		t.Fatalf("server: %v, client: %v", s, c)
	}
	if left := one.ValidFor(); left != 30*oneDay {
		t.Errorf("valid for %v", left)
	}
}

func TestInvalidCertificatesAreRejected(t *testing.T) {
	root, a := newAuthority(t, "prod")
	one, two := newIdentity(t, root, a, "prod", "one"), newIdentity(t, root, a, "prod", "two")
	other, b := newAuthority(t, "prod")
	foreign := newIdentity(t, other, b, "prod", "two")
	lab := newIdentity(t, root, a, "lab", "two")

	late := newIdentity(t, root, a, "prod", "two")
	late.config.Now = func() time.Time { return today } // its own clock says that the certificate is valid
	early := one.config
	early.Now = func() time.Time { return today.Add(31 * oneDay) }
	tomorrow := &Identity{config: early}
	tomorrow.current.Store(one.current.Load())
	past := &Identity{config: one.config}
	past.config.Now = func() time.Time { return today.Add(-2 * oneDay) }
	past.current.Store(one.current.Load())

	nobody := two.ClientConfig("one")
	nobody.GetClientCertificate = nil

	for name, c := range map[string]struct {
		server   *Identity
		client   *tls.Config
		byServer bool
		want     string
	}{
		"no certificate":  {one, nobody, true, "the peer sent no certificate"},
		"wrong label":     {one, lab.ClientConfig("one"), false, `the certificate is for cluster "prod", not for "lab"`},
		"label of client": {one, combineConfigs(lab.ClientConfig("one"), two.ClientConfig("one")), true, `the certificate is for cluster "lab", not for "prod"`},
		"other node":      {one, two.ClientConfig("three"), false, "the certificate is for node one, not for node three"},
		"no node id":      {one, two.ClientConfig(""), false, "needs a node id"},
		"other CA":        {one, combineConfigs(foreign.ClientConfig("one"), two.ClientConfig("one")), true, "no trusted CA issued the certificate of node two"},
		"CA of server":    {foreign, two.ClientConfig("two"), false, "no trusted CA issued the certificate of node two"},
		"expired":         {tomorrow, late.ClientConfig("one"), true, "the certificate of node two expired at 2026-05-31T12:00:00Z, but the clock of this node says 2026-06-01T12:00:00Z: renew the certificate"},
		"not valid yet":   {past, two.ClientConfig("one"), true, "the certificate of node two is valid from 2026-05-01T11:00:00Z"},
	} {
		t.Run(name, func(t *testing.T) {
			s, cl := handshake(t, c.server.ServerConfig(), c.client)
			err := cl
			if c.byServer {
				err = s
				if cl == nil {
					t.Error("the client gets no error")
				}
			}
			if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "\n") {
				t.Errorf("got %v, want one line with %q", err, c.want)
			}
		})
	}
}

// combineConfigs returns a configuration that presents the certificate of shows and verifies
// with the authorities of trusts.
func combineConfigs(shows, trusts *tls.Config) *tls.Config {
	trusts.GetClientCertificate = shows.GetClientCertificate
	return trusts
}

func TestRenewedCertificateIsUsedWithoutRestart(t *testing.T) {
	root, a := newAuthority(t, "prod")
	one, two := newIdentity(t, root, a, "prod", "one"), newIdentity(t, root, a, "prod", "two")
	server, client := one.ServerConfig(), two.ClientConfig("one")
	if changed, err := one.Reload(); changed || err != nil {
		t.Fatalf("unchanged files: %v, %v", changed, err)
	}
	p, err := a.Issue("prod", "one", today, 60*oneDay)
	testkit.Must(t, err)
	writeFiles(t, one.config, root.Cert, p)
	if changed, err := one.Reload(); !changed || err != nil {
		t.Fatalf("changed files: %v, %v", changed, err)
	}
	if one.ValidFor() != 60*oneDay {
		t.Errorf("valid for %v", one.ValidFor())
	}
	var seen time.Time
	check := client.VerifyConnection
	client.VerifyConnection = func(s tls.ConnectionState) error {
		seen = s.PeerCertificates[0].NotAfter
		return check(s)
	}
	if s, c := handshake(t, server, client); s != nil || c != nil || !seen.Equal(today.Add(60*oneDay)) {
		t.Fatalf("%v, %v, valid until %v", s, c, seen)
	}

	// A certificate and a key that don't match, as between two writes, change nothing.
	other, err := a.Issue("prod", "one", today, oneDay)
	testkit.Must(t, err)
	writeFiles(t, one.config, root.Cert, KeyPair{Cert: other.Cert, Key: p.Key})
	if changed, err := one.Reload(); changed || err == nil || one.ValidFor() != 60*oneDay {
		t.Fatalf("a certificate with another key: %v, %v, valid for %v", changed, err, one.ValidFor())
	}
}

func TestCertificateThatPeersRejectIsNotLoaded(t *testing.T) {
	root, a := newAuthority(t, "prod")
	other, _ := newAuthority(t, "prod")
	good, err := a.Issue("prod", "one", today, oneDay)
	testkit.Must(t, err)
	for name, c := range map[string]struct {
		label, node string
		root        []byte
		now         time.Time
		want        string
	}{
		"other node":  {"prod", "two", root.Cert, today, "is for node one"},
		"other label": {"lab", "one", root.Cert, today, `for cluster "prod"`},
		"other CA":    {"prod", "one", other.Cert, today, "no trusted CA"},
		"expired":     {"prod", "one", root.Cert, today.Add(2 * oneDay), "renew the certificate"},
		"no CA":       {"prod", "one", []byte("x"), today, "contains no certificate"},
	} {
		cfg := testConfig(t, c.label, c.node)
		cfg.Now = func() time.Time { return c.now }
		writeFiles(t, cfg, c.root, good)
		if _, err := OpenIdentity(cfg); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestAuthorityRejectsInvalidRequests(t *testing.T) {
	root, a := newAuthority(t, "prod")
	p, err := a.Issue("prod", "one", today, 1000*oneDay)
	testkit.Must(t, err)
	if _, err := LoadAuthority(p); err == nil {
		t.Error("the certificate of a node is accepted as a CA")
	}
	if _, err := a.Issue("prod", "one", today.Add(101*oneDay), oneDay); err == nil {
		t.Error("an expired CA issues certificates")
	}
	for _, bad := range []string{"", "a/b", "a b", ".a", "a..b", "ä", strings.Repeat("a", 64)} {
		if _, err := a.Issue("prod", bad, today, oneDay); err == nil {
			t.Errorf("node id %q is accepted", bad)
		}
		if _, err := CreateAuthority(bad, today, oneDay); err == nil {
			t.Errorf("label %q is accepted", bad)
		}
	}
	c := testConfig(t, "prod", "one")
	writeFiles(t, c, root.Cert, p)
	i, err := OpenIdentity(c)
	testkit.Must(t, err)
	if i.ValidFor() != 100*oneDay {
		t.Errorf("the certificate is valid longer than its CA: %v", i.ValidFor())
	}
}
