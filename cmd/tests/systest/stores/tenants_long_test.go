//go:build long

package stores

import (
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/cmd/tests/systest/nodetest"
)

// Swift stores an image in the account of the project that uploads it, and the Swift client
// of this project finds it. The access lists of its container follow the visibility and the
// members of the image. The object is deleted together with the image record.
func TestImagesInSwiftAccountsOfProjects(t *testing.T) {
	testenv.Need(t, "swift")
	k, srv := testenv.Keystone(t), testenv.SwiftKeystone(t)
	n := testenv.Glimpse(t, "auth.mode=keystone", "auth.keystone.auth_url="+k.URL, "auth.keystone.username=glance", "auth.keystone.password=glancepw",
		"default_store=obj", "stores.obj.type=swift", "stores.obj.auth_url="+srv.AuthURL, "stores.obj.user="+srv.User, "stores.obj.key="+srv.Key,
		"stores.obj.user_domain_id=default", "stores.obj.project_domain_id=default", "stores.obj.multi_tenant=true", "stores.obj.create_container_on_put=true")
	a, file := nodetest.On(t, n.API), filepath.Join(t.TempDir(), "in")
	a.Token = k.Token(t, "demo", "demopw", "demo")
	nodetest.WriteRandom(t, file, 9<<20)
	id := a.Create("mine", "raw")
	a.Upload(id, file)
	a.CheckDownload(id, file)

	swift := func(args ...string) string {
		t.Helper()
		return testenv.Run(t, k.Env("demo", "demopw", "demo"), "swift", args...)
	}
	out := filepath.Join(t.TempDir(), "out")
	container := strings.TrimSpace(swift("list", "--prefix", "glance_"+id))
	swift("download", container, strings.TrimPrefix(container, "glance_"), "-o", out)
	if nodetest.SHA512(t, out) != nodetest.SHA512(t, file) {
		t.Error("the data in the account is wrong")
	}
	acl := func(want string) {
		t.Helper()
		text := swift("stat", container)
		for l := range strings.Lines(text) {
			if name, is, _ := strings.Cut(l, ":"); strings.TrimSpace(name) == "Read ACL" && strings.TrimSpace(is) != want {
				t.Errorf("%q, not %q", strings.TrimSpace(l), want)
			}
		}
	}
	acl("")
	if code, body := a.Text("POST", "/v2/images/"+id+"/members", `{"member": "them"}`); code != 200 {
		t.Fatal(code, body)
	}
	acl("them:*")
	if code, body := a.Text("DELETE", "/v2/images/"+id+"/members/them", ""); code != 204 {
		t.Fatal(code, body)
	}
	acl("")
	if code, body := a.Text("PATCH", "/v2/images/"+id, `[{"op": "replace", "path": "/visibility", "value": "community"}]`, "Content-Type", nodetest.PatchType); code != 200 {
		t.Fatal(code, body)
	}
	acl("*:*")
	if code, body := a.Text("DELETE", "/v2/images/"+id, ""); code != 204 {
		t.Fatal(code, body)
	}
	if left := swift("list"); strings.Contains(left, id) {
		t.Errorf("the container still exists: %s", left)
	}
	if log := n.Log(); strings.Contains(log, a.Token) || strings.Contains(log, srv.Key) || strings.Contains(log, "/AUTH_") {
		t.Errorf("the log: %s", log)
	}
}
