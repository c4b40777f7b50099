package listen

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"sync/atomic"

	"glimpse/registry/base/pemfile"
)

// CertificateFiles are the paths of PEM files.
type CertificateFiles struct {
	Cert, Key string
	ClientCA  string // clients need a certificate of this CA; "": no client certificate
}

// Certificate is the TLS configuration of a listener. It can be replaced; open connections keep the previous one.
type Certificate struct {
	section string // section of the configuration
	current atomic.Pointer[LoadedCertificate]
}

// LoadedCertificate is immutable.
type LoadedCertificate struct {
	files [3][]byte
	conf  *tls.Config
}

// OpenCertificate reads the files. Errors name the section of the configuration.
func OpenCertificate(section string, f CertificateFiles) (*Certificate, error) {
	c := &Certificate{section: section}
	use, err := c.Prepare(f)
	if err != nil {
		return nil, err
	}
	use()
	return c, nil
}

// Prepare checks the files. It returns a function that puts them into use, or nil if they have not changed.
func (c *Certificate) Prepare(f CertificateFiles) (use func(), err error) {
	l := &LoadedCertificate{}
	for i, file := range []string{f.Cert, f.Key, f.ClientCA} {
		if file == "" {
			continue
		}
		if l.files[i], err = os.ReadFile(file); err != nil {
			return nil, fmt.Errorf("%s: %w", c.section, err)
		}
	}
	//mutate:replace TestListenerAdmitsOnlyClientsOfCurrentCA bytes.Equal(old.files[2], l.files[2]) => true
	if old := c.current.Load(); old != nil && bytes.Equal(old.files[0], l.files[0]) && bytes.Equal(old.files[1], l.files[1]) && bytes.Equal(old.files[2], l.files[2]) {
		return nil, nil
	}
	pair, err := pemfile.KeyPair(l.files[0], l.files[1])
	if err != nil {
		return nil, fmt.Errorf("%s: %s and %s: %w", c.section, f.Cert, f.Key, err)
	}
	l.conf = &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}, NextProtos: []string{"http/1.1"}}
	//mutate:false TestListenerAdmitsOnlyClientsOfCurrentCA
	if f.ClientCA != "" {
		//mutate:replace cmd/glimpse/node.TestTLSListenerRequiresClientCertificate RequireAndVerifyClientCert => RequireAnyClientCert
		//mutate:replace TestListenerAdmitsOnlyClientsOfCurrentCA RequireAndVerifyClientCert => RequireAnyClientCert
		l.conf.ClientCAs, l.conf.ClientAuth = x509.NewCertPool(), tls.RequireAndVerifyClientCert
		//mutate:false TestWrongFilesReplaceNoCertificate
		if err := pemfile.AddCertificates(l.conf.ClientCAs, l.files[2]); err != nil {
			return nil, fmt.Errorf("%s: client_ca %s: %w", c.section, f.ClientCA, err)
		}
	}
	return func() { c.current.Store(l) }, nil
}

// Secure returns a listener that uses the current certificate for each new connection of ln.
func (c *Certificate) Secure(ln net.Listener) net.Listener {
	return tls.NewListener(ln, &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return c.current.Load().conf, nil },
	})
}

// Current returns the certificate that new connections get.
func (c *Certificate) Current() *LoadedCertificate { return c.current.Load() }

// PublicFiles returns the section of the configuration, and the content of the files in use, without the key.
func (c *Certificate) PublicFiles() (section string, cert, clientCA []byte) {
	files := c.current.Load().files
	return c.section, files[0], files[2]
}
