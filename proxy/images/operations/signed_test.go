package operations

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha512"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"math/big"
	"strings"
	"testing"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// signer is a key and the only certificate of a source.
type signer struct {
	key         *ecdsa.PrivateKey
	id          uuid.UUID
	certificate []byte
	tokens      []string
}

func newSigner(t *testing.T) *signer {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	testkit.Must(t, err)
	c := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
	testkit.Must(t, err)
	return &signer{key: key, id: uuid.New(), certificate: der}
}

func (s *signer) Certificate(_ context.Context, id uuid.UUID, token secret.Text) ([]byte, error) {
	s.tokens = append(s.tokens, token.Reveal())
	if id != s.id {
		return nil, errors.New("it was not found")
	}
	return s.certificate, nil
}

// sign returns the properties of an image with these bytes.
func (s *signer) sign(t *testing.T, data []byte) map[string]string {
	t.Helper()
	digest := sha512.Sum384(data)
	signature, err := ecdsa.SignASN1(rand.Reader, s.key, digest[:])
	testkit.Must(t, err)
	return map[string]string{
		"img_signature": base64.StdEncoding.EncodeToString(signature), "img_signature_hash_method": "SHA-384",
		"img_signature_key_type": "ECC_SECP384R1", "img_signature_certificate_uuid": s.id.String(),
	}
}

func TestSignatureOfUploadIsVerified(t *testing.T) {
	data := bytes.Repeat([]byte("some data"), 100)
	for name, c := range map[string]struct {
		change func(properties map[string]string)
		config func(*settings)
		body   []byte
		want   string // part of the error
	}{
		"right":              {body: data},
		"other bytes":        {body: append(data[:len(data)-1:len(data)-1], 'x'), want: "The signature of the image is wrong"},
		"missing bytes":      {body: data[1:], want: "The signature of the image is wrong"},
		"no bytes":           {want: "The signature of the image is wrong"},
		"other certificate":  {func(p map[string]string) { p["img_signature_certificate_uuid"] = uuid.New().String() }, nil, data, "it was not found"},
		"unknown hash":       {func(p map[string]string) { p["img_signature_hash_method"] = "MD5" }, nil, data, "img_signature_hash_method is not"},
		"a property missing": {func(p map[string]string) { delete(p, "img_signature_key_type") }, nil, data[1:], ""},
		"no certificates":    {nil, func(c *settings) { c.Certificates = nil }, data, "no source of certificates"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSigner(t)
			b := newBench(t, func(o *settings) {
				o.Certificates = s
				if c.config != nil {
					c.config(o)
				}
			})
			stale := b.queued(nil) // the record that the caller has cached
			properties := s.sign(t, data)
			if c.change != nil {
				c.change(properties)
			}
			if _, err := b.reg.Update(t.Context(), stale.ID, func(m *image.Image) error { m.Properties = properties; return nil }); err != nil {
				t.Fatal(err)
			}
			m, err := b.Uploader.Upload(t.Context(), Upload{Image: stale, Body: bytes.NewReader(c.body), Announced: -1, Token: "users-token"})
			if c.want != "" {
				if image.KindOf(err) != image.Invalid || !strings.Contains(err.Error(), c.want) {
					t.Errorf("got %v, want %q", err, c.want)
				}
				b.clean(stale.ID)
				return
			}
			if err != nil || m.Status != image.Active {
				t.Errorf("the image is %s: %v", m.Status, err)
			}
			for _, token := range s.tokens {
				if token != "users-token" {
					t.Errorf("the certificate was read with the token %q", token)
				}
			}
		})
	}
}
