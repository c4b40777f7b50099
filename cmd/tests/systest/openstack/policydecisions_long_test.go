//go:build long

package openstack

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
	"glimpse/proxy/access/policy"
)

// comparedRequest is a request to Glance and Glimpse. ID stands for the id of the image.
type comparedRequest struct {
	method, path, body string
	headers            []string
}

const v20 = "application/openstack-images-v2.0-json-patch"

func create(body string) comparedRequest {
	return comparedRequest{method: "POST", path: "/v2/images", body: body, headers: []string{"Content-Type", "application/json"}}
}

func change(media, body string) comparedRequest {
	return comparedRequest{method: "PATCH", path: "/v2/images/ID", body: body, headers: []string{"Content-Type", media}}
}

const glancePolicy = `[DEFAULT]
enforce_secure_rbac = %[1]t
show_image_direct_url = true
show_multiple_locations = true
property_protection_file = %[2]s
[oslo_policy]
enforce_new_defaults = %[1]t
enforce_scope = %[1]t
policy_file = %[3]s
[paste_deploy]
config_file = %[4]s
`

// policyCases are tested in order. Each policy file contains the default rules, because
// Glance keeps rules that were removed from its policy file.
var policyCases = []struct {
	images  []string
	changed map[string]string
}{
	{images: []string{"private", "shared", "community"}},
	{images: []string{"private", "public"}, changed: map[string]string{
		"get_image":    "role:admin or 'public':%(visibility)s",
		"delete_image": "project_id:%(owner)s",
		"upload_image": "role:reader",
	}},
	{images: []string{"shared", "licensed"}, changed: map[string]string{
		"download_image":     "role:admin or rule:restricted",
		"restricted":         "not ('licensed':%(billing)s and role:member)",
		"modify_image":       "project_id:%(project_id)s and not 'yes':%(locked)s",
		"get_image_location": "!",
		"set_image_location": "role:admin",
		"add_member":         "role:reader and 'shared':%(visibility)s",
		"get_members":        "project_id:%(member_id)s",
	}},
	{images: []string{"public"}, changed: map[string]string{ // as in old policy files
		"get_image": "", "get_images": "", "download_image": "", "delete_image": "", "modify_image": "", "upload_image": "", "deactivate": "",
		"reactivate": "", "publicize_image": "", "communitize_image": "", "set_image_location": "", "delete_image_location": "", "get_image_location": "",
	}},
}

// The usual tests compare such answers with recorded answers of Glance; see cmd/tests/compat.
// This test also changes the rules while both services run.
func TestPolicyDecisionsMatchGlance(t *testing.T) {
	t.Parallel()
	dsn := testenv.MariaDB(t)
	testenv.GlanceDB(t, dsn)
	dir := t.TempDir()
	file, pipeline, protected := filepath.Join(dir, "policy.yaml"), filepath.Join(dir, "paste.ini"), filepath.Join(dir, "protections.conf")
	testkit.Must(t, os.WriteFile(file, nil, 0o600))
	testkit.Must(t, os.WriteFile(pipeline, []byte(glancePipeline), 0o600))
	testkit.Must(t, os.WriteFile(protected, []byte(protections), 0o600))
	g := testenv.Glance(t, dsn, t.TempDir(), fmt.Sprintf(glancePolicy, true, protected, file, pipeline))
	n := testenv.Glimpse(t, "auth.mode=trusted-headers", "auth.policy_file="+file, "auth.property_protection_file="+protected, "api.show_image_direct_url=true", "api.show_multiple_locations=true")

	theirs, ours := nodetest.On(t, g.Addr), nodetest.On(t, n.API)
	want, got := propertyAnswers(t, theirs), propertyAnswers(t, ours)
	for i := range want {
		if got[i] != want[i] {
			t.Errorf("protected properties: %s; Glance: %s", got[i], want[i])
		}
	}
	compared := len(want)
	for generation, p := range policyCases {
		role := fmt.Sprint("generation", generation)
		rules := policy.Defaults()
		maps.Copy(rules, p.changed)
		rules["stores_info_detail"] = "role:" + role
		text, err := json.Marshal(rules)
		testkit.Must(t, err)
		testkit.Must(t, os.WriteFile(file, text, 0o600))
		for _, a := range []nodetest.API{theirs, ours} {
			testkit.WaitUntil(t, "the new rules are in force", func() bool {
				code, _ := withIdentity(a, "p", role).Text("GET", "/v2/info/stores/detail", "")
				return code == 200
			})
		}
		compared += comparePolicyAnswers(t, fmt.Sprint("rules ", generation), theirs, ours, p.images)
	}
	t.Logf("%d answers compared", compared)
}

// comparePolicyAnswers returns the number of compared answers.
func comparePolicyAnswers(t *testing.T, rules string, theirs, ours nodetest.API, images []string) int {
	t.Helper()
	want, got := policyAnswers(t, theirs, images), policyAnswers(t, ours, images)
	for i := range want {
		switch {
		case strings.HasPrefix(want[i], "shared image, user without a project: GET /v2/images?"):
			continue // this version of Glance lists images of other projects
		case want[i] == strings.Replace(got[i], "DELETE /v2/images/ID : 403", "DELETE /v2/images/ID : 404", 1):
			continue // the rule allows it, but the caller does not own the image
		}
		if strings.Contains(want[i], "admin of a domain") {
			want[i] = strings.Replace(want[i], ": 404 ", ": 403 ", 1) // Glimpse refuses the token itself
		}
		if got[i] != want[i] {
			t.Errorf("%s: %s; Glance: %s", rules, got[i], want[i])
		}
	}
	return len(want)
}

var octets = []string{"Content-Type", "application/octet-stream"}

