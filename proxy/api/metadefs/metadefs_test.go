package metadefs

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"glimpse/proxy/access/policy"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

// caller sends requests as a member of a project.
type caller struct {
	t       *testing.T
	routes  []Route
	project string
	roles   []string
	rules   *policy.Engine
}

func newCaller(t *testing.T, changedRules map[string]string) caller {
	t.Helper()
	rules, err := policy.New(policy.Defaults(), changedRules)
	if err != nil {
		t.Fatal(err)
	}
	return caller{t: t, routes: Routes(Config{Registry: sqltest.New(t, time.Minute), DefaultLimit: 25, MaxLimit: 1000}), project: "ops", roles: []string{"admin", "member", "reader"}, rules: rules}
}

func (c caller) as(project string, roles ...string) caller {
	c.project, c.roles = project, roles
	return c
}

// send returns the JSON form of the response, and the kind of an error.
func (c caller) send(method, path, body string) (string, image.Kind, error) {
	c.t.Helper()
	path, query, _ := strings.Cut(path, "?")
	parts := strings.Split(path, "/") // "", namespace, kind, name
	r := Request{Query: query, Body: []byte(body), Project: c.project, Admin: c.roles[0] == "admin"}
	r.Allows = func(rule string, t policy.Target) bool {
		return c.rules.Allows(rule, policy.Credentials{ProjectID: c.project, Roles: c.roles}, t)
	}
	pattern := "/v2/metadefs/namespaces"
	if len(parts) > 1 {
		r.Namespace, pattern = parts[1], pattern+"/{namespace}"
	}
	if len(parts) > 2 {
		pattern += "/" + parts[2]
	}
	if len(parts) > 3 {
		r.Name, pattern = parts[3], pattern+"/{name}"
	}
	for _, route := range c.routes {
		if route.Method == method && route.Path == pattern {
			response, err := route.Handle(c.t.Context(), r)
			text, jsonErr := json.Marshal(response.Body)
			if jsonErr != nil {
				c.t.Fatal(jsonErr)
			}
			return string(text), image.KindOf(err), err
		}
	}
	c.t.Fatalf("no route %s %s", method, pattern)
	return "", 0, nil
}

func (c caller) must(method, path, body string) string {
	c.t.Helper()
	text, _, err := c.send(method, path, body)
	if err != nil {
		c.t.Fatalf("%s %s: %v", method, path, err)
	}
	return text
}

const small = `{"namespace": "n", "owner": "p", "properties": {"a": {"title": "A", "type": "string"}}, "objects": [{"name": "a"}], "tags": [{"name": "a"}], "resource_type_associations": [{"name": "a"}]}`

func TestProtectedNamespaceKeepsItsDefinitions(t *testing.T) {
	c := newCaller(t, nil)
	c.must("POST", "", small)
	c.must("PUT", "/n", `{"namespace": "n", "protected": true}`)
	before := c.must("GET", "/n", "")
	for _, path := range []string{"/n", "/n/properties/a", "/n/objects/a", "/n/tags/a", "/n/resource_types/a", "/n/properties", "/n/objects", "/n/tags"} {
		if _, kind, err := c.send("DELETE", path, ""); err == nil || kind != image.Forbidden {
			t.Errorf("DELETE %s: %v", path, err)
		}
	}
	if after := c.must("GET", "/n", ""); after != before {
		t.Errorf("%s, was %s", after, before)
	}
}

