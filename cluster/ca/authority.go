package ca

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"time"

	"glimpse/registry/base/pemfile"
)

// KeyPair holds a certificate and its private key in PEM. The key is secret.
type KeyPair struct{ Cert, Key []byte }

// clockTolerance is subtracted from the start of a certificate's validity, because the
// clocks of the nodes differ.
const clockTolerance = time.Hour

// namePrefix and the label of the cluster are the name of a CA.
const namePrefix = "glimpse cluster "

// CreateAuthority creates a CA for the cluster label. It is valid for life.
func CreateAuthority(label string, now time.Time, life time.Duration) (KeyPair, error) {
	if err := checkName("label", label); err != nil {
		return KeyPair{}, err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return KeyPair{}, err
	}
	t := &x509.Certificate{
		Subject:               pkix.Name{CommonName: namePrefix + label},
		NotBefore:             now.Add(-clockTolerance),
		NotAfter:              now.Add(life),
		IsCA:                  true,
		MaxPathLenZero:        true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
	return signCertificate(t, t, key, key)
}

// Authority signs the certificates of nodes.
type Authority struct {
	cert *x509.Certificate
	key  crypto.Signer
}

// LoadAuthority parses a CA's certificate and key.
func LoadAuthority(p KeyPair) (*Authority, error) {
	c, err := pemfile.KeyPair(p.Cert, p.Key)
	if err != nil {
		return nil, fmt.Errorf("the cluster CA: %w", err)
	}
	key, ok := c.PrivateKey.(crypto.Signer)
	if !ok || !c.Leaf.IsCA {
		return nil, errors.New("the cluster CA: this is not the certificate of a CA")
	}
	return &Authority{cert: c.Leaf, key: key}, nil
}

// Label returns the label for which CreateAuthority has created the CA, or "" for a CA from another tool.
func (a *Authority) Label() string {
	if label, ok := strings.CutPrefix(a.cert.Subject.CommonName, namePrefix); ok {
		return label
	}
	return ""
}

// IsKeyIn reports whether a text contains the CA's key in PEM.
func (a *Authority) IsKeyIn(text []byte) bool {
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.cert.Raw})
	blocks, _ := pemfile.Blocks(text) // a damaged part must not hide the key
	for _, block := range blocks {
		//mutate:false TestKeyAndCertificatesAreFoundInJoinedFiles
		if _, err := pemfile.KeyPair(cert, pem.EncodeToMemory(block)); err == nil {
			return true
		}
	}
	return false
}

// OnlyCertificates returns the certificates in a PEM file, which can also contain keys.
func OnlyCertificates(text []byte) string {
	var all []byte
	blocks, _ := pemfile.Blocks(text) // a skipped part only reduces the trust
	for _, block := range blocks {
		//mutate:true cmd/glimpse/setup/invitation.TestKeyOfCADoesNotTravel
		//mutate:true TestKeyAndCertificatesAreFoundInJoinedFiles
		if strings.HasSuffix(block.Type, "CERTIFICATE") { // as in pemfile.Certificates
			all = append(all, pem.EncodeToMemory(block)...)
		}
	}
	return string(all)
}

// Issue creates a certificate for a node. It expires with the CA at the latest.
func (a *Authority) Issue(label, node string, now time.Time, life time.Duration) (KeyPair, error) {
	t, err := a.nodeTemplate(label, node, now, life)
	if err != nil {
		return KeyPair{}, err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return KeyPair{}, err
	}
	return signCertificate(t, a.cert, key, a.key)
}

func (a *Authority) nodeTemplate(label, node string, now time.Time, life time.Duration) (*x509.Certificate, error) {
	if err := errors.Join(checkName("label", label), checkName("node id", node)); err != nil {
		return nil, err
	}
	if !now.Before(a.cert.NotAfter) {
		return nil, fmt.Errorf("the cluster CA expired at %s: create a new one", a.cert.NotAfter.Format(time.RFC3339))
	}
	end := now.Add(life)
	if end.After(a.cert.NotAfter) {
		end = a.cert.NotAfter
	}
	return &x509.Certificate{
		Subject:     pkix.Name{CommonName: node},
		URIs:        nodeURIs(label, node),
		NotBefore:   now.Add(-clockTolerance),
		NotAfter:    end,
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, nil
}

func signCertificate(t, parent *x509.Certificate, key, by crypto.Signer) (KeyPair, error) {
	der, err := x509.CreateCertificate(rand.Reader, t, parent, key.Public(), by) // a nil serial number makes it choose one
	if err != nil {
		return KeyPair{}, err
	}
	k, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return KeyPair{}, err
	}
	return KeyPair{
		Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		Key:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: k}),
	}, nil
}
