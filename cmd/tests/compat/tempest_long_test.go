//go:build long

package compat

import (
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"glimpse/bench/testenv"
)

// tempestConfig is the configuration of Tempest. Both services have their own region.
const tempestConfig = `[DEFAULT]
log_file = %[1]s/tempest.log
[oslo_concurrency]
lock_path = %[1]s
[auth]
use_dynamic_credentials = true
admin_username = admin
admin_password = secret
admin_project_name = admin
admin_domain_name = Default
tempest_roles = member
[identity]
uri_v3 = %[2]s
auth_version = v3
region = RegionOne
v3_endpoint_type = public
[identity-feature-enabled]
api_v2 = false
api_v3 = true
[service_available]
glance = true
nova = false
neutron = false
cinder = false
swift = false
horizon = false
[image]
region = %[3]s
http_image = %[4]s/a
http_qcow2_image = %[4]s/qcow2
build_timeout = 60
build_interval = 1
image_caching_enabled = true
[image-feature-enabled]
api_v2 = true
import_image = true
os_glance_reserved = true
manage_locations = %[5]t
http_store_enabled = %[5]t
`

// glanceForTempest makes Glance accept tokens of Keystone.
const glanceForTempest = `[paste_deploy]
flavor = keystone
[keystone_authtoken]
www_authenticate_uri = %[1]s
auth_url = %[1]s
auth_type = password
username = glance
password = glancepw
project_name = service
user_domain_id = default
project_domain_id = default
[DEFAULT]
enforce_secure_rbac = true
[oslo_policy]
enforce_new_defaults = true
policy_file = /nonexistent
`

// Tempest's tests of the Image API have the same results with Glance and with Glimpse.
func TestTempestResultsMatchGlance(t *testing.T) {
	e, k, dsn := &environment{t: t}, testenv.Keystone(t), testenv.MariaDB(t)
	testenv.NewestGlance.CreateTables(t, dsn)
	testenv.NewestGlance.LoadMetadefs(t, dsn)
	e.start()
	testenv.Run(t, nil, "qemu-img", "create", "-q", "-f", "qcow2", filepath.Join(e.web.Root, "qcow2"), "8M")
	for _, c := range []struct {
		name, tests     string
		glance, glimpse []string
		locations       bool
	}{
		// Glance can't copy images to all stores if one of them is read-only.
		{"images", `tempest\.api\.image`, []string{"[DEFAULT]", "enabled_backends = main:file, spare:file"}, nil, false},
		{"locations", `tempest\.api\.image.*ImageLocationsTest`, []string{"[DEFAULT]", "show_multiple_locations = true"}, []string{"api.show_multiple_locations=true", "stores.web.type=http", "stores.web.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]"}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			cache := "[DEFAULT]\nimage_cache_driver = sqlite\nimage_cache_dir = " + t.TempDir()
			g := testenv.NewestGlance.Start(t, dsn, t.TempDir(), append([]string{fmt.Sprintf(glanceForTempest, k.URL), e.fill(filters), cache}, c.glance...)...)
			own := testenv.MariaDB(t)
			n := testenv.Glimpse(t, append([]string{
				"registry.url=" + own, "auth.mode=keystone", "auth.keystone.auth_url=" + k.URL, "auth.keystone.username=glance", "auth.keystone.password=glancepw",
				"stores.spare.type=file", "stores.spare.path=spare", "import.allowed_hosts=[127.0.0.1]", e.fill("import.allowed_ports=[WEBPORT]"),
			}, c.glimpse...)...)
			testenv.NewestGlance.LoadMetadefs(t, own)
			k.SetImageEndpointIn(t, "Glance", g.URL(""))
			k.SetImageEndpointIn(t, "Glimpse", n.URL(""))
			theirs := make(chan map[string]tempestResult)
			go func() { theirs <- e.runTempest(t, k, "Glance", c.tests, c.locations) }()
			ours, want := e.runTempest(t, k, "Glimpse", c.tests, c.locations), <-theirs
			all := maps.Clone(want)
			maps.Copy(all, ours)
			count := map[string]int{}
			for _, name := range slices.Sorted(maps.Keys(all)) {
				count[want[name].status]++
				if ours[name].status != want[name].status {
					t.Errorf("%s: %q, with Glance %q\n%s%s", name, ours[name].status, want[name].status, ours[name].reason, want[name].reason)
				} else if want[name].status == "FAILED" {
					t.Logf("%s fails on both: %s", name, want[name].reason)
				}
			}
			if count["ok"] == 0 {
				t.Error("no test passes with Glance: the comparison shows nothing")
			}
			t.Logf("results with Glance: %v", count)
		})
	}
}

type tempestResult struct {
	status string // "ok", "FAILED" or "SKIPPED"
	reason string // stack and log of a failed test
}

var (
	// testStatus matches a line such as "{0} tempest.api.image.v2.X.test_y [0.5s] ... ok".
	testStatus = regexp.MustCompile(`(?m)^\{\d+\} ([^\s\[]+).* \.\.\. (ok|FAILED|SKIPPED)`)
	// testReason matches the title of the text about a failed test.
	testReason = regexp.MustCompile(`(?m)^(tempest\.[^\s\[]+).*\n-+\n`)
)

// runTempest runs tests against the Image service of a region and returns their results.
func (e *environment) runTempest(t *testing.T, k *testenv.KeystoneServer, region, tests string, locations bool) map[string]tempestResult {
	dir := t.TempDir()
	write(t, filepath.Join(dir, "tempest.conf"), fmt.Sprintf(tempestConfig, dir, k.URL, region, e.web.URL, locations))
	const packages = "/usr/lib/python3/dist-packages"
	var out []byte
	for _, args := range [][]string{{"init"}, {"--test-path", packages + "/tempest/test_discover", "--top-dir", packages, "run", "--serial", tests}} {
		args = testenv.NewestGlance.Command(t, append([]string{"env", "--chdir=" + dir, "stestr"}, args...)...)
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Env = append(testenv.Environ(), "TEMPEST_CONFIG_DIR="+dir)
		out, _ = cmd.CombinedOutput() // fails if a test fails
	}
	results := map[string]tempestResult{}
	for _, m := range testStatus.FindAllStringSubmatch(string(out), -1) {
		results[m[1]] = tempestResult{status: m[2]}
	}
	titles := testReason.FindAllStringSubmatchIndex(string(out), -1)
	for i, at := range titles {
		name, end := string(out[at[2]:at[3]]), len(out)
		if i+1 < len(titles) {
			end = titles[i+1][0]
		}
		results[name] = tempestResult{results[name].status, string(out[at[1]:min(end, at[1]+3000)])}
	}
	if len(results) == 0 {
		t.Errorf("%s: %s", region, out)
	}
	return results
}
