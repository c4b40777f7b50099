package ca

import (
	"bytes"
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

const day = 24 * time.Hour

// renewable is a CA that has the same name as each other one.
type renewable struct {
	*Authority
	cert []byte
}

func newRenewable(t *testing.T) renewable {
	pair, err := CreateAuthority("prod", time.Now(), 100*day)
	testkit.Must(t, err)
	a, err := LoadAuthority(pair)
	testkit.Must(t, err)
	return renewable{a, pair.Cert}
}

// node has its certificate and its key in one file.
func (a renewable) node(t *testing.T, id string, alsoTrusted ...byte) *Identity {
	pair, err := a.Issue("prod", id, time.Now(), day)
	testkit.Must(t, err)
	dir := t.TempDir()
	c := Config{CA: filepath.Join(dir, "ca"), Cert: filepath.Join(dir, "both"), Key: filepath.Join(dir, "both"), Label: "prod", Node: id}
	testkit.Must(t, os.WriteFile(c.CA, append(alsoTrusted, a.cert...), 0o600))
	testkit.Must(t, os.WriteFile(c.Cert, append(pair.Cert, pair.Key...), 0o600))
	i, err := OpenIdentity(c)
	testkit.Must(t, err)
	return i
}

func prove(t *testing.T, i *Identity) Proof {
	p, err := i.Prove("challenge", "name")
	testkit.Must(t, err)
	return p
}

func TestRenewalSignsOnlyProvedNodesOfOwnCA(t *testing.T) {
	a, now := newRenewable(t), time.Now()
	good := prove(t, a.node(t, "n1"))
	if n, err := a.Check(good, "challenge", now); err != nil || n.ID != "n1" || n.Name != "name" {
		t.Fatalf("got %+v, %v", n, err)
	}
	for _, c := range []struct {
		proof     Proof
		challenge string
		at        time.Time
		want      string
	}{
		{prove(t, newRenewable(t).node(t, "n1")), "challenge", now, "another CA"},
		{good, "challenge", now.Add(2 * day), "expired"},
		{good, "a later challenge", now, "not proved"},
		{Proof{"other name", good.Cert, good.Signature}, "challenge", now, "not proved"},
		{Proof{"name", prove(t, a.node(t, "n2")).Cert, good.Signature}, "challenge", now, "not proved"},
		{Proof{}, "challenge", now, "malformed"},
	} {
		if _, err := a.Check(c.proof, c.challenge, c.at); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}

func TestNodeInstallsOnlyRenewalOfItsOwnCertificate(t *testing.T) {
	a, next := newRenewable(t), newRenewable(t)
	i := a.node(t, "n1", next.cert...)
	renew := func(by renewable, of *Identity, life time.Duration) []byte {
		n, err := a.Check(prove(t, of), "challenge", time.Now())
		testkit.Must(t, err)
		cert, _, err := by.Renew(n, time.Now(), life)
		testkit.Must(t, err)
		return cert
	}
	install := func(cert []byte) error {
		return i.Install(cert, func(file string, text []byte) error { return os.WriteFile(file, text, 0o600) })
	}
	for want, cert := range map[string][]byte{
		"not for node n1": renew(a, a.node(t, "n2"), 9*day),
		"another key":     renew(a, a.node(t, "n1"), 9*day),
		"another CA":      renew(next, i, 9*day),
		"lasts longer":    renew(a, i, time.Hour),
	} {
		if err := install(cert); err == nil || !strings.Contains(err.Error(), want) || i.ValidFor() > day {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	cert := renew(a, i, 9*day)
	testkit.Must(t, install(cert))
	restarted, err := OpenIdentity(i.config)
	testkit.Must(t, err)
	leaf, err := x509.ParseCertificate(cert)
	if err != nil || i.ValidFor() < 8*day || !bytes.Equal(prove(t, restarted).Cert, leaf.Raw) {
		t.Errorf("the certificate is valid for %v (%v)", i.ValidFor(), err)
	}
	testkit.Must(t, os.WriteFile(i.config.Cert, []byte("of another tool"), 0o600))
	if err := install(renew(a, i, 10*day)); err == nil || !strings.Contains(err.Error(), "has changed") {
		t.Errorf("a renewal over a changed file: %v", err)
	}
}
