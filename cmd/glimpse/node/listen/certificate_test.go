package listen

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

func openWith(t *testing.T, cert testkit.Certificate, clientCA string) *Certificate {
	t.Helper()
	c, err := OpenCertificate("listen.tls", CertificateFiles{cert.File(), cert.File(), clientCA})
	testkit.Must(t, err)
	return c
}

func TestCloudTrustsOnlyChainsToItsFile(t *testing.T) {
	root, public := testkit.SelfSigned(t, "root", testkit.AsCA), testkit.SelfSigned(t, "root", testkit.AsCA)
	between := root.Issue("between", testkit.AsCA)
	t.Setenv("SSL_CERT_FILE", public.File())
	right, damaged := root.File(), slices.Concat(root.Cert, []byte("-----BEGIN CERTIFICATE-----\nMAA=\n-----END CERTIFICATE-----"))
	for _, file := range []string{right, "", "missing", testkit.TempFile(t, damaged)} {
		var cloud CloudTrust
		cloud.Load(file)
		for name, c := range map[string]struct {
			cert testkit.Certificate
			want bool
		}{
			"CA of the cloud":      {root.Issue("node"), file == right},
			"with intermediate":    {between.Issue("node").With(between), file == right},
			"without intermediate": {between.Issue("node"), false},
			"CA of the system":     {public.Issue("node").With(public), false},
			"only for clients":     {root.Issue("node", testkit.OnlyFor(x509.ExtKeyUsageClientAuth)), false},
		} {
			cert := openWith(t, c.cert, "").Current()
			if first, remembered := cloud.Trusts(cert), cloud.Trusts(cert); first != c.want || remembered != c.want {
				t.Errorf("%s, file %q: want trust %v, twice", name, file, c.want)
			}
		}
	}
}

func TestIssuerDiffersWithoutKeyIdentifiers(t *testing.T) {
	a, b := testkit.SelfSigned(t, "a"), testkit.SelfSigned(t, "b")
	for name, pair := range map[string][2]testkit.Certificate{
		"two CAs":                    {a.Issue("node"), b.Issue("node")},
		"self-signed with other key": {a, testkit.SelfSigned(t, "a")},
	} {
		if openWith(t, pair[0], "").Current().Issuer() == openWith(t, pair[1], "").Current().Issuer() {
			t.Errorf("%s: the issuer is the same", name)
		}
	}
}

func TestOnlyValidServerCertificateServesAnyClient(t *testing.T) {
	root := testkit.SelfSigned(t, "root", testkit.AsCA)
	for name, c := range map[string]struct {
		cert     testkit.Certificate
		clientCA string
		days     int
		want     bool
	}{
		"any usage":          {root.Issue("node"), "", 0, true},
		"only for servers":   {root.Issue("node", testkit.OnlyFor(x509.ExtKeyUsageServerAuth)), "", 0, true},
		"only for clients":   {root.Issue("node", testkit.OnlyFor(x509.ExtKeyUsageClientAuth)), "", 0, false},
		"other host":         {root.Issue("node", testkit.ForOtherHost), "", 0, false},
		"not yet valid":      {root.Issue("node"), "", -2, false},
		"expired":            {root.Issue("node"), "", 2, false},
		"client certificate": {root.Issue("node"), root.File(), 0, false},
	} {
		if got := openWith(t, c.cert, c.clientCA).Current().ServesAnyClientAt("127.0.0.1:443", time.Now().AddDate(0, 0, c.days)); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// admits returns whether the listener completes the handshake of a client.
func admits(t *testing.T, c *Certificate, client *tls.Config) bool {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer ln.Close()
	near, err := net.Dial("tcp", ln.Addr().String())
	testkit.Must(t, err)
	defer near.Close()
	far, err := c.Secure(ln).Accept()
	testkit.Must(t, err)
	done := make(chan error, 1)
	go func() {
		defer far.Close()
		done <- far.(*tls.Conn).Handshake()
	}()
	client.InsecureSkipVerify = true
	_ = tls.Client(near, client).Handshake() // with TLS 1.3, only the server knows the result
	return <-done == nil
}

func TestListenerAdmitsOnlyClientsOfCurrentCA(t *testing.T) {
	server := testkit.SelfSigned(t, "node")
	a, b := testkit.SelfSigned(t, "root", testkit.AsCA), testkit.SelfSigned(t, "root", testkit.AsCA)
	c := openWith(t, a, "")
	for clientCA, want := range map[string][3]bool{"": {true, true, true}, a.File(): {false, true, false}, b.File(): {false, false, true}} {
		use, err := c.Prepare(CertificateFiles{server.File(), server.File(), clientCA})
		if use == nil {
			t.Fatalf("the change is not noticed: %v", err)
		}
		use()
		if got := [3]bool{admits(t, c, &tls.Config{}), admits(t, c, a.Issue("a").TLS()), admits(t, c, b.Issue("b").TLS())}; got != want {
			t.Errorf("without a certificate, with CA a and with CA b: %v, want %v", got, want)
		}
	}
}

func TestWrongFilesReplaceNoCertificate(t *testing.T) {
	cert := testkit.SelfSigned(t, "node")
	c, own, other := openWith(t, cert, ""), cert.File(), testkit.SelfSigned(t, "node").File()
	for files, want := range map[CertificateFiles]string{
		{own, own, ""}:        "<nil>",
		{other, own, ""}:      "does not match",
		{own, other, ""}:      "does not match",
		{own, own, "missing"}: "no such file",

		{own, own, testkit.TempFile(t, cert.Key)}: "client_ca",
	} {
		if use, err := c.Prepare(files); use != nil || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v: want %q, got %v", files, want, err)
		}
		if _, err := OpenCertificate("listen.tls", files); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v at the start: want %q, got %v", files, want, err)
		}
	}
}
