package fetch

import (
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

// clientsTrusting returns the client of a node and the client of a command.
func clientsTrusting(t *testing.T, ca []byte) []*Client {
	roots, clients := x509.NewCertPool(), []*Client{newClient(t, Limits{}), NewForUser()}
	roots.AppendCertsFromPEM(ca)
	for _, c := range clients {
		c.http.Transport.(*http.Transport).TLSClientConfig.RootCAs = roots
		t.Cleanup(c.Close)
	}
	return clients
}

func TestRefusedCertificateHasOneMessage(t *testing.T) {
	const want = "The certificate of the server or of a proxy was refused: it is not trusted, expired or invalid."
	ca := testkit.SelfSigned(t, "ca", testkit.AsCA)
	damaged := testkit.Certificate{Cert: []byte("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n")}
	for name, certificate := range map[string]testkit.Certificate{
		"unknown CA": testkit.SelfSigned(t, "internal"), "expired": ca.Issue("internal", testkit.Expired),
		"other host": ca.Issue("internal", testkit.ForOtherHost), "damaged": ca.Issue("internal").With(damaged),
	} {
		for _, c := range clientsTrusting(t, ca.Cert) {
			_, err := read(t, c, certificate.Serve(http.NotFoundHandler()))
			if known, ok := errors.AsType[*image.Error](err); !ok || known.Msg != want {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

// In HTTP/2, a server that wants to renegotiate refuses the request.
func TestDownloadsAvoidHTTP2(t *testing.T) {
	certificate := testkit.SelfSigned(t, "server")
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, r.Proto)
	}))
	s.TLS, s.EnableHTTP2 = certificate.TLS(), true
	s.StartTLS()
	defer s.Close()
	for _, c := range clientsTrusting(t, certificate.Cert) {
		if got, err := read(t, c, s.URL); string(got) != "HTTP/1.1" {
			t.Errorf("%s, %v", got, err)
		}
	}
}
