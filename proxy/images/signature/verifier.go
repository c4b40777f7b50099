package signature

import (
	"context"
	"crypto"
	"crypto/dsa" //nolint:staticcheck // Glance accepts DSA signatures
	"crypto/ecdsa"
	"crypto/rsa"
	_ "crypto/sha256" // registers SHA-224 and SHA-256
	_ "crypto/sha512" // registers SHA-384 and SHA-512
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"math/big"
	"strings"
	"uuid"

	"glimpse/registry/base/pemfile"
	"glimpse/registry/base/secret"
)

// The properties of a signed image.
const (
	propSignature   = "img_signature"
	propHashMethod  = "img_signature_hash_method"
	propKeyType     = "img_signature_key_type"
	propCertificate = "img_signature_certificate_uuid"
)

var hashMethods = map[string]crypto.Hash{
	"SHA-224": crypto.SHA224, "SHA-256": crypto.SHA256, "SHA-384": crypto.SHA384, "SHA-512": crypto.SHA512,
}

// Certificates is a source of X.509 certificates.
type Certificates interface {
	// Certificate returns a certificate in PEM or DER. The token belongs to the user that
	// uploads the image. Errors hold neither the token nor an answer of another service.
	Certificate(ctx context.Context, id uuid.UUID, token secret.Text) ([]byte, error)
}

// Verifier verifies the signature of the bytes that are written to it.
type Verifier struct {
	hash.Hash
	method    crypto.Hash
	key       publicKey
	signature []byte
}

// Properties returns the names of the properties of a signed image.
func Properties() []string {
	return []string{propSignature, propHashMethod, propKeyType, propCertificate}
}

// IsSigned reports whether an image has all four properties. As in Glance, it is not signed without one of them.
func IsSigned(properties map[string]string) bool {
	for _, p := range Properties() {
		if _, ok := properties[p]; !ok {
			return false
		}
	}
	return true
}

// NewVerifier returns a verifier for a signed image. Its errors and those of Verify are texts for the user.
func NewVerifier(ctx context.Context, properties map[string]string, from Certificates, token secret.Text) (*Verifier, error) {
	signature, err := decodeBase64(properties[propSignature])
	if err != nil {
		return nil, err
	}
	method, ok := hashMethods[properties[propHashMethod]]
	if !ok {
		return nil, fmt.Errorf("%s is not SHA-224, SHA-256, SHA-384 or SHA-512", propHashMethod)
	}
	accepted := keyTypes[properties[propKeyType]]
	if accepted == nil {
		return nil, fmt.Errorf("%s is not RSA-PSS, DSA or a curve such as ECC_SECP384R1", propKeyType)
	}
	id, err := uuid.Parse(properties[propCertificate])
	if err != nil {
		return nil, fmt.Errorf("%s is not a UUID", propCertificate)
	}
	b, err := from.Certificate(ctx, id, token)
	if err != nil {
		return nil, fmt.Errorf("certificate %s: %w", id, err)
	}
	key, err := parseCertificate(b, accepted)
	if err != nil {
		return nil, fmt.Errorf("certificate %s: %w", id, err)
	}
	return &Verifier{Hash: method.New(), method: method, key: key, signature: signature}, nil
}

// Verify returns an error if the signature is not that of the written bytes.
func (v *Verifier) Verify() error {
	//mutate:false TestOnlyKeyOfCertificateSignsData
	if !v.key.verify(v.method, v.Sum(nil), v.signature) {
		return errors.New("the signature does not match the data")
	}
	return nil
}

// decodeBase64 accepts what Python's b64decode accepts: it skips all characters outside of the alphabet.
func decodeBase64(s string) ([]byte, error) {
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/="
	s = strings.Map(func(r rune) rune {
		if strings.ContainsRune(alphabet, r) {
			return r
		}
		return -1
	}, s)
	b, err := base64.StdEncoding.DecodeString(s)
	if err != nil || len(b) == 0 {
		return nil, fmt.Errorf("%s is not encoded in base64", propSignature)
	}
	return b, nil
}

