//go:build long

package openstack

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// protections is a property protection file for Glance and Glimpse.
const protections = `[^secret$]
create = admin,accountant
read = admin,accountant
update = accountant
delete = accountant

[^fixed]
create = @
read = @
update = admin
delete = !

[^(write|billing|locked|c|a)]
create = @
read = @
update = @
delete = @

[.*]
create = admin
read = member
update = admin
delete = admin
`

// propertyAnswers accesses protected properties as several users.
func propertyAnswers(t *testing.T, a nodetest.API) (seen []string) {
	admin := withIdentity(a, "p", "admin,member,reader")
	callers := []struct {
		name string
		nodetest.API
	}{
		{"reader", withIdentity(a, "p", "reader")},
		{"member", withIdentity(a, "p", "member,reader")},
		{"accountant", withIdentity(a, "p", "accountant,member,reader")},
		{"admin", admin},
	}
	see := func(caller string, request comparedRequest, code int, text string) {
		seen = append(seen, fmt.Sprintf("%s: %s %s %s: %d %s", caller, request.method, request.path, request.body, code, customProperties(text)))
	}
	for _, c := range callers {
		for _, x := range []comparedRequest{
			create(`{"secret": "s"}`), create(`{"fixed": "f"}`), create(`{"write": "w"}`), create(`{"other": "o"}`), create(`{"os_glance_x": "o"}`),
		} {
			code, text := c.Text(x.method, x.path, x.body, x.headers...)
			see(c.name, x, code, text)
		}
		id := ""
		for _, x := range []comparedRequest{
			{method: "GET", path: "/v2/images/ID"},
			{method: "GET", path: "/v2/images?name=protected"},
			{method: "GET", path: "/v2/images?name=protected&write=w"},
			change(nodetest.PatchType, `[{"op": "add", "path": "/secret", "value": "2"}]`),
			change(nodetest.PatchType, `[{"op": "replace", "path": "/secret", "value": "2"}]`),
			change(nodetest.PatchType, `[{"op": "remove", "path": "/secret"}]`),
			change(nodetest.PatchType, `[{"op": "replace", "path": "/fixed", "value": "2"}]`),
			change(nodetest.PatchType, `[{"op": "remove", "path": "/fixed"}]`),
			change(nodetest.PatchType, `[{"op": "add", "path": "/fixed2", "value": "2"}, {"op": "add", "path": "/fixed2", "value": "3"}]`),
			change(nodetest.PatchType, `[{"op": "replace", "path": "/write", "value": "2"}]`),
			change(v20, `[{"add": "/write", "value": "2"}]`),
			change(nodetest.PatchType, `[{"op": "remove", "path": "/write"}]`),
			change(nodetest.PatchType, `[{"op": "replace", "path": "/other", "value": "2"}]`),
			change(nodetest.PatchType, `[{"op": "remove", "path": "/other"}]`),
			change(nodetest.PatchType, `[{"op": "remove", "path": "/none"}]`),
			change(nodetest.PatchType, `[{"op": "add", "path": "/os_glance_x", "value": "2"}]`),
		} {
			if id == "" {
				id = newProtectedImage(admin, t)
			}
			code, text := c.Text(x.method, strings.Replace(x.path, "ID", id, 1), x.body, x.headers...)
			see(c.name, x, code, text)
			if x.method == "PATCH" && code == 200 { // Glance has also removed the properties that the caller can't read
				admin.Text("DELETE", "/v2/images/"+id, "")
				id = ""
			}
		}
		admin.Text("DELETE", "/v2/images/"+id, "")
	}
	return seen
}

// newProtectedImage creates an image with all kinds of protected properties.
func newProtectedImage(a nodetest.API, t *testing.T) (id string) {
	t.Helper()
	code, text := a.Text("POST", "/v2/images", `{"name": "protected", "secret": "s", "fixed": "f", "write": "w", "other": "o"}`, "Content-Type", "application/json")
	var m struct{ ID string }
	testkit.Must(t, json.Unmarshal([]byte(text), &m))
	if code != 201 {
		t.Fatal(code, text)
	}
	return m.ID
}

// customProperties returns the protected properties in a response.
func customProperties(text string) string {
	var v map[string]any
	if json.Unmarshal([]byte(text), &v) != nil {
		return ""
	}
	all := []any{v}
	if list, ok := v["images"].([]any); ok {
		all = list
	}
	var words []string
	for _, m := range all {
		properties, _ := m.(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(properties)) {
			if slices.Contains([]string{"secret", "fixed", "fixed2", "write", "other"}, name) {
				words = append(words, fmt.Sprintf("%s=%v", name, properties[name]))
			}
		}
	}
	return fmt.Sprint(len(all), words)
}
