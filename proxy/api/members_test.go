package api

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry/base/secret"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

func (n *node) requestMembers(token, method, id, project, body string) response {
	n.t.Helper()
	path := "/v2/images/" + id + "/members"
	if project != "" {
		path += "/" + project
	}
	return n.request(token, method, path, body)
}

// shareImage adds a member to an image of memberToken's project.
func (n *node) shareImage(id, project string) {
	n.t.Helper()
	if r := n.requestMembers(memberToken, "POST", id, "", `{"member": "`+project+`"}`); r.code != 200 {
		n.t.Fatalf("%d %s", r.code, r.body)
	}
}

const (
	thirdToken       = "dan:r:member,reader"
	otherReaderToken = "fay:q:reader"
	outsiderToken    = "gus:s:member,reader"
)

// The projects q and r are members of the image.
func TestMemberPermissionsByCaller(t *testing.T) {
	n := newNode(t, nil)
	for _, c := range []struct {
		token                               string
		list                                int
		sees                                string
		add, showQ, showR, answerQ, removeQ int
	}{
		{adminToken, 200, "q r", 200, 200, 200, 200, 204},
		{memberToken, 200, "q r", 200, 200, 200, 403, 204},
		{readerToken, 200, "q r", 403, 200, 200, 403, 403},
		{otherToken, 200, "q", 403, 200, 404, 200, 403},
		{otherReaderToken, 200, "q", 403, 200, 404, 403, 403},
		{thirdToken, 200, "r", 403, 404, 200, 404, 404},
		{outsiderToken, 404, "", 404, 404, 404, 404, 404},
		{"eve:p:", 404, "", 404, 404, 404, 404, 404},
		{"", 401, "", 401, 401, 401, 401, 401},
	} {
		id := n.newImage(memberToken, "")
		n.shareImage(id, "q")
		n.shareImage(id, "r")
		r := n.requestMembers(c.token, "GET", id, "", "")
		if r.code != c.list {
			t.Errorf("list by %q: %d, want %d", c.token, r.code, c.list)
		}
		var seen []string
		if r.code == 200 {
			for _, m := range r.decodeJSON(t)["members"].([]any) {
				seen = append(seen, m.(map[string]any)["member_id"].(string))
			}
		}
		if got := strings.Join(seen, " "); got != c.sees {
			t.Errorf("%q sees %q, want %q", c.token, got, c.sees)
		}
		for _, x := range []struct {
			method, project, body string
			want                  int
		}{
			{"POST", "", `{"member": "more"}`, c.add},
			{"GET", "q", "", c.showQ},
			{"GET", "r", "", c.showR},
			{"PUT", "q", `{"status": "accepted"}`, c.answerQ},
			{"DELETE", "q", "", c.removeQ},
		} {
			if r := n.requestMembers(c.token, x.method, id, x.project, x.body); r.code != x.want {
				t.Errorf("%s %s by %q: %d %s, want %d", x.method, x.project, c.token, r.code, r.body, x.want)
			}
		}
	}
}

// The status of a member does not change its access to the image.
func TestMemberSeesImageUntilRemoved(t *testing.T) {
	n := newNode(t, nil)
	id := n.newActiveImage(memberToken, "", []byte("x"))
	sees := func(when string, show, file int) {
		t.Helper()
		for path, want := range map[string]int{"": show, "/file": file} {
			if r := n.get(otherToken, "/v2/images/"+id+path); r.code != want {
				t.Errorf("%s: GET %s: %d, want %d", when, path, r.code, want)
			}
		}
	}
	sees("at first", 404, 404)
	n.shareImage(id, "q")
	sees("pending", 200, 200)
	for _, status := range []string{"accepted", "rejected", "pending"} {
		if r := n.requestMembers(otherToken, "PUT", id, "q", `{"status": "`+status+`"}`); r.code != 200 || r.decodeJSON(t)["status"] != status {
			t.Errorf("%s: %d %s", status, r.code, r.body)
		}
		sees(status, 200, 200)
		for _, filter := range []string{"pending", "accepted", "rejected", "all"} {
			want := 0
			if filter == status || filter == "all" {
				want = 1
			}
			if got := len(imageNames(t, n.get(otherToken, "/v2/images?member_status="+filter))); got != want {
				t.Errorf("%s: %d images with member_status %s, want %d", status, got, filter, want)
			}
		}
	}
	if r := n.patch(memberToken, id, `[{"op": "replace", "path": "/visibility", "value": "private"}]`); r.code != 200 {
		t.Fatal(string(r.body))
	}
	sees("private", 404, 404)
	if r := n.patch(memberToken, id, `[{"op": "replace", "path": "/visibility", "value": "shared"}]`); r.code != 200 {
		t.Fatal(string(r.body))
	}
	sees("shared again", 200, 200)
	if r := n.requestMembers(memberToken, "DELETE", id, "q", ""); r.code != 204 || len(r.body) > 0 {
		t.Fatalf("%d %s", r.code, r.body)
	}
	sees("removed", 404, 404)
}

