package httpread

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"syscall"
	"time"

	"glimpse/registry/base/pemfile"
)

const (
	maxRedirects = 5 // the same as in Glance's stores
	maxHeader    = 64 << 10
)

// DefaultTimeout is the limit for the start of a response, and for a pause in it.
const DefaultTimeout = 30 * time.Second

// TransportConfig configures the connections to servers.
type TransportConfig struct {
	CAFile   string // PEM file; "": the certificates of the system
	Insecure bool   // do not check certificates
	Proxy    Proxy
	// ProxyDecides leaves it to the proxy which servers can be reached through it.
	ProxyDecides bool
	Timeout      time.Duration // limit for the start of a response
}

// NewTransport returns a transport that connects through guard. It uses no proxy unless c names one.
func NewTransport(c TransportConfig, guard *Guard) (*http.Transport, error) {
	t := &http.Transport{
		DialContext: guard.DialContext,
		//mutate:replace TestTransportChecksCertificates c.Insecure => true
		TLSClientConfig:       &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: c.Insecure, ClientSessionCache: tls.NewLRUClientSessionCache(16)},
		TLSHandshakeTimeout:   connectTimeout,
		ResponseHeaderTimeout: c.Timeout, MaxResponseHeaderBytes: maxHeader, ExpectContinueTimeout: continueTimeout,
		DisableCompression: true, MaxIdleConnsPerHost: 16, IdleConnTimeout: time.Minute,
		ReadBufferSize: 64 << 10,
	}
	if c.CAFile != "" {
		t.TLSClientConfig.RootCAs = x509.NewCertPool()
		if err := pemfile.ReadCertificates(t.TLSClientConfig.RootCAs, c.CAFile); err != nil {
			return nil, err
		}
	}
	if c.Proxy != "" {
		return t, useProxy(t, c, guard)
	}
	return t, nil
}

const (
	// wideConnections are enough for the widest reads from a store, and for some other requests beside them.
	wideConnections = 64
	// filesPerIdleConnection leaves nearly all open files to the clients if their limit is low.
	filesPerIdleConnection = 64
)

// TuneForObjectStore prepares a new transport for large uploads, and for many parallel requests without new handshakes.
func TuneForObjectStore(t *http.Transport) {
	var files syscall.Rlimit
	_ = syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) // an unknown limit adds no connections
	t.MaxIdleConnsPerHost = max(t.MaxIdleConnsPerHost, int(min(files.Cur/filesPerIdleConnection, wideConnections)))
	t.WriteBufferSize = 64 << 10
}

// ErrRedirect means that a server redirects to a URL that is not allowed.
var ErrRedirect = errors.New("the redirect is not allowed")

// CheckRedirect is for http.Client.CheckRedirect of a store.
func CheckRedirect(r *http.Request, via []*http.Request) error {
	return CheckRedirectUpTo(maxRedirects, r, via)
}

// CheckRedirectUpTo is CheckRedirect with another limit.
func CheckRedirectUpTo(limit int, r *http.Request, via []*http.Request) error {
	switch first := via[0].URL; {
	case len(via) > limit:
		return fmt.Errorf("%w: there are more than %d", ErrRedirect, limit)
	case r.URL.Scheme != "https" && r.URL.Scheme != "http":
		return fmt.Errorf("%w: it does not lead to an HTTP URL", ErrRedirect)
	case r.URL.Scheme == "http" && first.Scheme == "https":
		return fmt.Errorf("%w: it leads from https to http", ErrRedirect)
	}
	r.Header.Del("Referer") // the URL may contain a secret
	return nil
}

// continueTimeout is the time in which a full server can refuse data before it is sent.
const continueTimeout = time.Second

// LearnContinue returns a transport for one server. Some never send "100 Continue", for example Ceph's gateway with
// rgw_print_continue = false. After the first upload, others don't wait for it.
func LearnContinue(t http.RoundTripper) http.RoundTripper { return &continueTransport{base: t} }

type continueTransport struct {
	base    http.RoundTripper
	without atomic.Bool // the server accepts data, but sends no "100 Continue"
}

func (t *continueTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Header.Get("Expect") == "" {
		return t.base.RoundTrip(r)
	}
	if t.without.Load() {
		r = r.Clone(r.Context())
		r.Header.Del("Expect")
		return t.base.RoundTrip(r)
	}
	var continued atomic.Bool
	trace := &httptrace.ClientTrace{Got100Continue: func() { continued.Store(true) }}
	resp, err := t.base.RoundTrip(r.WithContext(httptrace.WithClientTrace(r.Context(), trace)))
	if err == nil && resp.StatusCode < http.StatusMultipleChoices && !continued.Load() {
		t.without.Store(true)
	}
	return resp, err
}
