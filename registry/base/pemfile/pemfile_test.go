package pemfile

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"strings"
	"testing"
	"time"
)

// newCertificate returns a certificate and its key in PEM form.
func newCertificate(t *testing.T, name string) (cert, key string) {
	t.Helper()
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, c, c, k.Public(), k)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(k)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}))
}

func TestAllCertificatesOfJoinedFilesAreTrusted(t *testing.T) {
	a, key := newCertificate(t, "a")
	b, _ := newCertificate(t, "b")
	c, _ := newCertificate(t, "c")
	block, _ := pem.Decode([]byte(a))
	trusted := string(pem.EncodeToMemory(&pem.Block{Type: "TRUSTED CERTIFICATE", Bytes: append(block.Bytes, 0x30, 0)}))
	for name, text := range map[string]string{
		"plain":                 a + b + c,
		"no newline at the end": strings.TrimSpace(a) + b + strings.TrimSpace(c),
		"no newline anywhere":   strings.TrimSpace(a) + strings.TrimSpace(b) + strings.TrimSpace(c),
		"space at the end":      strings.TrimSpace(a) + " " + b + c,
		"CRLF":                  strings.ReplaceAll(a+b+c, "\n", "\r\n"),
		"byte order marks":      "\ufeff" + a + "\ufeff" + strings.TrimSpace(b) + "\ufeff" + c,
		"comments":              "# a\n" + a + "Subject: b\n" + b + "\n# -----BEGIN CERTIFICATE-----\n# old\n# -----END CERTIFICATE-----\n" + c,
		"indented":              strings.ReplaceAll(a+b+c, "\n", "\n  "),
		"a key between them":    a + key + b + c,
		"trust settings":        trusted + b + c,
	} {
		pool, want := x509.NewCertPool(), x509.NewCertPool()
		want.AppendCertsFromPEM([]byte(a + b + c))
		if err := AddCertificates(pool, []byte(text)); err != nil || !pool.Equal(want) {
			t.Errorf("%s: %v", name, err)
		}
	}
	cut := a + b[:len(b)/2] + "\n" + c
	for text, want := range map[string]string{
		"": "no certificate", key: "no certificate", cut: "line ", a + strings.Replace(b, "MII", "M!I", 1): "the certificate is damaged",
		a + string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte{0x30, 0}})): "certificate 2 of 2",
	} {
		if err := AddCertificates(x509.NewCertPool(), []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// The list of a system must stay usable.
func TestUnsupportedCertificatesAreSkipped(t *testing.T) {
	a, _ := newCertificate(t, "a")
	block, _ := pem.Decode([]byte(a))
	block.Bytes = bytes.Replace(block.Bytes, []byte{0xa0, 3, 2, 1, 2}, []byte{0xa0, 3, 2, 1, 9}, 1)
	laterVersion := string(pem.EncodeToMemory(block))
	pool, want := x509.NewCertPool(), x509.NewCertPool()
	want.AppendCertsFromPEM([]byte(a))
	if err := AddCertificates(pool, []byte(laterVersion+a)); err != nil || !pool.Equal(want) {
		t.Error(err)
	}
	if err := AddCertificates(pool, []byte(laterVersion)); err == nil || !strings.Contains(err.Error(), "version") {
		t.Errorf("only an unsupported certificate: %v", err)
	}
}

func TestKeyPairs(t *testing.T) {
	cert, key := newCertificate(t, "a")
	chain, _ := newCertificate(t, "b")
	pair, err := KeyPair([]byte("\ufeff"+strings.TrimSpace(cert)+chain), []byte("\ufeff"+strings.ReplaceAll(key, "\n", "\r\n")))
	if err != nil || len(pair.Certificate) != 2 {
		t.Errorf("%d certificates, %v", len(pair.Certificate), err)
	}
	if _, err := KeyPair([]byte(cert+key), []byte(cert+key)); err != nil {
		t.Error(err)
	}
	for text, want := range map[string]string{
		strings.ReplaceAll(key, "PRIVATE", "ENCRYPTED PRIVATE"):                                            "encrypted",
		"-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n\nMA==\n-----END RSA PRIVATE KEY-----\n": "encrypted",
		cert: "no private key",
		"":   "no private key",
	} {
		if _, err := KeyPair([]byte(cert), []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestKeysNeedApprovedSizeInFIPSMode(t *testing.T) {
	rsaKey := func(bits uint) any { return &rsa.PublicKey{N: new(big.Int).Lsh(big.NewInt(1), bits-1), E: 65537} }
	for _, c := range []struct {
		key  any
		want string
	}{
		{rsaKey(2048), ""},
		{&ecdsa.PublicKey{Curve: elliptic.P256()}, ""},
		{ed25519.PublicKey{}, ""},
		{rsaKey(1536), "1536 bits"},
		{&ecdsa.PublicKey{Curve: elliptic.P224()}, "P-224"},
	} {
		if err := checkApproved(c.key); (err != nil) != (c.want != "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%T: %v, want %q", c.key, err, c.want)
		}
	}
}

func FuzzPEM(f *testing.F) {
	f.Add("\ufeff# a\n  -----BEGIN CERTIFICATE-----\r\nMAMCAQE=\r\n-----END CERTIFICATE----------BEGIN PRIVATE KEY-----\nMA==\n-----END PRIVATE KEY-----")
	f.Fuzz(func(t *testing.T, text string) {
		all, err := Certificates([]byte(text))
		if len(all) == 0 && err == nil {
			t.Errorf("%q has no certificate, and causes no error", text)
		}
		if _, err := KeyPair([]byte(text), []byte(text)); err == nil && len(all) == 0 {
			t.Errorf("%q is a key pair without a certificate", text)
		}
	})
}
