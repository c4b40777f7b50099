package testkit

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// Certificate is a certificate with its key. Without changes, it is valid for 127.0.0.1, for a day before and after now.
type Certificate struct {
	Cert, Key []byte // PEM

	t      testing.TB
	parsed *x509.Certificate
	signer ed25519.PrivateKey
}

// CertificateChange changes a certificate before it is signed.
type CertificateChange func(*x509.Certificate)

// AsCA lets a certificate issue others.
func AsCA(c *x509.Certificate) { c.IsCA, c.BasicConstraintsValid = true, true }

// Expired ends a certificate an hour ago.
func Expired(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Hour) }

// ForOtherHost makes a certificate invalid for 127.0.0.1.
func ForOtherHost(c *x509.Certificate) { c.IPAddresses = []net.IP{{127, 0, 0, 2}} }

// OnlyFor limits the usage of a certificate.
func OnlyFor(usage x509.ExtKeyUsage) CertificateChange {
	return func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{usage} }
}

// SelfSigned returns a certificate that is its own issuer.
func SelfSigned(t testing.TB, name string, changes ...CertificateChange) Certificate {
	return Certificate{t: t}.Issue(name, changes...)
}

// Issue returns a certificate that c has signed.
func (c Certificate) Issue(name string, changes ...CertificateChange) Certificate {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	Must(c.t, err)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IPAddresses: []net.IP{{127, 0, 0, 1}}, PublicKey: public,
		NotBefore: time.Now().Add(-24 * time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
	}
	for _, change := range changes {
		change(template)
	}
	if c.parsed == nil {
		c.parsed, c.signer = template, private
	}
	der, err := x509.CreateCertificate(rand.Reader, template, c.parsed, template.PublicKey, c.signer)
	Must(c.t, err)
	parsed, err := x509.ParseCertificate(der)
	Must(c.t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	Must(c.t, err)
	return Certificate{
		Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		Key:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}),
		t:    c.t, parsed: parsed, signer: private,
	}
}

// With returns c with an intermediate certificate in its chain.
func (c Certificate) With(intermediate Certificate) Certificate {
	c.Cert = slices.Concat(c.Cert, intermediate.Cert)
	return c
}

// File returns a new file with the chain and the key.
func (c Certificate) File() string { return TempFile(c.t, slices.Concat(c.Cert, c.Key)) }

// TLS returns the settings of a server or a client that presents c.
func (c Certificate) TLS() *tls.Config {
	pair, err := tls.X509KeyPair(c.Cert, c.Key)
	Must(c.t, err)
	return &tls.Config{Certificates: []tls.Certificate{pair}}
}

// Serve runs an HTTPS server that presents c, until the test ends.
func (c Certificate) Serve(h http.Handler) (url string) {
	s := httptest.NewUnstartedServer(h)
	s.TLS, s.Config.ErrorLog = c.TLS(), log.New(io.Discard, "", 0)
	s.StartTLS()
	c.t.Cleanup(s.Close)
	return s.URL
}

// TempFile returns a new file with this content.
func TempFile(t testing.TB, content []byte) string {
	file := filepath.Join(t.TempDir(), "file")
	Must(t, os.WriteFile(file, content, 0o600))
	return file
}

// CheckServerTrust checks that a client trusts only valid certificates of its CA file, unless the client is insecure.
func CheckServerTrust(t testing.TB, connect func(url, caFile string, insecure bool) error) {
	t.Helper()
	root := SelfSigned(t, "root", AsCA)
	between, file := root.Issue("between", AsCA), root.File()
	for name, c := range map[string]struct {
		server         Certificate
		caFile         string
		insecure, want bool
	}{
		"trusted CA":           {root.Issue("server"), file, false, true},
		"with intermediate":    {between.Issue("server").With(between), file, false, true},
		"insecure":             {root.Issue("server"), "", true, true},
		"no CA file":           {root.Issue("server"), "", false, false},
		"CA of the same name":  {root.Issue("server").With(root), SelfSigned(t, "root", AsCA).File(), false, false},
		"without intermediate": {between.Issue("server"), file, false, false},
		"expired":              {root.Issue("server", Expired), file, false, false},
		"other host":           {root.Issue("server", ForOtherHost), file, false, false},
		"only for clients":     {root.Issue("server", OnlyFor(x509.ExtKeyUsageClientAuth)), file, false, false},
	} {
		if err := connect(c.server.Serve(http.NotFoundHandler()), c.caFile, c.insecure); (err == nil) != c.want {
			t.Errorf("%s: want trust %v, got %v", name, c.want, err)
		}
	}
}
