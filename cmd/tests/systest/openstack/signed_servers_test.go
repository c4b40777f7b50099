//go:build servers

package openstack

import (
	"encoding/base64"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// The user signs an image with openssl and stores the certificate in Barbican, as Glance's
// documentation describes it.
func TestSignedImageIsVerifiedWithCertificateFromBarbican(t *testing.T) {
	testenv.Need(t, "openssl")
	k, b := testenv.Keystone(t), testenv.Barbican(t)
	n := testenv.Glimpse(t, "auth.mode=keystone", "auth.keystone.auth_url="+k.URL, "auth.keystone.username=glance", "auth.keystone.password=glancepw")
	a, dir := nodetest.On(t, n.API), t.TempDir()
	a.Token = k.Token(t, "demo", "demopw", "demo")
	key, crt, file, sig := filepath.Join(dir, "key"), filepath.Join(dir, "crt"), filepath.Join(dir, "image"), filepath.Join(dir, "sig")
	nodetest.WriteRandom(t, file, 9<<20)
	testenv.Run(t, nil, "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=signer", "-keyout", key, "-out", crt)
	testenv.Run(t, nil, "openssl", "dgst", "-sha256", "-sign", key, "-sigopt", "rsa_padding_mode:pss", "-out", sig, file)
	read := func(name string) []byte {
		t.Helper()
		data, err := os.ReadFile(name)
		testkit.Must(t, err)
		return data
	}
	properties, err := json.Marshal(map[string]string{
		"disk_format": "raw", "container_format": "bare", "img_signature": base64.StdEncoding.EncodeToString(read(sig)),
		"img_signature_hash_method": "SHA-256", "img_signature_key_type": "RSA-PSS",
		"img_signature_certificate_uuid": b.Store(t, a.Token, "certificate", string(read(crt))),
	})
	testkit.Must(t, err)
	code, body := a.Text("POST", "/v2/images", string(properties), "Content-Type", "application/json")
	var m struct{ ID string }
	if err := json.Unmarshal([]byte(body), &m); code != 201 || err != nil {
		t.Fatal(code, body, err)
	}
	data := read(file)
	data[5<<20] ^= 1
	if code, body := a.Text("PUT", "/v2/images/"+m.ID+"/file", string(data), "Content-Type", "application/octet-stream"); code != 400 {
		t.Errorf("changed data: %d %s", code, body)
	}
	if status := a.Show(m.ID)["status"]; status != "queued" {
		t.Errorf("after a wrong signature the image is %v", status)
	}
	a.Upload(m.ID, file)
	a.CheckDownload(m.ID, file)
}
