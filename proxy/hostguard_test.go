package proxy

import (
	"net/http"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/proxy/identity"
)

func TestPagesThatMayUseTheAPIAreAccepted(t *testing.T) {
	const horizon = "https://horizon.example.org"
	for _, c := range []struct {
		anyName bool
		allowed string
		want    bool
	}{{true, horizon, true}, {false, horizon, false}, {true, "https://other.example.org", false}, {false, "*", true}} {
		header := http.Header{"Origin": {horizon}, "Accept-Language": {"en"}}
		if got := (HostGuard{AnyName: c.anyName}).Accepts("lab.example.org:9292", header.Values, []string{c.allowed}); got != c.want {
			t.Errorf("%+v: %v", c, got)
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
		t.Helper()
		q, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.addr+path, strings.NewReader(`{"name": "x"}`))
		if method == "GET" {
			q, err = http.NewRequestWithContext(t.Context(), method, "http://"+n.addr+path, nil)
		}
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
	known := []string{"127.0.0.1:9292", "[::1]:9292", "10.1.2.3", "localhost:1", "glimpse", "glimpse.images.svc:9292", "node.local", "IMAGES.example.org:80", "images.example.org."}
	for _, anyName := range []bool{false, true} {
		guard.AnyName = anyName
		for _, host := range known {
			if code := send("GET", "/v2/images", host); code != 200 {
				t.Errorf("%s: %d", host, code)
			}
			if code := send("GET", "/v2/images", host, "Accept-Language", "en"); code != 200 {
				t.Errorf("%s in a browser: %d", host, code)
			}
		}
		want := map[bool]int{false: 403, true: 200}[anyName]
		if code := send("GET", "/v2/images", "rebind.example"); code != want {
			t.Errorf("an unknown name: %d, want %d", code, want)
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
}
