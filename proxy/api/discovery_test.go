package api

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"glimpse/bench/testkit"
)

func TestVersionDiscovery(t *testing.T) {
	n := newNode(t, nil)
	for _, c := range []struct {
		path   string
		accept string
		want   int
	}{
		{"/", "", 300},
		{"/versions", "", 200},
		{"/v1/images", "", 300},
		{"/v3/", "", 300},
		{"/v2.99/images", "", 300},
		{"/v2.16/images", "", 200},
		{"/nothing", "", 300},
		{"/v2", "", 302},
		{"/v2/", "", 404},
		{"/v2.9/images", "", 200},
		{"/v2.0/images", "", 200},
		{"/v2/images/", "", 404},
		{"/v2/nothing", "", 404},
		{"/images", "application/vnd.openstack.images-v2.1", 200},
		{"/healthcheck", "", 200},
		{"/livez", "", 200},
	} {
		r := n.get(memberToken, c.path, "Accept", c.accept)
		if r.code != c.want {
			t.Errorf("%s: %d, want %d", c.path, r.code, c.want)
		}
		if c.want == 300 && !strings.Contains(string(r.body), `"versions":[{"id":"v2.18"`) {
			t.Errorf("%s: %s", c.path, r.body)
		}
		if r.header.Get("X-Openstack-Request-Id") == "" {
			t.Errorf("%s: no request id", c.path)
		}
	}
	if l := n.get("", "/v2").header.Get("Location"); !strings.HasSuffix(l, "/v2/") {
		t.Errorf("Location %s", l)
	}
	for _, v := range n.get("", "/versions").decodeJSON(t)["versions"].([]any) {
		m := v.(map[string]any)
		if want := map[bool]string{true: "CURRENT", false: "SUPPORTED"}[m["id"] == "v2.18"]; m["status"] != want {
			t.Errorf("%v is %v", m["id"], m["status"])
		}
	}
}

// The texts are those of Glance's health check, in both formats.
func TestHealthcheckFailsOnlyWhenOutOfService(t *testing.T) {
	var reason atomic.Pointer[string]
	n := newNode(t, func(c *Config) { c.OutOfService = func() string { return *reason.Load() } })
	for _, c := range []struct {
		out, want string
		code      int
	}{{"", "OK", 200}, {"DISABLED BY FILE", "DISABLED BY FILE", 503}, {"DRAINING", "DRAINING", 503}, {"", "OK", 200}} {
		reason.Store(&c.out)
		if r := n.get("", "/healthcheck", "Accept", "text/plain"); r.code != c.code || string(r.body) != c.want {
			t.Errorf("out of service %q: %d %s", c.out, r.code, r.body)
		}
		r := n.get("", "/healthcheck", "Accept", "application/json")
		if reasons, _ := r.decodeJSON(t)["reasons"].([]any); r.code != c.code || len(reasons) != 1 || reasons[0] != c.want {
			t.Errorf("out of service %q: %d %s", c.out, r.code, r.body)
		}
		if r := n.get("", "/livez"); r.code != 200 {
			t.Errorf("out of service %q: /livez answers %d", c.out, r.code)
		}
	}
}

func TestUnsupportedMethodsAndRoutes(t *testing.T) {
	n := newNode(t, nil)
	for path, allow := range map[string]string{"/v2/images": "POST", "/v2/schemas/image": "GET", "/v2/images/5f2e4a8c-0000-4000-8000-000000000001/file": "PUT"} {
		r := n.request(memberToken, "PROPFIND", path, "")
		if r.code != 405 || !strings.Contains(r.header.Get("Allow"), allow) {
			t.Errorf("%s: %d, Allow %q", path, r.code, r.header.Get("Allow"))
		}
	}
	if r := n.request(memberToken, "GET", "/v2/images/nope", "a body"); r.code != 400 {
		t.Errorf("GET with a body: %d", r.code)
	}
}

