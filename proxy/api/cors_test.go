package api

import (
	"strings"
	"testing"
)

func TestLinksUseAddressOfProxy(t *testing.T) {
	for _, parse := range []bool{false, true} {
		n := newNode(t, func(c *Config) { c.EnableProxyHeadersParsing = parse })
		for _, c := range []struct {
			want    string
			headers []string
		}{
			{"http://" + n.addr + "/v2/", nil},
			{"https://images.example.org/glance/v2/", []string{"X-Forwarded-Proto", "https", "X-Forwarded-Host", "images.example.org", "X-Forwarded-Prefix", "/glance"}},
			{"https://[fd00::1]:9292/v2/", []string{"Forwarded", `for=192.0.2.60;proto=https;Host="[fd00::1]:9292", host=inner`, "X-Forwarded-Host", "ignored"}},
			{"http://" + n.addr + "/v2/", []string{"X-Forwarded-Host", "a b", "X-Forwarded-Proto", "x\"y"}},
		} {
			if !parse {
				c.want = "http://" + n.addr + "/v2/"
			}
			r := n.request("", "GET", "/versions", "", c.headers...)
			if !strings.Contains(string(r.body), `"`+c.want+`"`) {
				t.Errorf("headers %q: got %s, want %s", c.headers, r.body, c.want)
			}
		}
	}
}
