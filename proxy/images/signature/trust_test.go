package signature

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func TestOnlyKeyOfCertificateSignsData(t *testing.T) {
	pss, err := rsa.GenerateKey(rand.Reader, 1024)
	testkit.Must(t, err)
	curve, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	testkit.Must(t, err)
	root, dir := testkit.SelfSigned(t, "root", testkit.AsCA), t.TempDir()
	for keyType, key := range map[string]crypto.Signer{"RSA-PSS": pss, "ECC_SECP384R1": curve} {
		sign := func(data string) string {
			digest := sha256.Sum256([]byte(data))
			signature, err := key.Sign(rand.Reader, digest[:], &rsa.PSSOptions{Hash: crypto.SHA256})
			testkit.Must(t, err)
			return base64.StdEncoding.EncodeToString(signature)
		}
		chain := root.Issue("signer", func(c *x509.Certificate) { c.PublicKey = key.Public() }).With(root).Cert
		der, _ := pem.Decode(chain)
		right := sign("data")
		for i, c := range []struct {
			cert                  []byte
			property, value, want string
		}{
			{chain, propSignature, right, "<nil>"},
			{der.Bytes, propSignature, " " + right, "<nil>"},
			{chain, propSignature, sign("other"), "does not match"},
			{chain, propSignature, "", "base64"},
			{chain, propSignature, "AAAAA", "base64"},
			{chain, propHashMethod, "SHA-384", "does not match"},
			{chain, propHashMethod, "MD5", "is not SHA"},
			{chain, propKeyType, "DSA", "does not have the type"},
			{chain, propKeyType, "RSA", "is not RSA-PSS"},
			{chain, propCertificate, "0" + certificateID[1:], "not found"},
			{root.Key, propSignature, right, "not an X.509"},
		} {
			testkit.Must(t, os.WriteFile(filepath.Join(dir, certificateID), c.cert, 0o600))
			p := properties(keyType, "SHA-256", right)
			p[c.property] = c.value
			if err := verify(t, p, Folder(dir), []byte("data")); !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("%s, case %d: want %q, got %v", keyType, i, c.want, err)
			}
		}
	}
}
