package listen

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"slices"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

func TestIssuerSurvivesOnlyRenewal(t *testing.T) {
	issue := func(caKey ed25519.PrivateKey, chain ...[]byte) string {
		public, _, err := ed25519.GenerateKey(rand.Reader)
		testkit.Must(t, err)
		ca := &x509.Certificate{Subject: pkix.Name{CommonName: "KollaTestCA"}, SubjectKeyId: caKey[32:]}
		der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{NotAfter: time.Now()}, ca, public, caKey)
		testkit.Must(t, err)
		leaf, err := x509.ParseCertificate(der)
		testkit.Must(t, err)
		pair := tls.Certificate{Certificate: append([][]byte{der}, chain...), Leaf: leaf}
		return (&LoadedCertificate{conf: &tls.Config{Certificates: []tls.Certificate{pair}}}).Issuer()
	}
	ca, namesake := ed25519.NewKeyFromSeed(make([]byte, 32)), ed25519.NewKeyFromSeed(slices.Repeat([]byte{1}, 32))
	if first := issue(ca); first != issue(ca) || first == issue(namesake) || first == issue(ca, []byte("intermediate")) {
		t.Errorf("first %s, renewed %s, other CA %s, with chain %s", first, issue(ca), issue(namesake), issue(ca, []byte("intermediate")))
	}
}
