package api

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/proxy/access/identity"
)

func TestPagesThatMayUseTheAPIAreAccepted(t *testing.T) {
	const horizon = "https://horizon.example.org"
	for allowed, want := range map[string]bool{horizon: true, "https://other.example.org": false, "*": true} {
		header := http.Header{"Origin": {horizon}, "Accept-Language": {"en"}}
		if got := (HostGuard{}).Accepts("lab.example.org:9292", header.Values, []string{allowed}); got != want {
			t.Errorf("%s: %v", allowed, got)
		}
	}
}

func TestForeignWebPagesAreRefusedWithoutAuthentication(t *testing.T) {
	guard := HostGuard{Names: []string{"images.example.org"}}
	n := newNode(t, func(c *Config) {
		c.Auth, c.HostGuard = identity.None(), &guard
		c.CORS.AllowedOrigin = []string{"https://horizon.example.org"}
	})
	send := func(method, path, host string, headers ...string) int {
		return sendToHost(t, n, method, path, host, headers...)
	}
	known := []string{"127.0.0.1:9292", "[::1]:9292", "10.1.2.3", "localhost:1", "glimpse", "glimpse.images.svc:9292", "node.local", "IMAGES.example.org:80", "images.example.org."}
	for _, host := range known {
		if code := send("GET", "/v2/images", host); code != 200 {
			t.Errorf("%s: %d", host, code)
		}
		if code := send("GET", "/v2/images", host, "Accept-Language", "en"); code != 200 {
			t.Errorf("%s in a browser: %d", host, code)
		}
	}
	if code := send("GET", "/v2/images", "rebind.example"); code != 200 {
		t.Errorf("a script with an unknown name: %d", code)
	}
	if code := send("GET", "/v2/images", "rebind.example", "Accept-Language", "*", "Sec-Fetch-Mode", "cors"); code != 200 {
		t.Errorf("Node.js over TLS with an unknown name: %d", code)
	}
	if code := send("GET", "/v2/images", "rebind.example", "Accept-Language", ""); code != 403 {
		t.Errorf("a rebound page with an empty header: %d", code)
	}
	for _, path := range []string{"/v2/images", "/v2/schemas/image", "/glimpse/v1/nodes"} {
		if code := send("GET", path, "rebind.example", "Accept-Language", "en"); code != 403 {
			t.Errorf("%s for a rebound page: %d", path, code)
		}
	}
	for origin, want := range map[string]int{"https://horizon.example.org": 201, "http://rebind.example": 403, "null": 403, "http://127.0.0.1:1": 201} {
		if code := send("POST", "/v2/images", "127.0.0.1:1", "Origin", origin, "Content-Type", "text/plain"); code != want {
			t.Errorf("a page of %s: %d", origin, code)
		}
	}
	for _, path := range []string{"/healthcheck", "/livez"} {
		if code := send("GET", path, "rebind.example", "Accept-Language", "en"); code != 200 {
			t.Errorf("%s: %d", path, code)
		}
	}
}

// sendToHost sends a request to the node with another host name, and returns the status.
func sendToHost(t *testing.T, n *node, method, path, host string, headers ...string) int {
	t.Helper()
	var body io.Reader
	if method != "GET" {
		body = strings.NewReader(`{"name": "x"}`)
	}
	q, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.addr+path, body)
	testkit.Must(t, err)
	q.Host = host
	for i := 0; i+1 < len(headers); i += 2 {
		q.Header.Set(headers[i], headers[i+1])
	}
	r, err := http.DefaultClient.Do(q)
	testkit.Must(t, err)
	r.Body.Close()
	return r.StatusCode
}

