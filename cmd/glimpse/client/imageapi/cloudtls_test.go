package imageapi

import (
	"crypto/x509"
	"encoding/pem"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cluster/ca"
)

func TestOnlyExplicitOffEndsChecksOfCertificates(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	other, err := ca.CreateAuthority("other", time.Now(), time.Hour)
	testkit.Must(t, err)
	right := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	home := t.TempDir()
	t.Chdir(home)
	t.Setenv("HOME", home)
	t.Setenv("OS_CACERT", "")
	t.Setenv("OS_CLIENT_CONFIG_FILE", "clouds.yaml")
	for name, text := range map[string][]byte{
		"right.pem": right, "other.pem": other.Cert, "empty.pem": nil, "hashed/0a1b2c3d.0": right, "plain/ca.pem": right,
	} {
		testkit.Must(t, os.MkdirAll(filepath.Dir(name), 0o700))
		testkit.Must(t, os.WriteFile(name, text, 0o600))
	}
	const connects, refuses = "connects", "unknown authority"
	for keys, want := range map[string]string{
		"":                  refuses,
		"verify: true":      refuses,
		"verify: null":      refuses,
		"verify: ''":        refuses,
		"verify: other.pem": refuses,
		"insecure: false":   refuses,
		"insecure: maybe":   refuses,

		"verify: right.pem":   connects,
		"verify: ~/right.pem": connects,
		"verify: hashed":      connects,
		"verify: False":       connects,
		"verify: no":          connects,
		"insecure: true":      connects,

		"verify: right.pem, cacert: other.pem":              refuses,
		"verify: true, cacert: right.pem":                   connects,
		"regions: [{name: r, values: {verify: other.pem}}]": refuses,

		"verify: flase":     "verify must be true, false or",
		"verify: empty.pem": "no certificate",
		"verify: plain":     "openssl rehash",
		"cacert: none.pem":  "cacert must be",
	} {
		testkit.Must(t, os.WriteFile("clouds.yaml", []byte("clouds: {c: {auth_type: none, "+keys+"}}"), 0o600))
		s, err := Open(t.Context(), Login{Cloud: "c", Endpoint: server.URL})
		if err == nil {
			_, err = s.fetch(t.Context(), request{method: http.MethodGet, base: server.URL}, http.StatusNotFound)
			s.Close()
		}
		got := connects
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", keys, got, want)
		}
	}
}

// Go reads the authorities of the system only once, but glimpse mount runs for months.
func TestLaterLoginTrustsNewAuthorityOfSystem(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	_, err := x509.SystemCertPool()
	testkit.Must(t, err)
	bundle := filepath.Join(t.TempDir(), "bundle.pem")
	t.Setenv("SSL_CERT_FILE", bundle)
	t.Setenv("OS_CACERT", "")
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	for _, text := range [][]byte{nil, authority} {
		testkit.Must(t, os.WriteFile(bundle, text, 0o600))
		s, err := Open(t.Context(), Login{Endpoint: server.URL})
		testkit.Must(t, err)
		_, err = s.ServesDisks(t.Context(), s.Endpoint)
		if s.Close(); (err == nil) != (text != nil) {
			t.Errorf("with %d bytes in the bundle: %v", len(text), err)
		}
	}
}
