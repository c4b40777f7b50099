package api

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/proxy/access/policy"
	"glimpse/registry"
	"glimpse/registry/image"
)

// allowReadingOnlyToAdmins returns a configuration in which get_image hides all images from
// other callers.
func allowReadingOnlyToAdmins(t *testing.T) func(*Config) {
	return func(c *Config) { c.Policy = policyWith(t, map[string]string{"get_image": "role:admin"}) }
}

func TestActionsNeedOnlyTheirOwnPolicyRule(t *testing.T) {
	n := newNode(t, allowReadingOnlyToAdmins(t))
	for _, c := range []struct {
		name string
		want int
		do   func(token, id string) response
	}{
		{"download", 200, func(token, id string) response { return n.get(token, "/v2/images/"+id+"/file") }},
		{"upload", 409, func(token, id string) response { return n.upload(token, id, []byte("x")) }},
		{"change", 200, func(token, id string) response {
			return n.patch(token, id, `[{"op": "add", "path": "/a", "value": "b"}]`)
		}},
		{"tag", 204, func(token, id string) response { return n.request(token, "PUT", "/v2/images/"+id+"/tags/t", "") }},
		{"deactivate", 204, func(token, id string) response {
			return n.request(token, "POST", "/v2/images/"+id+"/actions/deactivate", "")
		}},
		{"delete", 204, func(token, id string) response { return n.request(token, "DELETE", "/v2/images/"+id, "") }},
	} {
		id := n.newActiveImage(memberToken, "", []byte("x"))
		if r := n.get(memberToken, "/v2/images/"+id); r.code != 404 {
			t.Errorf("get_image does not hide the image: %d", r.code)
		}
		if r := c.do(readerToken, id); r.code != 404 {
			t.Errorf("%s: a caller who may neither read nor %s the image gets %d, want 404", c.name, c.name, r.code)
		}
		if r := c.do(memberToken, id); r.code != c.want {
			t.Errorf("%s: %d, want %d: %s", c.name, r.code, c.want, r.body)
		}
	}
}

func TestListOmitsForbiddenImages(t *testing.T) {
	n := newNode(t, func(c *Config) {
		c.Policy = policyWith(t, map[string]string{"get_image": "role:admin or 'private':%(visibility)s"})
	})
	var want []string
	for i := range 12 {
		visibility := "shared"
		if i == 0 || i == 7 || i == 8 {
			visibility = "private"
			want = append(want, fmt.Sprintf("%02d", i))
		}
		n.postImage(memberToken, fmt.Sprintf(`{"name": "%02d", "visibility": "%s"}`, i, visibility))
	}
	for limit := 1; limit <= 13; limit++ {
		var got []string
		path := fmt.Sprintf("/v2/images?sort=name:asc&limit=%d", limit)
		for path != "" {
			page := n.get(memberToken, path)
			got = append(got, imageNames(t, page)...)
			path, _ = page.decodeJSON(t)["next"].(string)
		}
		if strings.Join(got, " ") != strings.Join(want, " ") {
			t.Errorf("pages of %d: %v, want %v", limit, got, want)
		}
	}
	if got := imageNames(t, n.get(adminToken, "/v2/images")); len(got) != 12 {
		t.Errorf("an admin sees %v", got)
	}
}

func TestListOfForbiddenImagesRunsBoundedQueries(t *testing.T) {
	n := newNode(t, allowReadingOnlyToAdmins(t))
	for range maxListQueries + 1 {
		n.newImage(memberToken, "")
	}
	page := n.get(memberToken, "/v2/images?limit=1").decodeJSON(t)
	next, _ := page["next"].(string)
	if len(page["images"].([]any)) != 0 || next == "" {
		t.Fatalf("the first page must be empty and contain the link next: %v", page)
	}
	if page := n.get(memberToken, next).decodeJSON(t); len(page["images"].([]any)) != 0 || page["next"] != nil {
		t.Errorf("the last page: %v", page)
	}
}

