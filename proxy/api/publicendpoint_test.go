package api

import (
	"net"
	"net/http"
	"net/netip"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/proxy/access/identity"
	"glimpse/proxy/upstream"
)

func behindProxy() Config {
	return Config{TrustedProxies: []netip.Prefix{netip.MustParsePrefix("10.0.0.2/32")}}
}

func TestOnlyTrustedProxyAddsTLSAndPrefixToURLs(t *testing.T) {
	for _, c := range []struct{ from, host, prefix, want string }{
		{"10.0.0.2", "api:9292", "", "https://api:9292"},
		{"10.0.0.2", "api", "/image/", "https://api/image"},
		{"10.0.0.2", "api", "@other", "https://api"},
		{"10.0.0.2", "0.0.0.0:0", "/image", "http://0.0.0.0:0"}, // the address of the node
		{"10.0.0.3", "api", "/image", "http://api"},
	} {
		r := requestFrom(c.from, behindProxy(),
			"X-Forwarded-Proto", "https", "X-Forwarded-Prefix", c.prefix, "X-Forwarded-Host", "other")
		r.http.Request.SetHost(c.host)
		if got := r.publicEndpoint(); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

// localConn is a connection from the trusted proxy to an address of the node.
type localConn struct {
	net.Conn
	local string
}

func (c localConn) LocalAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(c.local))
}
func (localConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP("10.0.0.2")} }

func TestLocationFitsTheHostThatProxySends(t *testing.T) {
	for _, c := range []struct{ local, host, forwarded, want string }{
		{"10.0.0.1:9292", "api.example.org", "", "https://api.example.org/image"},
		{"10.0.0.1:9292", "api:9292", "", "https://api:9292/image"},
		{"10.0.0.1:9292", "api", "api", "https://api/image"},
		{"10.0.0.1:9292", "controller", "", "https://controller/image"},
		{"10.0.0.1:9292", "upstream", "", "http://upstream"},
		{"10.0.0.1:9292", "upstream", "api.example.org", "http://upstream"},
		{"127.0.0.1:9292", "localhost:9292", "", "http://localhost:9292"},
		{"[::1]:9292", "localhost:9292", "", "http://localhost:9292"},
		{"127.0.0.1:9292", "localhost:9443", "", "https://localhost:9443/image"},
	} {
		config := behindProxy()
		config.Catalog = func() identity.CatalogService {
			return identity.CatalogService{URLs: map[string]string{"public": "https://Controller/image"}}
		}
		r := requestFrom("10.0.0.2", config,
			"X-Forwarded-Proto", "https", "X-Forwarded-Prefix", "/image", "X-Forwarded-Host", c.forwarded)
		r.http.Init2(localConn{local: c.local}, nil, false)
		r.http.Request.SetHost(c.host)
		r.setLocation(r.publicEndpoint() + "/v2/")
		if got := string(r.http.Response.Header.Peek("Location")); got != c.want+"/v2/" {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

func TestLinksOfUpstreamServiceLeadToPublicAddress(t *testing.T) {
	glance, err := upstream.New(upstream.Config{URL: "http://glance", Transport: &http.Transport{}})
	testkit.Must(t, err)
	defer glance.Close()
	for _, c := range []struct{ key, text, want string }{
		{"", "http://glance/v2/images/x", "https://api/image/v2/images/x"},
		{"", "https://glance/image/v2/images/x", "https://api/image/v2/images/x"},
		{"", `"href": "https://public/v2/"`, `"href": "https://public/v2/"`},
		{"http://cache/", `"href": "https://glance/v2/"`, `"href": "http://cache/v2/"`},
		{"https://cache/i", `"href": "https://public/image/v2/"`, `"href": "https://cache/i/v2/"`},
		{"https://cache", "http://public/v2/images/x", "https://cache/v2/images/x"},
		{"https://cache", `"temp_url":"http://p/glimpse/v1/links/x"`, `"temp_url":"https://cache/glimpse/v1/links/x"`},
		{"https://cache", "https://mirror/v2/images/x/file", "https://mirror/v2/images/x/file"},
		{"https://cache", `"source": "https://other/v2/"`, `"source": "https://other/v2/"`},
	} {
		cfg := behindProxy()
		cfg.Upstream, cfg.PublicEndpoint = glance, c.key
		r := requestFrom("10.0.0.2", cfg, "X-Forwarded-Proto", "https", "X-Forwarded-Prefix", "/image")
		r.http.Request.SetHost("api")
		f := forwarding{request: r}
		if got := string(f.replaceLinks([]byte(c.text))); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
