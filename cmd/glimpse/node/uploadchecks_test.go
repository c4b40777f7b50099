package node

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
	"time"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin/origintest"
)

func TestConfiguredLimitsRefuseRequests(t *testing.T) {
	nobody := startNode(t, discardLog(), trustHeaders, "api.image_size_cap=100", "api.user_storage_quota=150", "api.image_tag_quota=1",
		"api.image_property_quota=2", "api.image_member_quota=3", "api.disk_formats=[raw]", "api.container_formats=[bare]").user()
	u, data := nobody.as("p", memberRoles), strings.Repeat("x", 100)
	u.expect(413, "PUT", u.create("")+"/file", data+"x")
	first, second := u.upload("", data), u.create("")
	u.expect(413, "PUT", second+"/file", data)
	nobody.as("admins", adminRoles).expect(413, "PUT", second+"/file", data) // the owner needs the space
	nobody.as("q", memberRoles).upload("", data)
	u.expect(204, "DELETE", first, "")
	u.expect(204, "PUT", second+"/file", data)

	u.create(`"tags": ["a"], "a": "1", "b": "2"`)
	u.expect(413, "POST", "/v2/images", `{"tags": ["a", "b"]}`)
	u.expect(413, "POST", "/v2/images", `{"a": "1", "b": "2", "c": "3"}`)
	u.expect(400, "POST", "/v2/images", `{"disk_format": "vmdk"}`)
	u.expect(400, "POST", "/v2/images", `{"container_format": "ova"}`)
	for i, code := range []int{200, 200, 200, 413} {
		u.expect(code, "POST", second+"/members", fmt.Sprintf(`{"member": "project-%d"}`, i))
	}
}

func TestConfiguredChecksApplyToUploads(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	testkit.Must(t, err)
	template := &x509.Certificate{NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	testkit.Must(t, err)
	dir, id, sum := t.TempDir(), uuid.New().String(), sha256.Sum256([]byte("data"))
	writeTestFile(t, dir, id+".der", string(cert))
	signature, err := ecdsa.SignASN1(rand.Reader, key, sum[:])
	testkit.Must(t, err)
	signed := fmt.Sprintf(`"img_signature": %q, "img_signature_hash_method": "SHA-256", "img_signature_key_type": "ECC_SECP384R1",
		"img_signature_certificate_uuid": %q`, base64.StdEncoding.EncodeToString(signature), id)

	// An upload with a signature or an expected hash must not leave its hashes for later.
	u := startNode(t, discardLog(), "signatures.certificates="+dir, "api.hashing_algorithm=sha256", "api.hash_after_upload=true").user()
	for _, attributes := range []string{signed, fmt.Sprintf(`"glimpse_expected_hash": "sha256:%x"`, sum)} {
		u.expect(400, "PUT", u.create(attributes)+"/file", "other")
		if m := u.show(u.upload(attributes, "data")); m["os_hash_value"] != fmt.Sprintf("%x", sum) {
			t.Errorf("got %v", m)
		}
	}
	u.expect(415, "PUT", u.create(`"disk_format": "qcow2"`)+"/file", strings.Repeat("no qcow2", 100))
}

// A conversion changes the hash of an image, and Terraform then rebuilds its servers.
func TestOnlySelectedImagesBecomeRawDisks(t *testing.T) {
	nobody := startNode(t, discardLog(), trustHeaders, "stores.main.store_as=raw", "stores.main.raw_owners=[p]",
		"stores.main.raw_visibilities=[private]", "stores.main.raw_tags=[golden]", "stores.main.raw_max_size=8KiB").user()
	const selected = `"disk_format": "qcow2", "visibility": "private", "tags": ["golden"]`
	for _, c := range []struct {
		want, project, change string
		size                  int
	}{
		{"raw", "p", "", 8 << 10},
		{"qcow2", "q", "", 8 << 10},
		{"qcow2", "p", `, "visibility": "shared"`, 8 << 10},
		{"qcow2", "p", `, "tags": ["other"]`, 8 << 10},
		{"qcow2", "p", `, "glimpse_store_as": "original"`, 8 << 10},
		{"qcow2", "p", "", 9 << 10},
	} {
		u, disk := nobody.as(c.project, memberRoles), strings.Repeat("x", c.size)
		files := map[string]string{"raw": disk, "qcow2": string(origintest.MakeQcow2([]byte(disk)))}
		img := u.upload(selected+c.change, files["qcow2"])
		if m := u.show(img); m["disk_format"] != c.want || u.expect(200, "GET", img+"/file", "") != files[c.want] {
			t.Errorf("%+v: got %v", c, m)
		}
	}
}