func TestLocationsAreHiddenForDeactivatedImages(t *testing.T) {
	n := newNode(t, func(c *Config) { c.ShowImageDirectURL, c.ShowMultipleLocations = true, true })
	shared := n.newActiveImage(memberToken, "", []byte("x"))
	_, err := n.registry.AddMember(t.Context(), shared, "q", -1)
	testkit.Must(t, err)
	_, err = n.registry.SetMemberStatus(t.Context(), shared, "q", image.MemberAccepted)
	testkit.Must(t, err)
	images := []string{shared, n.newActiveImage(memberToken, `, "visibility": "community"`, []byte("x")), n.newActiveImage(adminToken, `, "visibility": "public"`, []byte("x"))}
	check := func(token, id string, visible bool) {
		t.Helper()
		views := []map[string]any{n.get(token, "/v2/images/"+id).decodeJSON(t)}
		for _, v := range n.get(token, "/v2/images?visibility=all").decodeJSON(t)["images"].([]any) {
			if m := v.(map[string]any); m["id"] == id {
				views = append(views, m)
			}
		}
		if len(views) != 2 {
			t.Errorf("%s is not in the list of %s", id, token)
		}
		for _, v := range views {
			if locations := v["locations"].([]any); (v["direct_url"] != nil) != visible || (v["stores"] != nil) != visible || (len(locations) == 1) != visible {
				t.Errorf("%s by %s: want locations: %v, got %v", id, token, visible, v)
			}
		}
	}
	for _, id := range images {
		check(memberToken, id, true)
		check(otherToken, id, true)
		if r := n.request(adminToken, "POST", "/v2/images/"+id+"/actions/deactivate", ""); r.code != 204 {
			t.Fatalf("deactivate: %d", r.code)
		}
		check(memberToken, id, false)
		check(otherToken, id, false)
		check(adminToken, id, true)
		if r := n.get("nova:p:service", "/v2/images/"+id+"/locations"); r.code != 200 || string(r.body) != "[]" {
			t.Errorf("a service sees the locations of a deactivated image: %d %s", r.code, r.body)
		}
	}
}

func TestPolicyRulesCanReadProperties(t *testing.T) {
	n := newNode(t, func(c *Config) {
		c.Policy = policyWith(t, map[string]string{
			"download_image": "role:admin or rule:restricted",
			"restricted":     "not ('licensed':%(billing)s and role:member)",
		})
	})
	for extra, want := range map[string]int{`, "billing": "licensed"`: 403, `, "billing": "free"`: 200, "": 200} {
		id := n.newActiveImage(memberToken, extra, []byte("x"))
		for _, path := range []string{"/v2/images/" + id + "/file", "/glimpse/v1/images/" + id + "/manifest"} {
			if r := n.get(memberToken, path); r.code != want {
				t.Errorf("%s of an image with %q: %d, want %d", path, extra, r.code, want)
			}
			if r := n.get(adminToken, path); r.code != 200 {
				t.Errorf("%s by an admin: %d", path, r.code)
			}
		}
	}
}

func TestEachPatchOperationChecksModifyImageRule(t *testing.T) {
	n := newNode(t, func(c *Config) {
		c.Policy = policyWith(t, map[string]string{"modify_image": "not 'yes':%(locked)s", "publicize_image": "'shared':%(visibility)s"})
	})
	id := n.newImage(memberToken, "")
	if r := n.patch(memberToken, id, `[{"op": "add", "path": "/locked", "value": "yes"}, {"op": "replace", "path": "/name", "value": "y"}]`); r.code != 403 {
		t.Errorf("a change of an image that an earlier change has locked: %d", r.code)
	}
	if r := n.patch(memberToken, id, `[{"op": "replace", "path": "/visibility", "value": "public"}]`); r.code != 200 {
		t.Errorf("a shared image becomes public: %d %s", r.code, r.body)
	}
	if r := n.patch(memberToken, id, `[{"op": "replace", "path": "/visibility", "value": "public"}]`); r.code != 403 {
		t.Errorf("a public image becomes public again: %d", r.code)
	}
}

// In the rules, a missing project is None, for the caller and for the image.
func TestCallerWithoutProjectOwnsNoImageWithoutOwner(t *testing.T) {
	n := newNode(t, func(c *Config) {
		c.Policy = policyWith(t, map[string]string{"download_image": "project_id:%(project_id)s"})
	})
	id := n.newActiveImage(adminToken, `, "visibility": "public"`, []byte("x"))
	_, err := n.registry.Update(t.Context(), id, func(m *image.Image) error {
		m.Owner = nil
		return nil
	})
	testkit.Must(t, err)
	if r := n.get("ann::member,reader", "/v2/images/"+id+"/file"); r.code != 403 {
		t.Errorf("the caller downloads the image: %d", r.code)
	}
}

