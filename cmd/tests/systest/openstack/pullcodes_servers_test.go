//go:build servers

package openstack

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// Credentials come from the OS_* variables, clouds.yaml, an application credential or a
// token. The exit code shows the kind of an error.
func TestPullAndPushWithKeystone(t *testing.T) {
	n, k := withKeystone(t)
	dir := t.TempDir()
	in := filepath.Join(dir, "in")
	nodetest.WriteRandom(t, in, 9<<20)
	demo := nodetest.CommandRunner{T: t, Env: k.Env("demo", "demopw", "demo")}
	made, _ := demo.MustRun("push", "-q", in)
	id := strings.TrimSpace(made)
	if m := newDemoAPI(t, n, k).Show(id); m["name"] != "in" || m["status"] != "active" || m["visibility"] != "shared" {
		t.Errorf("%v", m)
	}
	pulls := func(name string, p nodetest.CommandRunner, args ...string) {
		t.Helper()
		out := filepath.Join(dir, "out")
		p.MustRun(append(append([]string{"pull", "-q"}, args...), id, out)...)
		testenv.Run(t, nil, "cmp", in, out)
		testkit.Must(t, os.Remove(out))
	}
	pulls("variables", demo)
	secret := "the-secret-of-a-user"
	clouds := filepath.Join(dir, "clouds.yaml")
	testkit.Must(t, os.WriteFile(clouds, fmt.Appendf(nil, `clouds:
  mine:
    region_name: RegionOne
    auth: {auth_url: %q, username: demo, password: demopw, project_name: demo, user_domain_name: Default, project_domain_name: Default}
  wrong:
    auth: {auth_url: %q, username: demo, password: %q, project_name: demo, user_domain_name: Default, project_domain_name: Default}
  empty: {auth_type: none}
`, k.URL, k.URL, secret), 0o600))
	file := []string{"OS_CLIENT_CONFIG_FILE=" + clouds}
	pulls("clouds.yaml", nodetest.CommandRunner{T: t, Env: file}, "--os-cloud", "mine")
	appID, appSecret := k.ApplicationCredential(t, "demo", "demopw", "demo")
	pulls("application credential", nodetest.CommandRunner{T: t, Env: []string{"OS_AUTH_URL=" + k.URL, "OS_APPLICATION_CREDENTIAL_ID=" + appID, "OS_APPLICATION_CREDENTIAL_SECRET=" + appSecret}})
	pulls("token and endpoint", nodetest.CommandRunner{T: t, Endpoint: n.URL("/v2/"), Env: []string{"OS_TOKEN=" + k.Token(t, "demo", "demopw", "demo")}})
	pulls("token and catalog", nodetest.CommandRunner{T: t, Env: []string{"OS_AUTH_URL=" + k.URL, "OS_TOKEN=" + k.Token(t, "demo", "demopw", "demo"), "OS_PROJECT_NAME=demo", "OS_PROJECT_DOMAIN_NAME=Default"}})

	out := filepath.Join(dir, "out")
	for name, c := range map[string]struct {
		p    nodetest.CommandRunner
		args []string
		want int
	}{
		"no such command line": {demo, []string{"pull"}, 2},
		"no endpoint":          {nodetest.CommandRunner{T: t, Env: []string{"GLIMPSE_LISTEN_API=" + n.API}}, []string{"pull", id, out}, 2},
		"no such cloud": {
			nodetest.CommandRunner{T: t, Env: file}, []string{"pull", "--os-cloud", "other", id, out}, 2,
		},
		"a cloud without auth": {
			nodetest.CommandRunner{T: t, Env: file}, []string{"pull", "--os-cloud", "empty", id, out}, 2,
		},
		"no URL":        {nodetest.CommandRunner{T: t}, []string{"pull", "--endpoint", "here", id, out}, 2},
		"a folder":      {demo, []string{"pull", id, dir}, 2},
		"no such image": {demo, []string{"pull", "nothing of the kind", out}, 3},
		"no such id":    {demo, []string{"pull", "11111111-2222-3333-4444-555555555555", out}, 3},
		"another project": {
			nodetest.CommandRunner{T: t, Env: k.Env("alt", "altpw", "alt")}, []string{"pull", id, out}, 3,
		},
		"a reader may not": {nodetest.CommandRunner{T: t, Env: k.Env("reader", "demopw", "demo")}, []string{"pull", id, out}, 4},
		"a wrong password": {
			nodetest.CommandRunner{T: t, Env: file}, []string{"pull", "--os-cloud", "wrong", id, out}, 4,
		},
		"a bad token": {nodetest.CommandRunner{T: t, Endpoint: n.URL(""), Env: []string{"OS_TOKEN=nonsense"}}, []string{"pull", id, out}, 4},
		"a reader may not push": {
			nodetest.CommandRunner{T: t, Env: k.Env("reader", "demopw", "demo")}, []string{"push", in}, 4,
		},
		"no server": {
			nodetest.CommandRunner{T: t, Endpoint: "http://127.0.0.1:1"}, []string{"pull", id, out}, 6,
		},
		"no file to push":      {demo, []string{"push", filepath.Join(dir, "none")}, 1},
		"no such region":       {nodetest.CommandRunner{T: t, Env: append(k.Env("demo", "demopw", "demo"), "OS_REGION_NAME=Elsewhere")}, []string{"pull", id, out}, 2},
		"no folder to pull to": {demo, []string{"pull", id, filepath.Join(dir, "none", "out")}, 1},
	} {
		code, _, said := c.p.Run(c.args...)
		if code != c.want {
			t.Errorf("%s: ended with %d, want %d: %s", name, code, c.want, said)
		}
		if said == "" || strings.Contains(said, secret) || strings.Contains(said, "demopw") {
			t.Errorf("%s: %q", name, said)
		}
	}
	if left, _ := filepath.Glob(out + "*"); len(left) > 0 {
		t.Errorf("remaining files: %v", left)
	}
}

// newDemoAPI returns the API of a node for the user demo.
func newDemoAPI(t *testing.T, n *testenv.Node, k *testenv.KeystoneServer) nodetest.API {
	t.Helper()
	a := nodetest.On(t, n.API)
	a.Token = k.Token(t, "demo", "demopw", "demo")
	return a
}
