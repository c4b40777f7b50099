package imageapi

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

// describe returns the values that a login uses.
func (a access) describe() string {
	s := a.auth.Scope
	return fmt.Sprintf("%s %s@%s%s:%s for %s@%s%s in %s %s, %s, insecure %v", a.auth.IdentityEndpoint, a.auth.Username, a.auth.DomainID, a.auth.DomainName, a.auth.Password,
		s.ProjectID+s.ProjectName, s.DomainID, s.DomainName, a.where.region, a.where.interfaces[0], a.endpoint, a.trust.insecure)
}

// The values are those that the command openstack uses.
func TestCloudsFileMeansTheSameAsForOpenStack(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("OS_CLIENT_SECURE_FILE", filepath.Join(dir, "secure.yaml"))
	t.Setenv("OS_CLIENT_CONFIG_FILE", filepath.Join(dir, "clouds.yaml"))
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "secure.yaml"), []byte("clouds: {plain: {auth: {password: 0123}}}"), 0o600))
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "clouds.yaml"), []byte("\ufeff"+strings.ReplaceAll(`
x: &login {auth_url: http://k, username: u, password: p, project_name: x}
clouds:
  plain: {auth: {auth_url: http://k, username: u, project_name: x}, endpoint_override: http://ignored}
  nobody: {auth_type: None, auth: {endpoint: http://i, project_name: x}}
  keys:
    auth: {<<: *login, user_domain_name: a, project_domain_id: b}
    image_endpoint_override: http://i:9292/v2
    image_interface: internalURL
    region_name: r
    verify: False
  regions:
    auth: {auth_url: "http://{region_name}:5000", username: u, password: p, tenant-name: x, domain_name: d}
    endpoint_type: admin
    insecure: "yes"
    regions: [{name: one, values: {image_endpoint_override: http://one}}, two]
`, "\n", "\r\n")), 0o600))
	for cloud, want := range map[string]string{
		"plain":   "http://k u@default:0123 for x@default in  public, , insecure false",
		"nobody":  " @default: for x@default in  public, http://i, insecure false",
		"keys":    "http://k u@a:p for x@b in r internal, http://i:9292/v2, insecure true",
		"regions": "http://one:5000 u@d:p for x@d in one admin, http://one, insecure true",
	} {
		if a, err := (Login{Cloud: cloud}).findAccess(); err != nil || a.describe() != want {
			t.Errorf("%s: %v\n got %s\nwant %s", cloud, err, a.describe(), want)
		}
	}
	if _, err := (Login{Cloud: "other"}).findAccess(); err == nil || !strings.Contains(err.Error(), `"other"`) {
		t.Error(err)
	}
}

// Python escapes all characters beyond ASCII. Other programs also escape slashes.
func TestCloudsFileMayBeJSON(t *testing.T) {
	file := filepath.Join(t.TempDir(), "clouds.json")
	t.Setenv("OS_CLIENT_CONFIG_FILE", file)
	testkit.Must(t, os.WriteFile(file, []byte(`{"clouds": {"a": {"verify": false, "cacert": null, "regions": ["r"],
		"auth": {"auth_url": "http:\/\/k", "username": "\u00e9", "password": "\ud83d\ude00\u0085",
		"project_id": 12345678901234567890}}}}`), 0o600))
	a, err := Login{Cloud: "a"}.findAccess()
	testkit.Must(t, err)
	got := a.describe()
	if !strings.HasPrefix(got, "http://k é@default:😀\u0085 for 12345678901234567890@") ||
		!strings.HasSuffix(got, " in r public, , insecure true") {
		t.Error(got)
	}
}

func TestVariablesMeanTheSameAsForOpenStack(t *testing.T) {
	for name, value := range map[string]string{
		"OS_AUTH_URL": "http://k", "OS_USERNAME": "u", "OS_PASSWORD": "p:#'", "OS_TENANT_NAME": "x", "OS_REGION_NAME": "r", "OS_ENDPOINT_TYPE": "internalURL", "OS_INSECURE": "true",
	} {
		t.Setenv(name, value)
	}
	a, err := Login{}.findAccess()
	if want := "http://k u@default:p:#' for x@default in r internal, , insecure true"; err != nil || a.describe() != want {
		t.Errorf("%v\n got %s\nwant %s", err, a.describe(), want)
	}
}