func TestOnlySharedImagesHaveMembers(t *testing.T) {
	n := newNode(t, nil)
	for _, c := range []struct {
		visibility, token string
		want, show        int
	}{
		{"private", memberToken, 403, 404},
		{"private", adminToken, 403, 404},
		{"private", otherToken, 404, 404},
		{"community", memberToken, 403, 404},
		{"community", otherToken, 403, 404},
		{"public", otherToken, 403, 404},
	} {
		id := n.newImage(adminToken, `, "owner": "p", "visibility": "`+c.visibility+`"`)
		_, err := n.registry.AddMember(t.Context(), id, "q", -1) // a member from a time when the image was shared
		testkit.Must(t, err)
		for _, x := range []struct {
			method, project, body string
			want                  int
		}{
			{"GET", "", "", c.want},
			{"POST", "", `{"member": "r"}`, c.want},
			{"GET", "q", "", c.show},
			{"PUT", "q", `{"status": "accepted"}`, c.want},
			{"DELETE", "q", "", c.want},
		} {
			if r := n.requestMembers(c.token, x.method, id, x.project, x.body); r.code != x.want {
				t.Errorf("%s %s of a %s image by %s: %d, want %d", x.method, x.project, c.visibility, c.token, r.code, x.want)
			}
		}
	}
}

func TestInvalidMemberRequestsAreRefused(t *testing.T) {
	n := newNode(t, func(c *Config) { c.Limits.Members = 2 })
	id := n.newImage(memberToken, "")
	n.shareImage(id, "q")
	for _, c := range []struct {
		token, method, project, body string
		want                         int
	}{
		{memberToken, "POST", "", "", 400},
		{memberToken, "POST", "", "{", 400},
		{memberToken, "POST", "", "[]", 400},
		{memberToken, "POST", "", "{}", 400},
		{memberToken, "POST", "", `{"member": ""}`, 400},
		{memberToken, "POST", "", `{"member": null}`, 400},
		{memberToken, "POST", "", `{"member": 12345678901234567890123456789012}`, 400}, // its digits would be lost,
		{memberToken, "POST", "", `{"member": "a", "member": "b"}`, 400},
		{memberToken, "POST", "", `{"member": "` + strings.Repeat("m", 256) + `"}`, 400},
		{memberToken, "POST", "", `{"member": "` + strings.Repeat("m", 1<<20) + `"}`, 413},
		{memberToken, "POST", "", `{"member": "q"}`, 409},
		{memberToken, "GET", "", "a body", 400},
		{memberToken, "GET", "q", "a body", 400},
		{memberToken, "DELETE", "q", "a body", 400},
		{memberToken, "GET", "%ff", "", 404},
		{memberToken, "GET", "nope", "", 404},
		{memberToken, "DELETE", "nope", "", 404},
		{adminToken, "PUT", "nope", `{"status": "accepted"}`, 404},
		{otherToken, "PUT", "q", "", 400},
		{otherToken, "PUT", "q", "{}", 400},
		{otherToken, "PUT", "q", `{"status": "maybe"}`, 400},
		{otherToken, "PUT", "q", `{"status": null}`, 400},
		{otherToken, "PUT", "q", `{"status": ["accepted"]}`, 400},
		{otherToken, "PUT", "q", `{"status": "` + strings.Repeat("m", 1<<20) + `"}`, 413},
		{memberToken, "PUT", "q", `{"status": "maybe"}`, 403}, // the permission is checked before the status
		{otherToken, "PUT", "q", `{"status": "accepted", "member": "x"}`, 200},
		{memberToken, "POST", "", `{"member": "r", "colour": "red"}`, 200},
		{memberToken, "POST", "", `{"member": "s"}`, 413}, // the third member
		{memberToken, "POST", "", `{"member": "q"}`, 413},
		{memberToken, "PATCH", "q", `{}`, 405},
		{memberToken, "POST", "q", `{}`, 405},
		{memberToken, "PUT", "", `{}`, 405},
	} {
		r := n.requestMembers(c.token, c.method, id, c.project, c.body)
		if r.code != c.want {
			t.Errorf("%s %s %.60s by %s: %d %.200s, want %d", c.method, c.project, c.body, c.token, r.code, r.body, c.want)
		}
		if r.code == 404 && !strings.Contains(string(r.body), "not found in the member list") {
			t.Errorf("%s: %s", c.project, r.body)
		}
	}
	for _, id := range []string{"nope", "5f2e4a8c-0000-4000-8000-00000000dead"} {
		if r := n.requestMembers(memberToken, "POST", id, "", `{"member": "q"}`); r.code != 404 {
			t.Errorf("%s: %d", id, r.code)
		}
	}
}