func TestReboundPageCannotSendIdentityHeaders(t *testing.T) {
	n := newNode(t, func(c *Config) {
		c.Auth = identity.TrustedHeaders([]netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")})
		c.HostGuard = &HostGuard{Names: []string{"known.example.org"}, BehindProxy: true}
		c.CORS.AllowedOrigin = []string{"https://horizon.example.org", "*"}
	})
	_, port, err := net.SplitHostPort(n.addr)
	testkit.Must(t, err)
	page := "rebind.example:" + port
	browser := func(more ...string) []string { return append(more, "Accept-Language", "en") }
	for name, c := range map[string]struct {
		host    string
		headers []string
		want    int
	}{
		"page":                         {page, browser(), 403},
		"page that imitates a proxy":   {page, browser("X-Forwarded-For", "192.0.2.1", "Forwarded", "for=192.0.2.1"), 403},
		"page through a tunnel":        {"rebind.example:1", browser("Connection", "keep-alive"), 403},
		"page that imitates Node.js":   {page, []string{"Accept-Language", "*", "User-Agent", "node", "Connection", "keep-alive"}, 403},
		"page that imitates HAProxy":   {page, browser("X-Host", "a", "X-Note", "host: a", "Connection", "keep-alive"), 403},
		"page in headless Chromium":    {page, []string{"User-Agent", "Mozilla/5.0 HeadlessChrome/140.0", "Connection", "keep-alive"}, 403},
		"page over TLS":                {page, browser("Sec-Fetch-Mode", "cors", "Sec-Fetch-Site", "same-origin"), 403},
		"Node.js over TLS":             {page, []string{"Accept-Language", "*", "Sec-Fetch-Mode", "cors", "Connection", "keep-alive"}, 200},
		"script":                       {page, []string{"Connection", "keep-alive"}, 200},
		"proxy that keeps the name":    {"images.example.org", browser(), 200},
		"proxy that replaces the name": {n.addr, browser("Origin", "https://images.example.org"), 200},
		"proxy with the same port":     {"images.example.org:" + port, browser("Via", "1.1 proxy"), 200},
		"known name":                   {"known.example.org:" + port, browser(), 200},
		"allowed page":                 {"images.example.org:" + port, browser("Origin", "https://horizon.example.org"), 200},
	} {
		headers := slices.Concat(c.headers, []string{"X-User-Id", "u", "X-Project-Id", "p", "X-Roles", "admin"})
		if code := sendToHost(t, n, "GET", "/v2/images", c.host, headers...); code != c.want {
			t.Errorf("%s: %d", name, code)
		}
	}
}

func TestWebPagesDoNotPassThroughNodeInFront(t *testing.T) {
	const image = "/v2/images/5dd1b1c2-9d62-4d8f-8d5f-7ac5a1c6c1f2"
	for name, c := range map[string]struct {
		refusal          int // of a request without a token
		challenge        string
		rebound, foreign bool // these pages are refused
	}{
		"no authentication": {200, "", true, true},
		"trusted headers":   {401, "", true, false},
		"Keystone":          {401, `Keystone uri="http://127.0.0.1:1"`, false, false},
	} {
		n := newForwardingNode(t, t.TempDir(), func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			if r.Header.Get("X-Auth-Token") != "" {
				w.WriteHeader(http.StatusTeapot)
				return
			}
			w.Header().Set("WWW-Authenticate", c.challenge)
			w.WriteHeader(c.refusal)
		}, func(c *Config) { c.Auth, c.HostGuard = identity.None(), &HostGuard{} })
		for _, q := range [][2]string{{"GET", "/v2/images"}, {"GET", image}, {"GET", image + "/file"}, {"POST", "/v2/images"}} {
			check := func(client string, refused bool, host string, headers ...string) {
				want := map[bool]int{true: http.StatusForbidden, false: http.StatusTeapot}[refused]
				if code := sendToHost(t, n, q[0], q[1], host, append(headers, "X-Auth-Token", "any")...); code != want {
					t.Errorf("%s, %s, %v: %d, want %d", name, client, q, code, want)
				}
			}
			check("rebound page", c.rebound, "rebind.example", "Accept-Language", "en", "Connection", "keep-alive")
			check("foreign page", c.foreign, n.addr, "Origin", "https://horizon.example.org")
			check("script", false, "images.example.org")
		}
	}
}

func TestProxyWithPortOfNodeIsRecognizedOrExplained(t *testing.T) {
	var log testkit.Log
	n := newNode(t, func(c *Config) {
		c.Auth = identity.TrustedHeaders([]netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")})
		c.HostGuard, c.Log = &HostGuard{BehindProxy: true}, slog.New(slog.NewTextHandler(&log, nil))
	})
	_, port, err := net.SplitHostPort(n.addr)
	testkit.Must(t, err)
	for start, want := range map[string]string{
		"HTTP/1.1\r\nhost": "200 OK",
		"HTTP/1.0\r\nHost": "200 OK",
		"HTTP/1.1\r\nHost": "add its host name to listen.allowed_hosts",
	} {
		conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", n.addr)
		testkit.Must(t, err)
		fmt.Fprintf(conn, "GET /v2/images %s: images.example.org:%s\r\nAccept-Language: en\r\nConnection: close\r\n"+
			"X-User-Id: u\r\nX-Project-Id: p\r\nX-Roles: admin\r\n\r\n", start, port)
		if answer, err := io.ReadAll(conn); !strings.Contains(string(answer), want) {
			t.Errorf("%q: %s, %v", start, answer, err)
		}
		conn.Close()
	}
	if log.Count("level=WARN", "listen.allowed_hosts", "images.example.org") != 1 {
		t.Errorf("the log has no warning: %s", &log)
	}
}
