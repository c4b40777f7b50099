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

// Admins copy the private images of all projects with their owners. Other users copy their own
// images. The clouds are two regions of one Keystone.
func TestReplicateWithCloudsFile(t *testing.T) {
	n, k := withKeystone(t)
	other := testenv.Glimpse(t, "auth.mode=keystone", "auth.keystone.auth_url="+k.URL, "auth.keystone.username=glance", "auth.keystone.password=glancepw")
	k.SetImageEndpointIn(t, "RegionTwo", other.URL(""))
	file, clouds := filepath.Join(t.TempDir(), "in"), filepath.Join(t.TempDir(), "clouds.yaml")
	nodetest.WriteRandom(t, file, 100_777)
	var text strings.Builder
	for _, c := range [][4]string{{"admin-one", "RegionOne", "admin", "secret"}, {"admin-two", "RegionTwo", "admin", "secret"}, {"demo-one", "RegionOne", "demo", "demopw"}, {"demo-two", "RegionTwo", "demo", "demopw"}} {
		fmt.Fprintf(&text, "  %s: {region_name: %s, auth: {auth_url: %q, username: %s, password: %s, project_name: %[4]s, user_domain_name: Default, project_domain_name: Default}}\n", c[0], c[1], k.URL, c[2], c[3])
	}
	testkit.Must(t, os.WriteFile(clouds, []byte("clouds:\n"+text.String()), 0o600))
	p := nodetest.CommandRunner{T: t, Env: []string{"OS_CLIENT_CONFIG_FILE=" + clouds, "OS_REGION_NAME=RegionOne"}}

	demo, alt := newDemoAPI(t, n, k), nodetest.On(t, n.API).WithToken(k.Token(t, "alt", "altpw", "alt"))
	own, private := demo.CreateFrom(file, `"name": "own"`), alt.CreateFrom(file, `"name": "of another project", "visibility": "private"`)
	if out, _ := p.MustRun("replicate", "copy", "--from", "demo-one", "--to", "demo-two"); !strings.Contains(out, own) || strings.Contains(out, private) {
		t.Errorf("%s", out)
	}
	if out, _ := p.MustRun("replicate", "copy", "--from", "admin-one", "--to", "admin-two"); strings.Contains(out, own) || !strings.Contains(out, private) {
		t.Errorf("%s", out)
	}
	nodetest.On(t, other.API).WithToken(alt.Token).CheckDownload(private, file)

	// Without admin rights, the target refuses copies for another project.
	shared := alt.CreateFrom(file, `"name": "community", "visibility": "community"`)
	code, _, said := p.Run("replicate", "copy", "--from", "demo-one", "--to", "demo-two", shared)
	if code != 1 || !strings.Contains(said, "--to-project") {
		t.Errorf("%d %s", code, said)
	}
	project := fmt.Sprint(demo.Show(own)["owner"])
	p.MustRun("replicate", "copy", "--from", "demo-one", "--to", "demo-two", "--to-project", project, "--to-visibility", "private", shared)
	if m := nodetest.On(t, other.API).WithToken(demo.Token).Show(shared); m["owner"] != project ||
		m["visibility"] != "private" {
		t.Errorf("%v", m)
	}
}
