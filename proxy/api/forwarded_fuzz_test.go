package api

import (
	"mime"
	"net"
	"net/netip"
	"regexp"
	"strings"
	"testing"

	"glimpse/proxy/sending/direct"

	"github.com/valyala/fasthttp"
)

// requestFrom returns a request to http://node from an address. headers are names and values.
func requestFrom(remote string, cfg Config, headers ...string) *request {
	r := &request{server: &Server{cfg: cfg}, http: &fasthttp.RequestCtx{}}
	r.http.Init(&fasthttp.Request{}, &net.TCPAddr{IP: net.ParseIP(remote)}, nil)
	r.http.Request.SetRequestURI("http://node/")
	for i := 0; i < len(headers); i += 2 {
		r.http.Request.Header.Add(headers[i], headers[i+1])
	}
	return r
}

// No header puts credentials, a query, spaces or quotes into links.
func FuzzForwardedEndpoint(f *testing.F) {
	f.Add(`for=192.0.2.60;proto=https;Host="[fd00::1]:9292", host=inner`, "http", "ignored", "/glance/")
	f.Add(`proto=ftp; host="user@a"`, "", "", "/a?b")
	f.Add("", "https", "images.example.org:443", "/a/b")
	f.Add("", "https, http", "a b", "//a")
	endpoint := regexp.MustCompile(`^https?://[\w.:\[\]-]+(/[\w.~-]+)*$`)
	f.Fuzz(func(t *testing.T, forwarded, proto, host, prefix string) {
		headers := []string{"Forwarded", forwarded, "X-Forwarded-Proto", proto, "X-Forwarded-Host", host, "X-Forwarded-Prefix", prefix}
		if got := requestFrom("192.0.2.1", Config{}, headers...).publicEndpoint(); got != "http://node" {
			t.Errorf("%q gives %q, although the node trusts no such headers", headers, got)
		}
		var cfg Config
		cfg.EnableProxyHeadersParsing = true
		if got := requestFrom("192.0.2.1", cfg, headers...).publicEndpoint(); !endpoint.MatchString(got) {
			t.Errorf("%q gives %q", headers, got)
		}
	})
}

// An element of Forwarded has the grammar of the parameters of a media type. Like Glance, a node splits also inside of quotes.
func FuzzForwarded(f *testing.F) {
	f.Add(`for=192.0.2.60;proto=https;Host="[fd00::1]:9292"`, "host=inner")
	f.Add(`PROTO="http"; by=_a`, "proto=https")
	element := regexp.MustCompile(`^[\w-]+=(?:[\w.-]+|"[\w.:\[\]-]*")(?:; ?[\w-]+=(?:[\w.-]+|"[\w.:\[\]-]*"))*$`)
	f.Fuzz(func(t *testing.T, first, later string) {
		_, want, err := mime.ParseMediaType("a;" + first)
		if err != nil || !element.MatchString(first) {
			return
		}
		got := requestFrom("192.0.2.1", Config{}, "Forwarded", first+","+later, "X-Forwarded-Host", "ignored").forwardedValues()
		if got["proto"] != want["proto"] || got["host"] != want["host"] {
			t.Errorf("%q gives %q, want %q", first, got, want)
		}
		isPlain := requestFrom("192.0.2.1", Config{}, "Forwarded", first).clientScheme() == direct.HTTP
		if isPlain != strings.EqualFold(want["proto"], "http") {
			t.Errorf("%q means plain HTTP: %v", first, isPlain)
		}
	})
}

// A proxy appends to the headers of its client. No text of the client hides that it has used TLS.
func FuzzForwardedProto(f *testing.F) {
	f.Add("http", "proto=http")
	f.Add(`"http`, `proto=http;for="`)
	f.Fuzz(func(t *testing.T, proto, forwarded string) {
		for _, headers := range [][]string{
			{"X-Forwarded-Proto", proto + ", https", "Forwarded", forwarded},
			{"X-Forwarded-Proto", proto, "Forwarded", forwarded + ", for=192.0.2.1;proto=https"},
			{"X-Forwarded-Proto", proto, "Forwarded", forwarded, "X-Forwarded-Proto", "https"},
			{"X-Forwarded-Proto", proto, "Forwarded", forwarded, "Forwarded", `Proto="https"`},
		} {
			if requestFrom("192.0.2.1", Config{}, headers...).clientScheme() != direct.HTTPS {
				t.Errorf("%q means plain HTTP", headers)
			}
		}
	})
}

// No text of a client changes the address that trusted proxies have appended.
func FuzzForwardedFor(f *testing.F) {
	f.Add("10.0.0.3, unknown", []byte{192, 0, 2, 1}, uint16(0))
	f.Add("[::1", netip.MustParseAddr("2001:db8::1").AsSlice(), uint16(443))
	f.Add("", netip.MustParseAddr("::ffff:192.0.2.1").AsSlice(), uint16(1))
	proxies := netip.MustParsePrefix("10.0.0.0/8")
	cfg := Config{TrustedProxies: []netip.Prefix{proxies}}
	f.Fuzz(func(t *testing.T, claimed string, address []byte, port uint16) {
		const name = "X-Forwarded-For"
		check := func(want netip.Addr, wantProxied bool, remote string, headers ...string) {
			r := requestFrom(remote, cfg, headers...)
			if got, proxied := r.server.findClient(r.http); got != want || proxied != wantProxied {
				t.Errorf("%q from %s gives %s, proxied: %v", headers, remote, got, proxied)
			}
		}
		check(netip.MustParseAddr("192.0.2.9"), false, "192.0.2.9", name, claimed)
		client, ok := netip.AddrFromSlice(address)
		if !ok || proxies.Contains(client.Unmap()) {
			return
		}
		for _, appended := range []string{client.String(), netip.AddrPortFrom(client, port).String()} {
			check(client.Unmap(), true, "10.0.0.1", name, claimed+", "+appended)
			check(client.Unmap(), true, "10.0.0.1", name, claimed, name, appended+",10.0.0.2")
		}
	})
}