// Each request checks the policy rule of its name. A member that the caller may not see
// gives 404.
func TestMemberRequestsObeyTheirPolicyRules(t *testing.T) {
	for rule, want := range map[string][5]int{ // POST, GET of all members, GET, PUT, DELETE
		"copy_image":    {200, 200, 200, 200, 204},
		"add_member":    {403, 200, 200, 200, 204},
		"get_members":   {200, 403, 200, 200, 204},
		"get_member":    {200, 200, 404, 403, 403},
		"modify_member": {200, 200, 200, 403, 204},
		"delete_member": {200, 200, 200, 200, 403},
	} {
		n := newNode(t, func(c *Config) { c.Policy = policyWith(t, map[string]string{rule: "!"}) })
		id := n.newImage(memberToken, "")
		_, err := n.registry.AddMember(t.Context(), id, "q", -1)
		testkit.Must(t, err)
		all := n.requestMembers(adminToken, "GET", id, "", "")
		if rule == "get_member" && len(all.decodeJSON(t)["members"].([]any)) != 0 {
			t.Errorf("%s: the list contains a member that a single request would refuse: %s", rule, all.body)
		}
		got := [5]int{
			n.requestMembers(adminToken, "POST", id, "", `{"member": "r"}`).code, all.code, n.requestMembers(adminToken, "GET", id, "q", "").code,
			n.requestMembers(adminToken, "PUT", id, "q", `{"status": "accepted"}`).code, n.requestMembers(adminToken, "DELETE", id, "q", "").code,
		}
		if got != want {
			t.Errorf("without %s: %v, want %v", rule, got, want)
		}
	}
}

// Clients fetch the schemas and then refuse members that don't match them.
func TestMembersMatchTheirSchemas(t *testing.T) {
	n := newNode(t, nil)
	id := n.newImage(memberToken, "")
	made := n.requestMembers(memberToken, "POST", id, "", `{"member": "q"}`)
	for _, c := range []struct{ schema, body string }{
		{"member", string(made.body)},
		{"member", string(n.requestMembers(otherToken, "PUT", id, "q", `{"status": "rejected"}`).body)},
		{"member", string(n.requestMembers(otherToken, "GET", id, "q", "").body)},
		{"members", string(n.requestMembers(memberToken, "GET", id, "", "").body)},
	} {
		schema := n.get(memberToken, "/v2/schemas/"+c.schema).decodeJSON(t)
		delete(schema, "links")
		k := jsonschema.NewCompiler()
		k.DefaultDraft(jsonschema.Draft4)
		testkit.Must(t, k.AddResource(c.schema+".json", map[string]any(schema)))
		s, err := k.Compile(c.schema + ".json")
		testkit.Must(t, err)
		v := response{body: []byte(c.body)}.decodeJSON(t)
		if err := s.Validate(map[string]any(v)); err != nil {
			t.Errorf("%s: %v", c.body, err)
		}
		if v["schema"] != "/v2/schemas/"+c.schema {
			t.Errorf("schema %v", v["schema"])
		}
	}
	v := made.decodeJSON(t)
	created, _ := v["created_at"].(string)
	want := fmt.Sprintf(`{"created_at":%q,"image_id":%q,"member_id":"q","schema":"/v2/schemas/member","status":"pending","updated_at":%[1]q}`, created, id)
	if len(created) != len("2006-01-02T15:04:05Z") || string(made.body) != want {
		t.Errorf("%s, want %s", made.body, want)
	}
}

// accountStore is a store that keeps images in the accounts of their owners. It records
// which projects may read each object.
type accountStore struct {
	*mem.Store
	readers []string
}

func (s *accountStore) CreateAsUser(ctx context.Context, _ secret.Text, key string, size int64) (backends.Writer, error) {
	return s.Create(ctx, key, size)
}

func (s *accountStore) SetReaders(_ context.Context, _ backends.Locator, everybody bool, projects []string) error {
	s.readers = append(s.readers, fmt.Sprint(everybody, projects))
	return nil
}

func TestMemberChangesUpdateStorePermissions(t *testing.T) {
	s := &accountStore{Store: mem.New("accounts")}
	n := newNodeWithStores(t, []origin.Store{{ID: "accounts", Type: "mem", Backend: s}}, nil)
	id := n.newImage(memberToken, "")
	if r := n.upload(memberToken, id, []byte("x"), "X-Image-Meta-Store", "accounts"); r.code != 204 {
		t.Fatalf("%d %s", r.code, r.body)
	}
	s.readers = nil
	n.shareImage(id, "q")
	n.requestMembers(memberToken, "POST", id, "", `{"member": "q"}`) // q is a member already
	n.requestMembers(otherToken, "PUT", id, "q", `{"status": "accepted"}`)
	n.requestMembers(memberToken, "DELETE", id, "q", "")
	if want := []string{"false [q]", "false []"}; !slices.Equal(s.readers, want) {
		t.Errorf("the store got the readers %q, want %q", s.readers, want)
	}
}