// publicKey verifies the signature of a digest.
type publicKey interface {
	verify(method crypto.Hash, digest, signature []byte) bool
}

// keyTypes accept a certificate's key for a key type. As in cursive, all supported curves fit the elliptic ones.
var keyTypes = map[string]func(key any) (publicKey, error){
	"RSA-PSS":       acceptKey(func(k *rsa.PublicKey) publicKey { return rsaKey{k} }),
	"DSA":           acceptKey(func(k *dsa.PublicKey) publicKey { return dsaKey{k} }),
	"ECC_SECP384R1": acceptCurve, "ECC_SECP521R1": acceptCurve,
	"ECC_SECT409K1": acceptCurve, "ECC_SECT409R1": acceptCurve, "ECC_SECT571K1": acceptCurve, "ECC_SECT571R1": acceptCurve,
}

var acceptCurve = acceptKey(func(k *ecdsa.PublicKey) publicKey { return ecdsaKey{k} })

func acceptKey[K any](wrap func(K) publicKey) func(any) (publicKey, error) {
	return func(key any) (publicKey, error) {
		k, ok := key.(K)
		if !ok {
			return nil, errors.New("its key does not have the type in " + propKeyType)
		}
		return wrap(k), nil
	}
}

// parseCertificate returns the public key of a certificate in PEM or DER, as converted by accepted.
func parseCertificate(b []byte, accepted func(any) (publicKey, error)) (publicKey, error) {
	if parts, err := pemfile.Certificates(b); err == nil {
		b = parts[0]
	}
	c, err := x509.ParseCertificate(b)
	if err != nil {
		return nil, errors.New("it is not an X.509 certificate with a supported key")
	}
	if c.PublicKey == nil {
		return accepted(parsePSSKey(c.RawSubjectPublicKeyInfo))
	}
	return accepted(c.PublicKey)
}

var oidRSAPSS = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 1, 10}

// parsePSSKey returns an RSA key that is limited to RSA-PSS, which crypto/x509 does not parse, or nil.
func parsePSSKey(info []byte) any {
	var i struct {
		Algorithm pkix.AlgorithmIdentifier
		Key       asn1.BitString
	}
	if _, err := asn1.Unmarshal(info, &i); err != nil || !i.Algorithm.Algorithm.Equal(oidRSAPSS) {
		return nil
	}
	k, err := x509.ParsePKCS1PublicKey(i.Key.Bytes)
	if err != nil {
		return nil
	}
	return k
}

type rsaKey struct{ *rsa.PublicKey }

// verify expects MGF1 with the same hash method. The salt can have any length: by default, OpenSSL 3.0 makes the
// longest one, and later versions make one as long as the digest.
func (k rsaKey) verify(method crypto.Hash, digest, signature []byte) bool {
	anySalt := &rsa.PSSOptions{SaltLength: rsa.PSSSaltLengthAuto}
	//mutate:true TestOnlyKeyOfCertificateSignsData
	return rsa.VerifyPSS(k.PublicKey, method, digest, signature, anySalt) == nil
}

type ecdsaKey struct{ *ecdsa.PublicKey }

func (k ecdsaKey) verify(_ crypto.Hash, digest, signature []byte) bool {
	//mutate:true TestOnlyKeyOfCertificateSignsData
	return ecdsa.VerifyASN1(k.PublicKey, digest, signature)
}

type dsaKey struct{ *dsa.PublicKey }

func (k dsaKey) verify(_ crypto.Hash, digest, signature []byte) bool {
	var s struct{ R, S *big.Int }
	if rest, err := asn1.Unmarshal(signature, &s); err != nil || len(rest) > 0 {
		return false
	}
	digest = digest[:min(len(digest), k.Q.BitLen()/8)]
	return dsa.Verify(k.PublicKey, digest, s.R, s.S)
}