func TestErrorFormatFollowsAcceptHeader(t *testing.T) {
	n := newNode(t, nil)
	for accept, want := range map[string]string{
		"":                 "404 Not Found\n\nNo image found with ID nope\n\n",
		"text/plain":       "404 Not Found\n\nNo image found with ID nope\n\n",
		"*/*":              "<html>",
		"text/html":        "<html>",
		"application/json": `{"code":"404 Not Found","message":"No image found with ID nope<br /><br />\n\n\n","title":"Not Found"}`,
	} {
		r := n.get(memberToken, "/v2/images/nope", "Accept", accept)
		if !strings.HasPrefix(string(r.body), want) {
			t.Errorf("%q: %s", accept, r.body)
		}
	}
	if r := n.get(memberToken, "/v2/images/%3Cb%3E", "Accept", "text/html"); strings.Contains(string(r.body), "<b>") {
		t.Errorf("the response contains unescaped markup: %s", r.body)
	}
}

func TestValidRequestIDIsReturned(t *testing.T) {
	n := newNode(t, nil)
	if r := n.get("", "/", "X-Openstack-Request-Id", "req-mine"); r.header.Get("X-Openstack-Request-Id") != "req-mine" {
		t.Errorf("%v", r.header)
	}
	for _, bad := range []string{strings.Repeat("a", 65), "a b", "<x>"} {
		if got := n.get("", "/", "X-Openstack-Request-Id", bad).header.Get("X-Openstack-Request-Id"); got == bad || !strings.HasPrefix(got, "req-") {
			t.Errorf("%.20q gives %q", bad, got)
		}
	}
}

// Clients fetch the schema and then refuse images that don't match it.
func TestImagesMatchTheirSchema(t *testing.T) {
	n := newNode(t, nil)
	schema := n.get(memberToken, "/v2/schemas/image").decodeJSON(t)
	delete(schema, "links") // these are hyper-schema links with templates
	c := jsonschema.NewCompiler()
	c.DefaultDraft(jsonschema.Draft4)
	testkit.Must(t, c.AddResource("image.json", map[string]any(schema)))
	s, err := c.Compile("image.json")
	testkit.Must(t, err)
	for _, id := range []string{n.postImage(memberToken, `{"kernel_id": null, "ramdisk_id": "5f2e4a8c-0000-4000-8000-000000000001"}`).decodeJSON(t)["id"].(string), n.newImage(memberToken, ""), n.newActiveImage(memberToken, `, "os_distro": "debian", "tags": ["a"]`, []byte("x")), n.postImage(memberToken, "{}").decodeJSON(t)["id"].(string)} {
		v := n.get(memberToken, "/v2/images/"+id).decodeJSON(t)
		if err := s.Validate(map[string]any(v)); err != nil {
			t.Errorf("%v: %v", v, err)
		}
		v["min_ram"] = "much"
		if s.Validate(map[string]any(v)) == nil {
			t.Error("the schema accepts an invalid value")
		}
	}
	for _, path := range []string{"images", "member", "members"} {
		if r := n.get(memberToken, "/v2/schemas/"+path); r.code != 200 || r.decodeJSON(t)["name"] != path {
			t.Errorf("%s: %d", path, r.code)
		}
	}
}

func TestStoreAndImportInfo(t *testing.T) {
	n := newNode(t, nil)
	if b := string(n.get(memberToken, "/v2/info/stores").body); b != `{"stores":[{"id":"main","description":"first","default":"true"}]}` {
		t.Errorf("stores: %s", b)
	}
	if b := string(n.get(memberToken, "/v2/info/import").body); !strings.Contains(b, `"value":["glance-direct","web-download","copy-image"]`) {
		t.Errorf("import: %s", b)
	}
	single := newNode(t, func(c *Config) { c.SingleStore, c.Import = true, nil })
	if r := single.get(memberToken, "/v2/info/stores"); r.code != 404 {
		t.Errorf("single store: %d", r.code)
	}
	id := single.newImage(memberToken, "")
	if v := single.get(memberToken, "/v2/images/"+id).decodeJSON(t); v["stores"] != nil {
		t.Errorf("stores shown: %v", v)
	}
	if b := string(single.get("", "/").body); strings.Contains(b, "v2.8") || strings.Contains(b, "v2.6") || strings.Contains(b, "v2.10") {
		t.Errorf("versions: %s", b)
	}
}
