package ca

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"glimpse/registry/base/pemfile"
)

// Config names the files of a node's certificate and the identity that it must have.
type Config struct {
	CA, Cert, Key string // PEM files
	Label, Node   string
	Now           func() time.Time // for tests; nil: time.Now
}

// Identity is a node's certificate, its key and the CAs that the node trusts.
type Identity struct {
	config  Config
	current atomic.Pointer[credentials]
}

// credentials holds the contents of the files. It is immutable.
type credentials struct {
	files [3][]byte
	cert  tls.Certificate
	roots *x509.CertPool
}

// OpenIdentity loads the files. It returns an error for a certificate that other nodes would
// reject.
func OpenIdentity(c Config) (*Identity, error) {
	if c.Now == nil {
		c.Now = time.Now
	}
	i := &Identity{config: c}
	if _, err := i.Reload(); err != nil {
		return nil, err
	}
	return i, nil
}

// Reload loads the files again and reports whether their contents changed. After an error
// the previous contents stay in use.
func (i *Identity) Reload() (changed bool, err error) {
	use, err := i.Prepare()
	if use != nil {
		use()
	}
	return use != nil, err
}

// Prepare loads and checks the files without using them. The returned function puts them
// into use; it is nil if the contents did not change.
func (i *Identity) Prepare() (use func(), err error) {
	l := &credentials{roots: x509.NewCertPool()}
	for n, name := range []string{i.config.CA, i.config.Cert, i.config.Key} {
		if l.files[n], err = os.ReadFile(name); err != nil {
			return nil, fmt.Errorf("cluster.tls: %w", err)
		}
	}
	//mutate:replace TestReloadChangesTrustedAuthorities bytes.Equal(old.files[0], l.files[0]) => true
	if old := i.current.Load(); old != nil && bytes.Equal(old.files[0], l.files[0]) && bytes.Equal(old.files[1], l.files[1]) && bytes.Equal(old.files[2], l.files[2]) {
		return nil, nil
	}
	if err := pemfile.AddCertificates(l.roots, l.files[0]); err != nil {
		return nil, fmt.Errorf("cluster.tls.ca: %s: %w", i.config.CA, err)
	}
	if l.cert, err = pemfile.KeyPair(l.files[1], l.files[2]); err != nil {
		return nil, fmt.Errorf("cluster.tls: %s and %s: %w", i.config.Cert, i.config.Key, err)
	}
	for _, use := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		//mutate:false TestCertificateOfAnotherToolNeedsChainUsageAndOneName
		if err := i.verify(parseChain(l.cert), l.roots, i.config.Node, use); err != nil {
			return nil, fmt.Errorf("cluster.tls.cert: %s: %w", i.config.Cert, err)
		}
	}
	return func() { i.current.Store(l) }, nil
}

// parseChain returns the certificates of c in the form in which a peer verifies them.
func parseChain(c tls.Certificate) []*x509.Certificate {
	list := []*x509.Certificate{c.Leaf}
	for _, der := range c.Certificate[1:] {
		if more, err := x509.ParseCertificate(der); err == nil {
			list = append(list, more)
		}
	}
	return list
}

// ValidFor returns the time until the node's certificate expires.
func (i *Identity) ValidFor() time.Duration {
	return i.current.Load().cert.Leaf.NotAfter.Sub(i.config.Now())
}

// Certificates returns the contents of the files with the CAs and with the node's certificate, as they are in use.
func (i *Identity) Certificates() (ca, cert []byte) {
	files := i.current.Load().files
	return files[0], files[1]
}

// ServerConfig returns the TLS configuration of the peer listener.
func (i *Identity) ServerConfig() *tls.Config {
	return &tls.Config{
		//mutate:replace TestNodesRefuseTLS12 VersionTLS13 => VersionTLS12
		MinVersion:             tls.VersionTLS13,
		SessionTicketsDisabled: true, // clients never resume sessions
		// VerifyConnection rejects a missing certificate, with a clearer error than
		// crypto/tls.
		ClientAuth: tls.RequestClientCert,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			return &i.current.Load().cert, nil
		},
		VerifyConnection: func(s tls.ConnectionState) error {
			return i.verify(s.PeerCertificates, i.current.Load().roots, "", x509.ExtKeyUsageClientAuth)
		},
	}
}

// ClientConfig returns the TLS configuration for connections to the given node.
func (i *Identity) ClientConfig(node string) *tls.Config {
	return &tls.Config{
		//mutate:replace TestNodesRefuseTLS12 VersionTLS13 => VersionTLS12
		MinVersion: tls.VersionTLS13,
		// VerifyConnection does the whole verification, because certificates hold no host
		// names.
		InsecureSkipVerify: true,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &i.current.Load().cert, nil
		},
		VerifyConnection: func(s tls.ConnectionState) error {
			if node == "" {
				return errors.New("the connection needs a node id")
			}
			return i.verify(s.PeerCertificates, i.current.Load().roots, node, x509.ExtKeyUsageServerAuth)
		},
	}
}

// PeerNodeID returns the id of the node at the other end of a verified connection.
func PeerNodeID(s *tls.ConnectionState) (node string, err error) {
	if len(s.PeerCertificates) == 0 {
		return "", errNoCertificate
	}
	_, node, err = parseNodeURI(s.PeerCertificates[0])
	return node, err
}

var errNoCertificate = errors.New("the peer sent no certificate")

// verify checks that a trusted CA issued the certificate, that it is valid now, and that it
// names this cluster and the given node. An empty node accepts any node.
func (i *Identity) verify(certs []*x509.Certificate, roots *x509.CertPool, node string, use x509.ExtKeyUsage) error {
	if len(certs) == 0 {
		return errNoCertificate
	}
	now, leaf := i.config.Now(), certs[0]
	label, id, err := parseNodeURI(leaf)
	switch {
	case err != nil:
		return err
	case now.After(leaf.NotAfter):
		return fmt.Errorf("the certificate of node %s expired at %s, but the clock of this node says %s: renew the certificate or correct the clock", id, leaf.NotAfter.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	case now.Before(leaf.NotBefore):
		return fmt.Errorf("the certificate of node %s is valid from %s, but the clock of this node says %s: correct the clock", id, leaf.NotBefore.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	//mutate:false TestInvalidCertificatesAreRejected
	case label != i.config.Label:
		return fmt.Errorf("the certificate is for cluster %q, not for %q", label, i.config.Label)
	//mutate:false cluster/transport.TestForeignNodesAreRefused
	case node != "" && id != node:
		return fmt.Errorf("the certificate is for node %s, not for node %s", id, node)
	}
	between := x509.NewCertPool()
	for _, c := range certs[1:] {
		between.AddCert(c)
	}
	//mutate:false TestCertificateOfAnotherToolNeedsChainUsageAndOneName
	//mutate:replace TestCertificateOfAnotherToolNeedsChainUsageAndOneName {use} => {x509.ExtKeyUsageAny}
	if _, err := leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: between, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{use}}); err != nil {
		return fmt.Errorf("no trusted CA issued the certificate of node %s: %w", id, err)
	}
	return nil
}