// A hidden namespace and a missing one give the same errors, also to callers who may change
// namespaces.
func TestPrivateNamespaceIsHidden(t *testing.T) {
	c := newCaller(t, map[string]string{"metadef_admin": "role:member"})
	c.must("POST", "", small)
	own, other := c.as("p", "member", "reader"), c.as("q", "member", "reader")
	if text := own.must("GET", "/n", ""); !strings.Contains(text, `"namespace":"n"`) {
		t.Error(text)
	}
	for _, request := range []string{
		"GET /n", "PUT /n", "DELETE /n", "GET /n/properties", "POST /n/properties", "DELETE /n/properties", "GET /n/properties/a", "PUT /n/properties/a", "DELETE /n/properties/a", "GET /n/objects", "POST /n/objects",
		"DELETE /n/objects", "GET /n/objects/a", "PUT /n/objects/a", "DELETE /n/objects/a", "GET /n/tags", "POST /n/tags", "DELETE /n/tags", "GET /n/tags/a", "POST /n/tags/b", "PUT /n/tags/a", "DELETE /n/tags/a",
		"GET /n/resource_types", "POST /n/resource_types", "DELETE /n/resource_types/a", "GET ?marker=n",
	} {
		method, path, _ := strings.Cut(request, " ")
		body := map[bool]string{true: `{"namespace": "n"}`, false: `{"name": "b", "title": "B", "type": "string"}`}[path == "/n"]
		switch {
		case strings.HasSuffix(path, "tags"):
			body = `{"tags": [{"name": "b"}]}`
		case strings.Contains(path, "tags/"), strings.Contains(path, "objects"), strings.Contains(path, "resource_types"):
			body = `{"name": "b"}`
		}
		if method == "POST" && strings.Contains(path, "tags/") {
			body = ""
		}
		_, kind, hidden := other.send(method, path, body)
		_, _, missing := other.send(method, strings.Replace(path, "n", "m", 1), body)
		if hidden == nil || missing == nil || kind != image.NotFound || strings.ReplaceAll(missing.Error(), " m ", " n ") != hidden.Error() {
			t.Errorf("%s: %v for the hidden namespace, %v for a missing one", request, hidden, missing)
		}
	}
	if text := other.must("GET", "", ""); strings.Contains(text, `"n"`) {
		t.Errorf("the list contains a hidden namespace: %s", text)
	}
}

// Pages continue although a policy rule removes namespaces from them.
func TestListContinuesAfterForbiddenNamespaces(t *testing.T) {
	c := newCaller(t, map[string]string{"get_metadef_namespace": "'public':%(visibility)s"})
	for i, visibility := range []string{"private", "private", "public", "private", "public"} {
		c.must("POST", "", `{"namespace": "`+string(rune('a'+i))+`", "visibility": "`+visibility+`"}`)
	}
	var seen []string
	for path := "?limit=2&sort_key=namespace&sort_dir=asc"; path != ""; {
		var page struct {
			Next       string
			Namespaces []struct{ Namespace string }
		}
		if err := json.Unmarshal([]byte(c.must("GET", path, "")), &page); err != nil {
			t.Fatal(err)
		}
		for _, n := range page.Namespaces {
			seen = append(seen, n.Namespace)
		}
		path = strings.TrimPrefix(page.Next, namespacesPath)
	}
	if strings.Join(seen, " ") != "c e" {
		t.Errorf("%v", seen)
	}
}

func TestParametersMayContainSemicolons(t *testing.T) {
	if p, err := parseParameters("marker=a;b&limit=1"); err != nil || p.Get("marker") != "a;b" || p.Get("limit") != "1" {
		t.Errorf("%v, %v", p, err)
	}
}

// Links repeat the parameters that were understood.
func FuzzParameters(f *testing.F) {
	for _, s := range []string{"limit=5&marker=a%20b&sort_dir=asc", "a=b&a=c&visibility=public", "&&=&a", "limit=%zz", "\xff=1"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, query string) {
		p, err := parseParameters(query)
		if err != nil {
			return
		}
		q, err := api{Config{DefaultLimit: 25, MaxLimit: 1000}}.namespaceQuery(p)
		if err == nil && (q.Limit < 0 || q.Limit > 1000 || q.Validate() != nil) {
			t.Errorf("%q: %+v", query, q)
		}
		link := p.link("", "")
		again, err := parseParameters(strings.TrimPrefix(link, "?"))
		if err != nil || again.link("", "") != link {
			t.Errorf("%q becomes %q and %q", query, link, again.link("", ""))
		}
	})
}
