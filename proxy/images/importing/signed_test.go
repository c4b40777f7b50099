package importing

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha512"
	"crypto/x509"
	"encoding/base64"
	"math/big"
	"testing"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// signer has one certificate, which it returns for each id.
type signer struct {
	certificate []byte
	tokens      []string
}

func (s *signer) Certificate(_ context.Context, _ uuid.UUID, token secret.Text) ([]byte, error) {
	s.tokens = append(s.tokens, token.Reveal())
	return s.certificate, nil
}

// sign returns the properties of an image with this data, and a new certificate for them.
func (s *signer) sign(t *testing.T, data string) map[string]string {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	testkit.Must(t, err)
	c := &x509.Certificate{SerialNumber: big.NewInt(1)}
	s.certificate, err = x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
	testkit.Must(t, err)
	digest := sha512.Sum384([]byte(data))
	signature, err := ecdsa.SignASN1(rand.Reader, key, digest[:])
	testkit.Must(t, err)
	return map[string]string{
		"img_signature": base64.StdEncoding.EncodeToString(signature), "img_signature_hash_method": "SHA-384",
		"img_signature_key_type": "ECC_SECP384R1", "img_signature_certificate_uuid": uuid.New().String(),
	}
}

// The data was staged before the image got its signature.
func TestLaterSignatureIsVerified(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	for signed, want := range map[string]image.Status{data: image.Active, "other data": image.Queued} {
		m := n.stage(data)
		properties := s.signer.sign(t, signed)
		_, err := s.reg.Update(t.Context(), m.ID, func(m *image.Image) error { m.Properties = properties; return nil })
		testkit.Must(t, err)
		task := s.wait(n.start(Request{Image: m, Method: GlanceDirect, MustSucceed: true, Caller: Caller{Token: "users-token"}}).ID)
		if got := s.get(m.ID); got.Status != want || (task.Status == registry.TaskSuccess) != (want == image.Active) {
			t.Errorf("the image is %s, want %s; task: %#v", got.Status, want, task)
		}
	}
	if len(s.signer.tokens) != 2 || s.signer.tokens[0] != "users-token" {
		t.Errorf("certificates were read with the tokens %q", s.signer.tokens)
	}
	s.checkObjects(n, map[string]int{"main": 1})
}

// As in Glance, the staging accepts any data.
func TestStagedDataIsJudgedAtImport(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	signature, format := s.signer.sign(t, "other data"), "qcow2"
	for what, change := range map[string]func(*image.Image){
		"signature": func(m *image.Image) { m.Properties = signature },
		"format":    func(m *image.Image) { m.DiskFormat = &format },
	} {
		m, err := s.reg.Update(t.Context(), n.queue().ID, func(m *image.Image) error { change(m); return nil })
		testkit.Must(t, err)
		if m, err = n.stageData(m); err != nil {
			t.Errorf("%s: staging: %v", what, err)
			continue
		}
		task, err := n.Import(t.Context(), Request{Image: m, Method: GlanceDirect, MustSucceed: true})
		if err == nil {
			task = s.wait(task.ID)
		}
		if got := s.get(m.ID); got.Status == image.Active || task.Status == registry.TaskSuccess {
			t.Errorf("%s: the image is %s: %v", what, got.Status, err)
		}
	}
}

// Copies of a signed image need no certificate, so other nodes can make them.
func TestAnyNodeCopiesSignedImage(t *testing.T) {
	s := newSite(t)
	n1, n2 := s.start("n1"), s.start("n2")
	for n1.slots.Take("") || n1.copySlots.Take("") { // n1 is busy
		continue
	}
	stage := func() image.Image {
		properties := s.signer.sign(t, data)
		m, err := s.reg.Update(t.Context(), n1.queue().ID, func(m *image.Image) error { m.Properties = properties; return nil })
		testkit.Must(t, err)
		m, err = n1.stageData(m)
		testkit.Must(t, err)
		return m
	}
	staged, active := stage(), stage()
	n1.start(Request{Image: active, Method: GlanceDirect, MustSucceed: true})
	for _, r := range []Request{{Image: staged, Method: GlanceDirect}, {Image: active, Method: CopyImage}} {
		r.AllStores, r.MustSucceed = true, true
		s.wait(n1.start(r).ID)
		checkImported(t, s.get(r.Image.ID), image.Active, "main", "second", "third")
	}
	s.checkObjects(n2, map[string]int{"main": 2, "second": 2, "third": 2})
}

// The signature that was verified at staging needs no second look at the data.
func TestVerifiedSignatureIsNotVerifiedAgain(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	m := n.queue()
	properties := s.signer.sign(t, data)
	m, err := s.reg.Update(t.Context(), m.ID, func(m *image.Image) error { m.Properties = properties; return nil })
	testkit.Must(t, err)
	m, err = n.stageData(m)
	testkit.Must(t, err)
	if task := n.start(Request{Image: m, Method: GlanceDirect, MustSucceed: true}); task.Status != registry.TaskSuccess || len(s.signer.tokens) != 1 {
		t.Errorf("got %#v after %d certificates", task, len(s.signer.tokens))
	}
}
