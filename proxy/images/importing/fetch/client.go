package fetch

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"glimpse/backends/httpread"
)

// Limits end downloads that do not get on.
type Limits struct {
	Size    int64         // largest file in bytes; 0: no limit
	Silence time.Duration // longest time without data from the server; 0: 30 s
	Rate    int64         // least bytes per second, as an average of a minute in which the client waits for the server; 0: 16 KiB
	// Patience is the total time for which Silence and Rate don't apply. Image factories and virus scanners hold a file
	// back, or send single bytes; 0: 10 minutes.
	Patience time.Duration
	// RetryDelay follows an attempt to continue that brought no data, and doubles each time; 0: 500 ms.
	RetryDelay time.Duration
}

const (
	defaultSilence    = 30 * time.Second
	defaultPatience   = 10 * time.Minute
	defaultRate       = 16 << 10
	defaultRetryDelay = 500 * time.Millisecond
	lookupTimeout     = 5 * time.Second
	maxRedirects      = 10 // as in Glance's imports
)

// Client downloads files. Several goroutines may use it.
type Client struct {
	http   *http.Client
	rules  *Rules // nil: the URLs come from a trusted source
	guard  *httpread.Guard
	proxy  httpread.Proxy
	limits Limits
	// immutable files never change, so a download continues without an ETag.
	immutable bool
}

// New returns a client for URLs that users give.
func New(r Rules, l Limits) *Client {
	c := &Client{rules: &r, guard: httpread.NewGuard(r.AllowedHosts...), proxy: r.Proxy, limits: l.withDefaults()}
	c.guard.DenyNetworks(r.networks()...)
	//mutate:replace cmd/glimpse/node.TestImportsUseConfiguredProxy Proxy: r.Proxy =>
	t, err := httpread.NewTransport(httpread.TransportConfig{Proxy: r.Proxy}, c.guard)
	if err != nil {
		panic(err) // there is no CA file, and the configuration has checked the proxy
	}
	AllowRenegotiation(t)
	//mutate:replace cmd/glimpse/node.TestConfiguredRulesHoldDuringImports , CheckRedirect: c.checkRedirect =>
	c.http = &http.Client{Transport: t, CheckRedirect: c.checkRedirect}
	return c
}

// NewTrusted returns a client for image data at URLs from a trusted source, such as Keystone's catalog. No rules
// apply to them. It follows no redirects, which would send the headers to another server. Image data never changes,
// so a download continues without an ETag.
func NewTrusted(t http.RoundTripper, l Limits) *Client {
	return &Client{limits: l.withDefaults(), immutable: true, http: &http.Client{
		Transport: t, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// NewForUser returns a client for a command that downloads the URLs of its own user. No rules apply to them. It uses the proxy
// of the environment.
func NewForUser() *Client {
	t := http.DefaultTransport.(*http.Transport).Clone()
	c := &Client{proxy: httpread.ProxyFromEnvironment, limits: Limits{}.withDefaults()}
	t.Proxy = func(r *http.Request) (*url.URL, error) { return c.proxy.For(r.URL), nil }
	t.OnProxyConnectResponse = httpread.CheckTunnel
	AllowRenegotiation(t)
	c.http = &http.Client{Transport: t, CheckRedirect: c.checkRedirect}
	return c
}

// AllowRenegotiation prepares a new transport for servers that ask for an optional client certificate after they have
// seen the path. The server must keep its verified certificate. HTTP/2 forbids renegotiation, so t uses HTTP/1.1.
func AllowRenegotiation(t *http.Transport) {
	t.TLSClientConfig = cmp.Or(t.TLSClientConfig, &tls.Config{})
	t.TLSClientConfig.Renegotiation = tls.RenegotiateFreelyAsClient
	t.TLSClientConfig.NextProtos, t.ForceAttemptHTTP2 = nil, false
}

func (l Limits) withDefaults() Limits {
	l.Patience = cmp.Or(l.Patience, defaultPatience)
	l.Silence = min(cmp.Or(l.Silence, defaultSilence), l.Patience)
	l.Rate = cmp.Or(l.Rate, defaultRate)
	l.RetryDelay = cmp.Or(l.RetryDelay, defaultRetryDelay)
	return l
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Check returns an Invalid error for a forbidden URL or host address. It waits up to 5 s for a DNS answer.
func (c *Client) Check(uri string) error {
	u, err := c.parse(uri)
	if err != nil || c.guard == nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	if c.guard.CheckHost(ctx, u.Hostname(), c.proxy.For(u) != nil) != nil {
		return c.rules.refuseAddress(u)
	}
	return nil
}

func (c *Client) parse(uri string) (*url.URL, error) {
	u, err := url.Parse(uri)
	if err != nil { // the error contains the URL
		return nil, refuse("it is not a valid URL")
	}
	if c.rules == nil {
		return u, Rules{}.check(u)
	}
	return u, c.rules.check(u)
}

// ownHeaders are the headers that the client itself sets.
var ownHeaders = []string{"Accept-Encoding", "User-Agent", "Range", "If-Range", "Cache-Control", "Pragma"}

func (c *Client) checkRedirect(r *http.Request, via []*http.Request) error {
	if err := httpread.CheckRedirectUpTo(maxRedirects, r, via); err != nil || c.rules == nil {
		return err
	}
	//mutate:false TestRulesApplyToRedirects
	if err := c.rules.check(r.URL); err != nil {
		return fmt.Errorf("%w: %w", httpread.ErrRedirect, err)
	}
	if r.URL.Host != via[0].URL.Host { // the headers of the caller may hold a token
		for name := range r.Header {
			if !slices.Contains(ownHeaders, name) {
				r.Header.Del(name)
			}
		}
	}
	return nil
}
