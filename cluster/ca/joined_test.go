package ca

import (
	"strings"
	"testing"
)

func TestKeyAndCertificatesAreFoundInJoinedFiles(t *testing.T) {
	root, a := newAuthority(t, "prod")
	other, _ := newAuthority(t, "prod")
	for name, edit := range map[string]func(string) string{
		"plain":            func(part string) string { return part },
		"no last newline":  strings.TrimSpace,
		"byte order marks": func(part string) string { return "\ufeff" + part },
		"indented":         func(part string) string { return strings.ReplaceAll("\n"+part, "\n", "\n  ") },
		"damaged parts":    func(part string) string { return "-----BEGIN CERTIFICATE-----\n" + part },
	} {
		without := edit(string(root.Cert)) + edit(string(other.Key))
		with := without + edit(string(root.Key)) + edit(string(other.Cert))
		if found, invented := a.IsKeyIn([]byte(with)), a.IsKeyIn([]byte(without)); !found || invented {
			t.Errorf("%s: with the key: %v, without the key: %v", name, found, invented)
		}
		if got := OnlyCertificates([]byte(with)); got != string(root.Cert)+string(other.Cert) {
			t.Errorf("%s: the certificates are %q", name, got)
		}
	}
	if trusted := strings.ReplaceAll(string(root.Cert), "CERTIFICATE", "TRUSTED CERTIFICATE"); OnlyCertificates([]byte(trusted)) != trusted {
		t.Error("a certificate in the form of OpenSSL is lost")
	}
}
