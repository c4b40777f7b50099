package identity

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"glimpse/registry/base/dial"
	"glimpse/registry/base/pemfile"
)

// Limits of a request to Keystone.
const (
	maxResponseBody    = 2 << 20  // bytes; the catalog of a large cloud has about 100 KiB
	maxResponseHeaders = 64 << 10 // bytes
	maxConns           = 32
	dialTimeout        = 3 * time.Second
	ackTimeout         = 3 * time.Second
)

// NewHTTPClient returns a client for Keystone or another service of the cloud, with limits for all responses. It follows no
// redirects, because these would send tokens to another server.
func NewHTTPClient(c KeystoneConfig, changes ...func(*http.Transport)) (*http.Client, error) {
	t, err := NewTransport(c)
	if err != nil {
		return nil, err
	}
	t.ReadBufferSize = 0 // the default; the responses are short
	for _, change := range changes {
		change(t)
	}
	return &http.Client{
		Transport:     limitedTransport{dial.NewTransport(t)},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}, nil
}

// NewTransport returns a transport for large responses, with the same TLS settings.
func NewTransport(c KeystoneConfig) (*http.Transport, error) {
	//mutate:replace TestTransportChecksCertificates c.Insecure => true
	conf := &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: c.Insecure} //nolint:gosec // the operator's word
	if c.CAFile != "" {
		var err error
		if conf.RootCAs, err = x509.SystemCertPool(); err != nil {
			conf.RootCAs = x509.NewCertPool()
		}
		if err := pemfile.ReadCertificates(conf.RootCAs, c.CAFile); err != nil {
			return nil, fmt.Errorf("keystone: cafile: %w", err)
		}
	}
	return &http.Transport{
		Proxy:                  http.ProxyFromEnvironment,
		DialContext:            dial.Dialer{Timeout: dialTimeout, AckTimeout: ackTimeout}.DialContext,
		TLSClientConfig:        conf,
		TLSHandshakeTimeout:    dialTimeout,
		MaxResponseHeaderBytes: maxResponseHeaders,
		MaxConnsPerHost:        maxConns,
		MaxIdleConnsPerHost:    maxConns,
		IdleConnTimeout:        time.Minute,
		ForceAttemptHTTP2:      true,
		ReadBufferSize:         64 << 10,
	}, nil
}

// LookUp waits a while for the address of auth_url. With slow name servers, the time of the first login suffices only
// for the other name, which the catalog has.
func (k *KeystoneAuth) LookUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, validationTimeout/2)
	defer cancel()
	if u, err := url.Parse(k.client.baseURL); err == nil {
		proxy, _ := http.ProxyFromEnvironment(&http.Request{URL: u})
		_, _ = dial.Lookup(ctx, cmp.Or(proxy, u).Hostname()) // the login reports the errors
	}
}

// explain returns the step at which a request to Keystone has failed.
func explain(err error) dial.Fault {
	if status, ok := errors.AsType[statusError](err); ok {
		return dial.Fault{Cause: fmt.Sprintf("the server answers with status %d", int(status))}
	}
	f := dial.Explain(err)
	if f == dial.BadCertificate {
		f.Remedy = "give Keystone a valid certificate, or add its new CA to auth.keystone.cafile and restart the node"
	}
	return f
}

// limitedTransport limits the size of each response body.
type limitedTransport struct{ *dial.Transport }

func (b limitedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := b.Transport.RoundTrip(r)
	if resp != nil && resp.Body != nil {
		resp.Body = &limitedBody{resp.Body, maxResponseBody}
	}
	return resp, err
}

type limitedBody struct {
	io.ReadCloser
	left int
}

var errResponseTooLong = errors.New("keystone's response is too long")

func (b *limitedBody) Read(p []byte) (int, error) {
	if b.left <= 0 {
		return 0, errResponseTooLong
	}
	n, err := b.ReadCloser.Read(p[:min(len(p), b.left)])
	b.left -= n
	return n, err
}
