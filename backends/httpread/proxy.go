package httpread

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/http/httpproxy"
)

// Proxy is the URL of a proxy, or ProxyFromEnvironment. "" means none.
type Proxy string

// ProxyFromEnvironment selects the proxy by the variables http_proxy, https_proxy and no_proxy, also in upper case.
const ProxyFromEnvironment Proxy = "environment"

// UnmarshalText refuses other values.
func (p *Proxy) UnmarshalText(text []byte) error {
	*p = Proxy(text)
	_, err := p.selector()
	return err
}

// MarshalText hides the password.
func (p Proxy) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// String hides the password.
func (p Proxy) String() string {
	if u, err := url.Parse(string(p)); err == nil && !hasStrayLogin(u) {
		return u.Redacted()
	}
	return "***"
}

// hasStrayLogin detects a password with a character that ends the host part of a URL.
func hasStrayLogin(u *url.URL) bool {
	return strings.Contains(u.Opaque+u.Path+u.RawQuery+u.Fragment, "@")
}

// Doubt completes a sentence about a valid value that probably does not work, or returns "". The text has no password.
func (p Proxy) Doubt() (cause, remedy string) {
	u, err := url.Parse(string(p))
	switch {
	case err != nil || u.Host == "":
	case hasStrayLogin(u):
		return "has a password with /, ? or #, so the node uses a wrong host",
			"write these characters as %2F, %3F and %23"
	case !slices.Contains([]string{"http", "https", "socks5", "socks5h"}, u.Scheme):
		return fmt.Sprintf("has the unsupported scheme %q, so the node speaks plain HTTP with the proxy", u.Scheme),
			"begin the URL with http://, https:// or socks5://"
	}
	return "", ""
}

// For returns the proxy for a URL, or nil.
func (p Proxy) For(u *url.URL) *url.URL {
	selectProxy, err := p.selector()
	if p == "" || err != nil {
		return nil
	}
	proxy, _ := selectProxy(u)
	return proxy
}

// HasHost reports whether a proxy runs on this host.
func (p Proxy) HasHost(host string) bool {
	return slices.ContainsFunc([]string{"http", "https"}, func(scheme string) bool {
		proxy := p.For(&url.URL{Scheme: scheme, Host: "any.invalid"})
		return proxy != nil && NormalizeHost(proxy.Hostname()) == NormalizeHost(host)
	})
}

// Form describes valid values.
func (Proxy) Form() string { return "a URL such as http://proxy.example.org:3128, or environment" }

// selector returns a function that returns the proxy for a URL, or nil for a direct connection.
func (p Proxy) selector() (func(*url.URL) (*url.URL, error), error) {
	if p == ProxyFromEnvironment {
		return httpproxy.FromEnvironment().ProxyFunc(), nil
	}
	u, err := url.Parse(string(p))
	if p != "" && (err != nil || u.Host == "") { // the error contains the password
		return nil, errors.New("it must be " + p.Form())
	}
	return func(*url.URL) (*url.URL, error) { return u, nil }, nil
}

// useProxy makes t connect through the proxy of c. The node can't see the address that a proxy connects to. So it resolves
// the name of the server before each request, and all addresses must pass the guard.
func useProxy(t *http.Transport, c TransportConfig, guard *Guard) error {
	selectProxy, err := c.Proxy.selector()
	if err != nil {
		return err
	}
	proxies := NewGuard()
	t.OnProxyConnectResponse = CheckTunnel
	t.Proxy = func(r *http.Request) (*url.URL, error) {
		proxy, err := selectProxy(r.URL)
		if err != nil {
			return nil, errors.New("the environment names no usable proxy")
		}
		if proxy != nil {
			proxies.AllowHost(proxy.Hostname())
		}
		//mutate:replace backends/web.TestPatternsAllowNoLocalAddressBehindProxy && !MatchesHost(guard.patterns, r.URL.Hostname()) =>
		if proxy != nil && c.ProxyDecides && !MatchesHost(guard.patterns, r.URL.Hostname()) {
			return proxy, nil
		}
		// Direct requests are checked too, because they could name the host of the proxy, which the dialer allows.
		//mutate:replace proxy/images/importing/fetch.TestRulesHoldBehindProxy guard.checkAllAddresses => func(...any) error { return nil }
		return proxy, guard.checkAllAddresses(r.Context(), r.URL.Hostname(), proxy != nil)
	}
	t.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if host, _, err := net.SplitHostPort(addr); err == nil && proxies.isAllowed(host) {
			return proxies.DialContext(ctx, network, addr)
		}
		return guard.DialContext(ctx, network, addr)
	}
	return nil
}