// policyAnswers sends all requests for all kinds of images as several users.
func policyAnswers(t *testing.T, a nodetest.API, images []string) (seen []string) {
	admin := withIdentity(a, "ops", "admin,member,reader")
	unscoped := a
	unscoped.Headers = []string{"X-User-Id", "u", "X-Roles", "member,reader", "X-Identity-Status", "Confirmed"}
	domain := a
	domain.Headers = []string{"X-User-Id", "u", "X-Domain-Id", "d", "X-Roles", "admin,member,reader", "X-Identity-Status", "Confirmed"}
	callers := []struct {
		name string
		nodetest.API
	}{
		{"reader", withIdentity(a, "p", "reader")},
		{"member of another project", withIdentity(a, "q", "member,reader")},
		{"project that the image is shared with", withIdentity(a, "s", "member,reader")},
		{"user without a role", withIdentity(a, "p", "none")},
		{"user without a project", unscoped},
		{"admin of a domain", domain},
		{"member", withIdentity(a, "p", "member,reader")},
		{"admin", admin},
	}
	for _, kind := range images {
		id := ""
		for _, c := range callers {
			if id == "" {
				id = newPolicyImage(t, a, kind)
			}
			for _, x := range []comparedRequest{
				{method: "GET", path: "/v2/images/ID"},
				{method: "GET", path: "/v2/images?visibility=all"},
				{method: "GET", path: "/v2/images/ID/file"},
				{method: "PUT", path: "/v2/images/ID/file", body: "x", headers: octets},
				change(nodetest.PatchType, `[{"op": "add", "path": "/a", "value": "b"}]`),
				change(nodetest.PatchType,
					`[{"op": "add", "path": "/locked", "value": "yes"}, {"op": "remove", "path": "/locked"}]`),
				change(nodetest.PatchType, `[{"op": "replace", "path": "/visibility", "value": "community"}, {"op": "replace", "path": "/visibility", "value": "public"}]`),
				change(nodetest.PatchType, `[{"op": "remove", "path": "/locations/0"}]`),
				{method: "PUT", path: "/v2/images/ID/tags/t"},
				{method: "GET", path: "/v2/images/ID/members"},
				{method: "GET", path: "/v2/images/ID/members/s"},
				{method: "POST", path: "/v2/images/ID/members", body: `{"member": "s"}`, headers: []string{"Content-Type", "application/json"}},
				{method: "PUT", path: "/v2/images/ID/members/s", body: `{"status": "accepted"}`, headers: []string{"Content-Type", "application/json"}},
				{method: "DELETE", path: "/v2/stores/main/ID"},
				{method: "POST", path: "/v2/images/ID/actions/deactivate"},
				{method: "GET", path: "/v2/images/ID"},
				{method: "GET", path: "/v2/images/ID/file"},
				{method: "POST", path: "/v2/images/ID/actions/reactivate"},
				{method: "DELETE", path: "/v2/images/ID"},
			} {
				if c.name == "admin of a domain" && x.method != "GET" {
					break // the first requests show whether the token is accepted
				}
				code, text := c.Text(x.method, strings.Replace(x.path, "ID", id, 1), x.body, x.headers...)
				seen = append(seen, fmt.Sprintf("%s image, %s: %s %s %.90s: %d %s", kind, c.name, x.method, x.path, x.body, code, summary(text)))
				if x.method == "DELETE" && x.path == "/v2/images/ID" && code != 403 {
					// The next user gets a new image, because Glance deletes the data of some
					// images before it refuses the request with 404.
					admin.Text("DELETE", "/v2/images/"+id, "")
					id = ""
				}
			}
		}
		if id != "" {
			admin.Text("DELETE", "/v2/images/"+id, "")
		}
	}
	return seen
}

// newPolicyImage creates an active image of the project p.
func newPolicyImage(t *testing.T, a nodetest.API, kind string) (id string) {
	t.Helper()
	admin := withIdentity(a, "p", "admin,member,reader") // the rules may forbid uploads of an admin, but not of a reader
	body := fmt.Sprintf(`{"name": %q, "visibility": %q, "disk_format": "raw", "container_format": "bare"}`, kind, kind)
	if kind == "licensed" {
		body = strings.Replace(body, `"visibility": "licensed"`, `"visibility": "public", "billing": "licensed"`, 1)
	}
	code, text := admin.Text("POST", "/v2/images", body, "Content-Type", "application/json")
	var m struct{ ID string }
	testkit.Must(t, json.Unmarshal([]byte(text), &m))
	if code != 201 {
		t.Fatal(code, text)
	}
	if code, text := admin.Text("PUT", "/v2/images/"+m.ID+"/file", "0123456789", octets...); code != 204 {
		t.Fatal(code, text)
	}
	if kind == "shared" {
		admin.Text("POST", "/v2/images/"+m.ID+"/members", `{"member": "s"}`, "Content-Type", "application/json")
	}
	return m.ID
}

// summary returns the images in a response, and whether it contains locations.
func summary(text string) string {
	var v struct {
		Images []map[string]any
		ID     string
	}
	if json.Unmarshal([]byte(text), &v) != nil {
		return ""
	}
	if v.ID != "" {
		var m map[string]any
		_ = json.Unmarshal([]byte(text), &m)
		v.Images = append(v.Images, m)
	}
	var list []string
	for _, m := range v.Images {
		locations, _ := m["locations"].([]any)
		list = append(list, fmt.Sprintf("%v, direct URL: %v, locations: %d, stores: %v", m["name"], m["direct_url"] != nil, len(locations), m["stores"]))
	}
	slices.Sort(list)
	return fmt.Sprint(list)
}
