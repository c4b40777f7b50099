package api

import (
	"regexp"
	"strings"
	"testing"

	"glimpse/proxy/access/policy"
)

// forEachRoute calls fn with a request for each route. So a new route is tested without a change of the tests.
func (n *node) forEachRoute(id string, fn func(method, route, path string)) {
	values := strings.NewReplacer("{id}", id, "{store}", "main", "{member}", "q", "{part}", "1")
	others := regexp.MustCompile(`\{[^}]*\}`)
	count := 0
	for method, routes := range n.server.newRouter().List() {
		for _, route := range routes {
			count++
			fn(method, route, others.ReplaceAllString(values.Replace(route), "x"))
		}
	}
	if count < 50 {
		n.t.Errorf("the router lists only %d routes", count)
	}
}

func TestEveryRouteNeedsAValidToken(t *testing.T) {
	n := newNodeWithLinks(t, nil)
	id := n.newActiveImage(adminToken, `, "visibility": "public"`, []byte("data"))
	n.forEachRoute(id, func(method, route, path string) {
		want := 401
		if strings.HasPrefix(route, "/glimpse/v1/links/") { // the signature is missing
			want = 403
		}
		for _, token := range []string{"", "invalid"} {
			if r := n.request(token, method, path, ""); r.code != want {
				t.Errorf("%s %s with the token %q: %d", method, route, token, r.code)
			}
		}
	})
}

func TestTokenOfSystemFindsNoSingleImage(t *testing.T) {
	n := newNodeWithLinks(t, nil)
	id := n.newActiveImage(adminToken, `, "visibility": "public"`, []byte("data"))
	n.forEachRoute(id, func(method, route, path string) {
		want := 403
		if strings.HasPrefix(path, "/v2/images/"+id) || strings.HasPrefix(path, "/v2/stores/") {
			want = 404
		}
		if r := n.request("system::admin", method, path, ""); r.code != want {
			t.Errorf("%s %s: %d, want %d", method, route, r.code, want)
		}
	})
}

// No policy rule can allow this.
func TestNoRouteRevealsPrivateImageOfAnotherProject(t *testing.T) {
	rules := map[string]string{}
	for name := range policy.Defaults() {
		if name != "context_is_admin" && !strings.Contains(name, "cache") { // the cache API is for operators, and shows no record
			rules[name] = "@"
		}
	}
	n := newNodeWithLinks(t, func(c *Config) { c.Policy = policyWith(t, rules) })
	id := n.newActiveImage(memberToken, `, "visibility": "private"`, []byte("data"))
	n.get(memberToken, "/v2/images/"+id+"/file") // a cached image needs the permission too
	change := func(method, path, body string) {
		if r := n.request(adminToken, method, path, body); r.code != 204 {
			t.Fatalf("%s %s: %d %s", method, path, r.code, r.body)
		}
	}
	tryAll := func(state string) {
		n.forEachRoute(id, func(method, route, path string) {
			// Each host may end its own hold, whatever the image is.
			if !strings.Contains(route, "{id}") || method == "DELETE" && strings.Contains(route, "/holds/") {
				return
			}
			for _, token := range []string{otherToken, "nova:q:service,member,reader"} {
				if r := n.request(token, method, path+"?list=0", "", "X-Service-Token", "service"); r.code < 400 || r.code >= 500 {
					t.Errorf("%s: %s %s for %s: %d", state, method, route, token, r.code)
				}
			}
		})
	}
	change("PUT", "/glimpse/v1/images/"+id+"/read-order", "\x00\x00\x00\x00")
	change("PUT", "/glimpse/v1/images/"+id+"/holds/compute1", "")
	tryAll("active")
	change("POST", "/v2/images/"+id+"/actions/deactivate", "")
	tryAll("deactivated")
	change("DELETE", "/v2/images/"+id, "")
	tryAll("deleted")
}
