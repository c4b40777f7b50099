package adopt

import (
	"fmt"
	"slices"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
)

// needsAttention reports whether the report has an action or a check for an option.
func (r *Result) needsAttention(option string) bool {
	return slices.ContainsFunc(r.Report.entries, func(e *entry) bool { return e.kind != NoEffect && slices.Contains(e.options, option) })
}

// setting returns the value that a key has on a node.
func setting(t *testing.T, r *Result, key string) string {
	t.Helper()
	c, err := r.Config("glimpse.yaml")
	testkit.Must(t, err)
	all := c.Effective(c)
	return all[slices.IndexFunc(all, func(s config.Setting) bool { return s.Key == key })].Value
}

func TestEmptyValuesMeanWhatTheyMeanInGlance(t *testing.T) {
	for _, c := range []struct {
		section, option, key, want string
		reported                   bool
	}{
		{"inject_metadata_properties", "ignore_user_roles", "import.inject_ignore_roles", "[]", false},
		{authtoken, "service_token_roles", "auth.keystone.service_token_roles", "[]", false},
		{"cors", "allow_methods", "cors.allow_methods", "[]", false},
		{"cors", "allow_headers", "cors.allow_headers", "[]", false},
		{"cors", "expose_headers", "cors.expose_headers", "[]", false},
		{"DEFAULT", "default_publisher_id", "notifications.default_publisher_id", "", false},
		{"DEFAULT", "public_endpoint", "api.public_endpoint", "", false},
		{"import_filtering_opts", "allowed_ports", "import.allowed_ports", "[80 443]", true}, // only [] ends the protection
		{"import_filtering_opts", "allowed_hosts", "import.allowed_hosts", "[]", true},
		{"DEFAULT", "image_tag_quota", "api.image_tag_quota", "128", true},
		{authtoken, "service_token_roles_required", "auth.keystone.service_token_roles_required", "true", true},
	} {
		for _, empty := range []string{"", `""`} {
			r, _ := convert(t, fmt.Sprintf("%s[%s]\n%s = %s\n", login, c.section, c.option, empty))
			if got := setting(t, r, c.key); got != c.want || r.needsAttention(c.option) != c.reported {
				t.Errorf("%s = %s: %s is %q\n%s", c.option, empty, c.key, got, printed(r))
			}
		}
	}
}

func TestStoresInheritFromBackendDefaultsAsInGlance(t *testing.T) {
	r, _ := convert(t, login+`[DEFAULT]
enabled_backends = a:rbd, b:file
[backend_defaults]
store_description = all
rbd_store_chunk_size = 4
filesystem_store_datadirs = /one
[a]
store_description =
rbd_store_chunk_size =
`)
	for key, want := range map[string]string{"a.description": "", "b.description": "all", "a.chunk_size": "4MiB", "b.path": ""} {
		if got := r.value("stores." + key); got != want {
			t.Errorf("%s is %q", key, got)
		}
	}
	if r.document.index("stores.b.paths") < 0 {
		t.Error("the folders are missing")
	}
}