func TestCallerWithoutProjectSeesOnlyPublicAndCommunityImages(t *testing.T) {
	n := newNode(t, nil)
	ids := map[string]string{"private": n.newImage(memberToken, `, "visibility": "private"`)}
	for _, visibility := range []string{"public", "community"} {
		ids[visibility] = n.newActiveImage(adminToken, `, "visibility": "`+visibility+`"`, []byte("x"))
	}
	_, err := n.registry.Update(t.Context(), n.newActiveImage(adminToken, `, "visibility": "public"`, []byte("x")), func(m *image.Image) error {
		m.Owner = nil
		ids["without owner"] = m.ID
		return nil
	})
	testkit.Must(t, err)
	for _, query := range []string{"", "?visibility=community", "?visibility=all"} {
		if r := n.get("ann::", "/v2/images"+query); r.code != 403 {
			t.Errorf("a caller without a role gets the list %q: %d %s", query, r.code, r.body)
		}
	}
	for name, id := range ids {
		if r := n.get("ann::", "/v2/images/"+id); r.code != 404 {
			t.Errorf("a caller without a role reads the %s image: %d", name, r.code)
		}
	}
	for _, token := range []string{"ann::reader", "ann::member,reader"} {
		page := n.get(token, "/v2/images")
		if page.code != 200 || strings.Count(string(page.body), `"id"`) != 2 || strings.Contains(string(page.body), ids["private"]) {
			t.Errorf("%s gets the list %d %s", token, page.code, page.body)
		}
		for name, want := range map[string]int{"private": 404, "public": 200, "community": 200, "without owner": 200} {
			if r := n.get(token, "/v2/images/"+ids[name]); r.code != want {
				t.Errorf("%s reads the %s image: %d", token, name, r.code)
			}
		}
		for _, name := range []string{"public", "without owner"} {
			if r := n.request(token, "DELETE", "/v2/images/"+ids[name], ""); r.code != 403 {
				t.Errorf("%s deletes the %s image: %d", token, name, r.code)
			}
		}
		if r := n.postImage(token, `{}`); r.code != 403 {
			t.Errorf("%s creates an image: %d", token, r.code)
		}
	}
}

func TestOnlyOwnersAndAdminsChangeImages(t *testing.T) {
	all := map[string]string{}
	for _, rule := range []string{"modify_image", "delete_image", "upload_image", "deactivate", "reactivate", "publicize_image", "delete_image_location"} {
		all[rule] = ""
	}
	n := newNode(t, func(c *Config) { c.Policy = policyWith(t, all) })
	active, queued := n.newActiveImage(memberToken, `, "visibility": "public"`, []byte("x")), n.newImage(memberToken, `, "visibility": "public"`)
	for _, c := range []struct{ method, path, body string }{
		{"PATCH", active, `[{"op": "add", "path": "/a", "value": "b"}]`},
		{"PUT", active + "/tags/t", ""},
		{"POST", active + "/actions/deactivate", ""},
		{"PUT", queued + "/file", "x"},
		{"DELETE", active, ""},
	} {
		media := "application/octet-stream"
		if c.method == "PATCH" {
			media = "application/openstack-images-v2.1-json-patch"
		}
		if r := n.request(otherToken, c.method, "/v2/images/"+c.path, c.body, "Content-Type", media); r.code != 403 {
			t.Errorf("%s by another project: %d", c.method, r.code)
		}
		if r := n.request(adminToken, c.method, "/v2/images/"+c.path, c.body, "Content-Type", media); r.code >= 300 {
			t.Errorf("%s by an admin: %d %s", c.method, r.code, r.body)
		}
	}
}

