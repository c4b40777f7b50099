package diagnosis

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/registry/periodic"
)

func certificateUntil(t *testing.T, subject string, days int) []byte {
	t.Helper()
	public, private, err := ed25519.GenerateKey(rand.Reader)
	testkit.Must(t, err)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: subject}, NotAfter: time.Now().Add(time.Duration(24*days+12) * time.Hour)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	testkit.Must(t, err)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})
}

func TestFileExpiresWithFirstCertificateThatWasNotRenewed(t *testing.T) {
	distribution := certificateUntil(t, "retired", -100)
	for i := range maxOwnAuthorities {
		distribution = append(distribution, certificateUntil(t, fmt.Sprint(i), 900)...)
	}
	for name, c := range map[string]struct {
		text []byte
		days int
	}{
		"a chain":        {slices.Concat(certificateUntil(t, "leaf", 90), certificateUntil(t, "intermediate", 5)), 5},
		"a renewed CA":   {slices.Concat(certificateUntil(t, "ca", 900), certificateUntil(t, "ca", 5)), 900},
		"a distribution": {distribution, 900},
	} {
		if got := FindExpiry("key", c.text); len(got) != 1 || int(time.Until(got[0].At).Hours()/24) != c.days {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestCertificatesOfDatabaseURLAreFound(t *testing.T) {
	var c config.Config
	c.Registry.URL = "mysql://user:pass?word@127.0.0.1/glance?ssl_ca=%2Fetc%2Fca.pem&ssl_cert=/etc/node.pem"
	if files := certificateFilesOf(c); files["registry.url.ssl_ca"] != "/etc/ca.pem" || files["registry.url.ssl_cert"] != "/etc/node.pem" {
		t.Errorf("%v", files)
	}
}

func TestServicesWithOneCauseAreOneProblem(t *testing.T) {
	got := Texts(State{Services: []periodic.Status{
		{Name: "a", Err: fmt.Errorf("a: write /x: %w", syscall.EROFS)},
		{Name: "b", Err: errors.Join(fmt.Errorf("b: %w", syscall.EROFS), errors.New("more"))},
		{Name: "c"},
	}}.Problems())
	if len(got) != 1 || !strings.HasPrefix(got[0], "the services a, b fail (read-only file system): ") {
		t.Errorf("%q", got)
	}
}
