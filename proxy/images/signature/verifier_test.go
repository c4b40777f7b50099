package signature

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"uuid"

	"glimpse/bench/testkit"
)

const certificateID = "a5e2f5f6-3d2e-4a3b-9c1d-0f1e2d3c4b5a"

func verify(t *testing.T, properties map[string]string, from Certificates, data []byte) error {
	t.Helper()
	v, err := NewVerifier(t.Context(), properties, from, "token")
	if err != nil {
		return err
	}
	_, _ = v.Write(data[:len(data)/2])
	_, _ = v.Write(data[len(data)/2:])
	return v.Verify()
}

func properties(keyType, hashMethod, signature string) map[string]string {
	return map[string]string{
		"img_signature_certificate_uuid": certificateID, "img_signature_key_type": keyType,
		"img_signature_hash_method": hashMethod, "img_signature": signature,
	}
}

func TestImageIsSignedIfItHasAllFourProperties(t *testing.T) {
	p := properties("", "", "")
	if !IsSigned(p) {
		t.Error("an image with all properties is not signed")
	}
	for name := range properties("", "", "") {
		value := p[name]
		delete(p, name)
		if IsSigned(p) {
			t.Errorf("an image without %s is signed", name)
		}
		p[name] = value
	}
}

func TestCertificateIDMustBeUUID(t *testing.T) {
	for _, id := range []string{"", "../secret", "../../v1/secrets/" + certificateID, certificateID + "/../x", certificateID + "?x"} {
		p := properties("RSA-PSS", "SHA-256", "AAAA")
		p["img_signature_certificate_uuid"] = id
		if err := verify(t, p, nil, nil); err == nil || !strings.Contains(err.Error(), "is not a UUID") {
			t.Errorf("%q: %v", id, err)
		}
	}
}

func TestFolderFindsCertificateByUUID(t *testing.T) {
	dir := t.TempDir()
	id := uuid.MustParse(certificateID)
	if _, err := Folder(dir).Certificate(t.Context(), id, ""); err == nil || err.Error() != "it was not found" {
		t.Error(err)
	}
	for _, ext := range []string{"", ".der", ".crt", ".pem"} {
		if err := os.WriteFile(filepath.Join(dir, certificateID+ext), []byte("file"+ext), 0o600); err != nil {
			t.Fatal(err)
		}
		if b, err := Folder(dir).Certificate(t.Context(), id, ""); err != nil || string(b) != "file"+ext {
			t.Errorf("%s: %q, %v", ext, b, err)
		}
	}
	if _, err := Folder(filepath.Join(dir, "missing")).Certificate(t.Context(), id, ""); err == nil || strings.Contains(err.Error(), dir) {
		t.Errorf("%v", err)
	}
}

func TestSaltCanHaveAnyLength(t *testing.T) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	testkit.Must(t, err)
	digest, other := sha256.Sum256([]byte("disk")), sha256.Sum256([]byte("other disk"))
	for _, salt := range []int{1, 20, sha256.Size, 222} {
		signature, err := rsa.SignPSS(rand.Reader, key, crypto.SHA256, digest[:], &rsa.PSSOptions{SaltLength: salt})
		testkit.Must(t, err)
		k := rsaKey{&key.PublicKey}
		if !k.verify(crypto.SHA256, digest[:], signature) || k.verify(crypto.SHA256, other[:], signature) {
			t.Errorf("a signature with %d bytes of salt does not tell the disk from another one", salt)
		}
	}
}
