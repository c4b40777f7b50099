package ca

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"time"

	"glimpse/registry/base/pemfile"
)

// A renewal certifies the key that a node has already, so no private key travels and the node replaces only one file. The messages
// pass through other nodes, which the Authority does not trust.

// Proof shows that a node has the key of its certificate now.
type Proof struct {
	Name      string // for the operator
	Cert      []byte // DER
	Signature []byte
}

// provedText begins unlike the messages that TLS signs with the same key.
func provedText(challenge, name string) []byte {
	return fmt.Appendf(nil, "glimpse renewal 1\n%q\n%q", challenge, name)
}

// Prove answers a challenge that the Authority's side has drawn at random.
func (i *Identity) Prove(challenge, name string) (p Proof, err error) {
	c := i.current.Load().cert
	signer, ok := c.PrivateKey.(crypto.Signer)
	if !ok {
		return p, errors.New("the key in cluster.tls can't sign")
	}
	text, hash := provedText(challenge, name), crypto.Hash(0)
	if _, signsText := signer.(ed25519.PrivateKey); !signsText {
		digest := sha256.Sum256(text)
		text, hash = digest[:], crypto.SHA256
	}
	p = Proof{Name: name, Cert: c.Leaf.Raw}
	p.Signature, err = signer.Sign(rand.Reader, text, hash)
	return p, err
}

var proofAlgorithms = map[x509.PublicKeyAlgorithm]x509.SignatureAlgorithm{
	x509.ECDSA: x509.ECDSAWithSHA256, x509.RSA: x509.SHA256WithRSA, x509.Ed25519: x509.PureEd25519,
}

// ProvedNode is a node whose Proof is valid. Only Authority.Check returns such a node.
type ProvedNode struct {
	Name, ID string
	Expires  time.Time

	label, id string
	key       crypto.PublicKey
}

// Check returns the node of a proof, if this CA has signed its certificate and the certificate is still valid.
func (a *Authority) Check(p Proof, challenge string, now time.Time) (ProvedNode, error) {
	c, err := x509.ParseCertificate(p.Cert)
	if err != nil {
		return ProvedNode{}, err
	}
	label, id, err := parseNodeURI(c)
	switch {
	case err != nil:
		return ProvedNode{}, err
	//mutate:false TestRenewalSignsOnlyProvedNodesOfOwnCA
	case c.CheckSignatureFrom(a.cert) != nil:
		return ProvedNode{}, errors.New("another CA has signed its certificate")
	//mutate:false TestRenewalSignsOnlyProvedNodesOfOwnCA
	case now.After(c.NotAfter):
		return ProvedNode{}, errors.New("its certificate has expired")
	//mutate:false TestRenewalSignsOnlyProvedNodesOfOwnCA
	case c.CheckSignature(proofAlgorithms[c.PublicKeyAlgorithm], provedText(challenge, p.Name), p.Signature) != nil:
		return ProvedNode{}, errors.New("it has not proved that it has the key of its certificate")
	}
	return ProvedNode{Name: p.Name, ID: id, Expires: c.NotAfter, label: label, id: id, key: c.PublicKey}, nil
}

// Renew returns a new certificate in DER, and its end. It expires with the CA at the latest.
func (a *Authority) Renew(n ProvedNode, now time.Time, life time.Duration) (cert []byte, end time.Time, err error) {
	t, err := a.nodeTemplate(n.label, n.id, now, life)
	if err != nil {
		return nil, end, err
	}
	cert, err = x509.CreateCertificate(rand.Reader, t, a.cert, n.key, a.key)
	return cert, t.NotAfter, err
}

// Install checks a result of Renew, passes the new content of Config.Cert to write, and uses the certificate. Other parts of the
// file stay, such as further certificates of the chain.
func (i *Identity) Install(der []byte, write func(file string, text []byte) error) error {
	current := i.current.Load()
	renewed, err := x509.ParseCertificate(der)
	if err != nil {
		return err
	}
	chain := parseChain(current.cert)
	old := chain[0]
	chain[0] = renewed
	switch err := i.verify(chain, current.roots, i.config.Node, x509.ExtKeyUsageServerAuth); {
	case err != nil:
		return err
	//mutate:false TestNodeInstallsOnlyRenewalOfItsOwnCertificate
	case !bytes.Equal(renewed.RawSubjectPublicKeyInfo, old.RawSubjectPublicKeyInfo):
		return errors.New("the certificate is for another key")
	//mutate:false TestNodeInstallsOnlyRenewalOfItsOwnCertificate
	case !haveSameIssuer(old, renewed, current.files[0], current.files[1]):
		return errors.New("the certificate is from another CA")
	//mutate:false TestNodeInstallsOnlyRenewalOfItsOwnCertificate
	case renewed.NotAfter.Before(old.NotAfter):
		return errors.New("its certificate lasts longer than the new one")
	}
	//mutate:replace TestNodeInstallsOnlyRenewalOfItsOwnCertificate !bytes.Equal(text, current.files[1]) => text == nil
	if text, err := os.ReadFile(i.config.Cert); err != nil || !bytes.Equal(text, current.files[1]) {
		return errors.Join(errors.New("the file in cluster.tls.cert has changed"), err)
	}
	blocks, err := pemfile.Blocks(current.files[1])
	var text []byte
	for _, b := range blocks {
		if bytes.Equal(b.Bytes, old.Raw) {
			b.Bytes = der
		}
		text = append(text, pem.EncodeToMemory(b)...)
	}
	if err == nil {
		err = write(i.config.Cert, text)
	}
	if err == nil {
		_, err = i.Reload()
	}
	return err
}

// haveSameIssuer reports whether one certificate in the files has signed both. Two CAs can have the same name.
func haveSameIssuer(a, b *x509.Certificate, files ...[]byte) bool {
	all, _ := pemfile.Certificates(bytes.Join(files, []byte("\n"))) // Prepare has checked the files
	for _, der := range all {
		if issuer, err := x509.ParseCertificate(der); err == nil && a.CheckSignatureFrom(issuer) == nil && b.CheckSignatureFrom(issuer) == nil {
			return true
		}
	}
	return false
}
