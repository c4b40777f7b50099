package node

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"sync/atomic"

	"glimpse/registry/pemfile"
)

type certificateFiles struct {
	cert, key string
	clientCA  string // clients need a certificate of this CA; "": no client certificate
}

// certificate is the TLS configuration of a listener. It can be replaced; open connections keep the previous one.
type certificate struct {
	section string // section of the configuration
	current atomic.Pointer[loadedCertificate]
}

// loadedCertificate is immutable.
type loadedCertificate struct {
	files [3][]byte
	conf  *tls.Config
}

func openCertificate(section string, f certificateFiles) (*certificate, error) {
	c := &certificate{section: section}
	use, err := c.prepare(f)
	if err != nil {
		return nil, err
	}
	use()
	return c, nil
}

// prepare checks the files. It returns a function that puts them into use, or nil if they have not changed.
func (c *certificate) prepare(f certificateFiles) (use func(), err error) {
	l := &loadedCertificate{}
	for i, file := range []string{f.cert, f.key, f.clientCA} {
		if file == "" {
			continue
		}
		if l.files[i], err = os.ReadFile(file); err != nil {
			return nil, fmt.Errorf("%s: %w", c.section, err)
		}
	}
	if old := c.current.Load(); old != nil && bytes.Equal(old.files[0], l.files[0]) && bytes.Equal(old.files[1], l.files[1]) && bytes.Equal(old.files[2], l.files[2]) {
		return nil, nil
	}
	pair, err := pemfile.KeyPair(l.files[0], l.files[1])
	if err != nil {
		return nil, fmt.Errorf("%s: %s and %s: %w", c.section, f.cert, f.key, err)
	}
	l.conf = &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}, NextProtos: []string{"http/1.1"}}
	if f.clientCA != "" {
		//mutate:replace TestTLSListenerRequiresClientCertificate RequireAndVerifyClientCert => RequireAnyClientCert
		l.conf.ClientCAs, l.conf.ClientAuth = x509.NewCertPool(), tls.RequireAndVerifyClientCert
		if err := pemfile.AddCertificates(l.conf.ClientCAs, l.files[2]); err != nil {
			return nil, fmt.Errorf("%s: client_ca %s: %w", c.section, f.clientCA, err)
		}
	}
	return func() { c.current.Store(l) }, nil
}

// secure returns a listener that uses the current certificate for each new connection of ln.
func (c *certificate) secure(ln net.Listener) net.Listener {
	return tls.NewListener(ln, &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return c.current.Load().conf, nil },
	})
}