func TestProtectedPropertiesByRole(t *testing.T) {
	allow := func(create, read, update, remove string) map[policy.PropertyAction]string {
		return map[policy.PropertyAction]string{"create": create, "read": read, "update": update, "delete": remove}
	}
	e, err := policy.Configure(policy.Config{
		Overrides: map[string]string{"download_image": "not 'yes':%(secret)s"},
		Properties: []policy.PropertyRule{
			{Names: "^secret$", Allowed: allow("admin", "admin", "admin", "admin")},
			{Names: "^fixed$", Allowed: allow("@", "@", "admin", "admin")},
			{Names: ".*", Allowed: allow("@", "@", "@", "@")},
		},
	})
	testkit.Must(t, err)
	n := newNode(t, func(c *Config) { c.Policy = func() *policy.Engine { return e } })
	if r := n.postImage(memberToken, `{"secret": "yes"}`); r.code != 403 {
		t.Errorf("a member creates a protected property: %d", r.code)
	}
	id := n.newActiveImage(memberToken, `, "fixed": "1", "free": "1"`, []byte("x"))
	if r := n.patch(adminToken, id, `[{"op": "add", "path": "/secret", "value": "yes"}]`); r.code != 200 || r.decodeJSON(t)["secret"] != "yes" {
		t.Errorf("an admin adds a protected property: %d %s", r.code, r.body)
	}
	for patch, want := range map[string]int{
		`[{"op": "replace", "path": "/free", "value": "2"}]`:                                             200,
		`[{"op": "replace", "path": "/fixed", "value": "2"}]`:                                            403,
		`[{"op": "add", "path": "/fixed", "value": "2"}]`:                                                403,
		`[{"op": "remove", "path": "/fixed"}]`:                                                           403,
		`[{"op": "add", "path": "/secret", "value": "no"}]`:                                              403,
		`[{"op": "replace", "path": "/secret", "value": "no"}]`:                                          409,
		`[{"op": "remove", "path": "/secret"}]`:                                                          409,
		`[{"op": "add", "path": "/new", "value": "2"}, {"op": "replace", "path": "/new", "value": "3"}]`: 200,
	} {
		if r := n.patch(memberToken, id, patch); r.code != want {
			t.Errorf("%s: %d, want %d", patch, r.code, want)
		}
	}
	for path, shown := range map[string]bool{"/v2/images/" + id: true, "/v2/images": true, "/v2/images?free=2": true, "/v2/images?secret=yes": false} {
		r := n.get(memberToken, path)
		if r.code != 200 || strings.Contains(string(r.body), "secret\":") || strings.Contains(string(r.body), `"fixed"`) != shown {
			t.Errorf("%s by a member: %d %s", path, r.code, r.body)
		}
		if r := n.get(adminToken, path); !strings.Contains(string(r.body), `"secret":`) {
			t.Errorf("%s by an admin: %d %s", path, r.code, r.body)
		}
	}
	if r := n.get(memberToken, "/v2/images/"+id+"/file"); r.code != 200 {
		t.Errorf("a rule sees a property that the caller may not read: %d", r.code)
	}
}

// mysqlNames is a registry that ignores the case of letters in names of properties, like MySQL.
type mysqlNames struct{ registry.Images }

func (m mysqlNames) List(ctx context.Context, q registry.Query) ([]image.Image, error) {
	for i := range q.Equals {
		if !q.ExactNames {
			q.Equals[i].Field = strings.ToLower(q.Equals[i].Field)
		}
	}
	return m.Images.List(ctx, q)
}

func TestListFindsProtectedPropertiesByExactName(t *testing.T) {
	allow := func(role string) map[policy.PropertyAction]string {
		return map[policy.PropertyAction]string{"create": role, "read": role, "update": role, "delete": role}
	}
	e, err := policy.Configure(policy.Config{Properties: []policy.PropertyRule{{Names: "^billing_code$", Allowed: allow("admin")}, {Names: ".*", Allowed: allow("@")}}})
	testkit.Must(t, err)
	n := newNode(t, func(c *Config) {
		c.Images, c.Policy = mysqlNames{c.Images}, func() *policy.Engine { return e }
	})
	id := n.newImage(adminToken, `, "visibility": "public", "billing_code": "4711"`)
	for query, want := range map[string]bool{"": true, "?billing_code=4711": false, "?BILLING_CODE=4711": false} {
		if r := n.get(memberToken, "/v2/images"+query); r.code != 200 || strings.Contains(string(r.body), id) != want {
			t.Errorf("%s: %d %s", query, r.code, r.body)
		}
	}
}
