package engine

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"glimpse/bench/testkit"
)

func TestRequestedChecksOfCertificatesStayOn(t *testing.T) {
	both := filepath.Join(t.TempDir(), "client.pem")
	testkit.Must(t, os.WriteFile(both, clientPEM(t), 0o600))
	for query, checks := range map[string]bool{
		"tls=true&ssl_cert=" + both:        true,
		"tls=1&ssl_cert=" + both:           true,
		"ssl_check_hostname=true":          true,
		"tls=skip-verify&ssl_cert=" + both: false,
		"tls=true&ssl_verify_cert=false":   false,
	} {
		_, a, err := parseURL("mysql://u@127.0.0.1/db?" + query)
		if err != nil || a.tls == nil || a.tls.InsecureSkipVerify == checks {
			t.Errorf("%s: %+v, %v", query, a.tls, err)
		}
	}
}

// clientPEM returns a certificate with its key.
func clientPEM(t *testing.T) []byte {
	public, private, err := ed25519.GenerateKey(nil)
	testkit.Must(t, err)
	cert, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, private)
	testkit.Must(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	testkit.Must(t, err)
	return slices.Concat(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
}
