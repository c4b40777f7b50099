package diagnosis

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"glimpse/registry/base/dial"
)

// Endpoint is what a node knows about one URL of the Image service in Keystone's catalog. The JSON form has only the
// evidence of what has worked before.
type Endpoint struct {
	URL string `json:"url"`
	// IsOwn: a node of this installation has answered there. Other endpoints cause no problem, because they may belong
	// to another service, or the network may not lead from the node to them.
	IsOwn bool `json:"is_own"`
	// WasTrusted: the node has known the CA of the certificate. Otherwise an unknown CA says nothing about clients.
	WasTrusted bool `json:"was_trusted"`

	Fault       string    `json:"-"` // of the last probe; continues a sentence after "because"; "": none
	Since       time.Time `json:"-"` // the first probe in a row with a fault
	OthersReach bool      `json:"-"` // the fault does not affect all nodes
	Expires     time.Time `json:"-"` // the end of the certificate; zero: unknown
	IsYoung     bool      `json:"-"` // the certificate has a short life, and its renewal is not overdue
}

// WarnsOfExpiry reports whether the usual limit for the end of a certificate applies.
func (e Endpoint) WarnsOfExpiry() bool { return !e.Expires.IsZero() && !e.IsYoung }

// isYoung spares certificates that are always near their end. ACME clients renew them when a third is left.
func isYoung(c *x509.Certificate) bool {
	life := c.NotAfter.Sub(c.NotBefore)
	return life < 3*expiryWarning && time.Until(c.NotAfter) > max(life/4, 48*time.Hour)
}

// Fails reports whether an endpoint that has led to the nodes has failed its last probe.
func (e Endpoint) Fails() bool { return e.IsOwn && e.Fault != "" }

// Problems leaves out a fault that is younger than patience.
func (e Endpoint) Problems(patience time.Duration) (all []Problem) {
	if e.Fails() && !e.OthersReach && time.Since(e.Since) >= patience {
		all = append(all, Problem{
			Kind: EndpointFails, Subject: e.URL,
			Cause: "users can't reach the service at " + e.URL + ", because " + e.Fault,
			Remedy: "repair the load balancer or its certificate. If it was removed on purpose, " +
				"correct the endpoint in Keystone's catalog",
		})
	}
	if p, isDue := (Expiry{e.URL, e.Expires}).Problem(); isDue && e.WarnsOfExpiry() {
		p.Cause = strings.Replace(p.Cause, "a certificate in", "the certificate of", 1)
		p.Remedy = "give the load balancer of this endpoint a new certificate"
		all = append(all, p)
	}
	return all
}

// EndpointProber calls endpoints like a client that has no token.
type EndpointProber struct {
	transport *http.Transport
	trust     *tls.Config
	isOwn     func(nodeID string) bool
}

// NewEndpointProber takes the limits and the CAs from t, and changes t.
func NewEndpointProber(t *http.Transport, isOwn func(nodeID string) bool) *EndpointProber {
	p := &EndpointProber{t, t.TLSClientConfig.Clone(), isOwn}
	// Probe verifies the certificate after the answer, which tells whose endpoint it is. The requests carry no secret.
	t.TLSClientConfig.InsecureSkipVerify = true
	// A proxy would get its password without a verification. An old connection would outlive a reload of the balancer.
	t.Proxy, t.DisableKeepAlives = nil, true
	return p
}

// Probe returns the new state of an endpoint.
func (p *EndpointProber) Probe(ctx context.Context, before Endpoint) Endpoint {
	e := Endpoint{URL: before.URL, IsOwn: before.IsOwn, WasTrusted: before.WasTrusted, Since: before.Since}
	if before.Fault == "" {
		e.Since = time.Now()
	}
	a, err := p.get(ctx, e.URL, "/healthcheck")
	if err == nil {
		id := a.header.Get("X-Glimpse-Node")
		e.IsOwn = e.IsOwn || id != "" && p.isOwn(id)
		if e.IsOwn && id == "" { // a Glance may serve the users now, or the balancer may hide the health check
			a, err = p.get(ctx, e.URL, "/versions")
		}
	}
	switch {
	case err != nil:
		if e.Fault = dial.Explain(err).Cause; e.Fault == "" {
			e.Fault = "the server sends no answer"
		}
	case !e.IsOwn:
		e.Fault = fmt.Sprintf("no node of this installation answers there (status %d)", a.status)
	case a.header.Get("X-Glimpse-Node") == "" && (a.status >= 500 || a.status == http.StatusNotFound):
		e.Fault = fmt.Sprintf("the server answers with status %d", a.status)
	case len(a.certificates) > 0:
		p.verify(&e, a)
	}
	return e
}

type endpointAnswer struct {
	host         string
	status       int
	header       http.Header
	certificates []*x509.Certificate
}

func (p *EndpointProber) get(ctx context.Context, endpoint, path string) (a endpointAnswer, err error) {
	root := strings.TrimSuffix(strings.TrimRight(endpoint, "/"), "/v2")
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, root+path, nil)
	if err != nil {
		return a, err
	}
	resp, err := p.transport.RoundTrip(q)
	if err != nil {
		return a, err
	}
	defer resp.Body.Close()
	a = endpointAnswer{host: q.URL.Hostname(), status: resp.StatusCode, header: resp.Header}
	if resp.TLS != nil {
		a.certificates = resp.TLS.PeerCertificates
	}
	return a, nil
}

func (p *EndpointProber) verify(e *Endpoint, a endpointAnswer) {
	if p.trust.InsecureSkipVerify {
		return
	}
	chain := x509.NewCertPool()
	for _, c := range a.certificates[1:] {
		chain.AddCert(c)
	}
	e.Expires, e.IsYoung = a.certificates[0].NotAfter, isYoung(a.certificates[0])
	options := x509.VerifyOptions{DNSName: a.host, Roots: p.trust.RootCAs, Intermediates: chain}
	_, err := a.certificates[0].Verify(options)
	switch {
	case err == nil:
		e.WasTrusted = true
	case errors.As(err, new(x509.HostnameError)):
		e.Fault = "its certificate is not valid for this name"
	case errors.As(err, new(x509.CertificateInvalidError)):
		e.Fault = "its certificate has expired or is not valid"
	case e.WasTrusted:
		e.Fault = "its certificate has a CA that is unknown to the system and to auth.keystone.cafile"
	}
}
