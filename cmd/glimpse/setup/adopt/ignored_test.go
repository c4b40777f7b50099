package adopt

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func TestSettingThatChangesGlanceIsNotCalledWithoutEffect(t *testing.T) {
	for _, c := range []struct{ section, option, harmless, effective string }{
		{"DEFAULT", "allow_additional_image_properties", "True", "False"},
		{"DEFAULT", "owner_is_tenant", "yes", "0"},
		{"DEFAULT", "do_secure_hash", "true", "false"},
		{"DEFAULT", "publish_errors", "false", "true"},
		{authtoken, "service_type", "image", "pictures"},
		{authtoken, "enforce_token_bind", "permissive", "x509"},
		{"healthcheck", "path", "/healthcheck", "/up"},
		{"healthcheck", "allowed_source_ranges", "", "10.0.0.0/8"},
		{"healthcheck", "ignore_proxied_requests", "false", "true"},
		{"taskflow_executor", "conversion_format", "", "raw"},
		{"key_manager", "backend", "barbican", "vault"},
		{"profiler", "enabled", "false", "true"},
		{"barbican", "barbican_region_name", "one", "two"},
		{"oslo_limit", "endpoint_region_name", "one", "two"},
		{"oslo_limit", "endpoint_service_type", "image", "pictures"},
		{"key_manager", "api_class", "castellan.key_manager.barbican_key_manager.BarbicanKeyManager", "vault"},
		{"barbican", "barbican_endpoint_type", "internal", "public"},
		{"barbican", "send_service_user_token", "false", "true"},
		{rabbit, "rabbit_login_method", "AMQPLAIN", "EXTERNAL"},
		{rabbit, "ssl_enforce_hostname_verification", "true", "false"},
		{rabbit, "ssl", "false", "true"}, // without ssl_ca_file
	} {
		for value, want := range map[string]bool{c.harmless: false, c.effective: true} {
			r, _ := convert(t, login+sending+fmt.Sprintf("\n[%s]\nregion_name = one\n[%s]\n%s = %s", authtoken, c.section, c.option, value))
			if r.needsAttention(c.option) != want {
				t.Errorf("%s = %s:\n%s", c.option, value, printed(r))
			}
		}
	}
}

func TestSearchInTheCatalogHasNoEffectWithAGivenEndpoint(t *testing.T) {
	for option, given := range map[string]string{
		"endpoint_region_name":   "[oslo_limit]\nendpoint_id = 1",
		"endpoint_service_type":  "[oslo_limit]\nendpoint_id = 1",
		"barbican_region_name":   "[barbican]\nbarbican_endpoint = https://barbican",
		"barbican_endpoint_type": "[barbican]\nbarbican_endpoint = https://barbican",
	} {
		if r, _ := convert(t, login+given+"\n"+option+" = admin"); r.needsAttention(option) {
			t.Errorf("%s:\n%s", option, printed(r))
		}
	}
}

// convertBeside converts a configuration that has another file in its folder.
func convertBeside(t *testing.T, text, name, content string) *Result {
	t.Helper()
	dir := t.TempDir()
	testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "glance-api.conf"), []byte(text), 0o600))
	r, _ := convertFiles(t, filepath.Join(dir, "glance-api.conf"))
	return r
}

func TestFiltersOfOsloThatGlimpseLacksNeedAction(t *testing.T) {
	for factory, want := range map[string]bool{
		"oslo_middleware:RequestBodySizeLimiter.factory": true, "oslo_middleware.basic_auth:BasicAuthMiddleware.factory": true,
		"oslo_middleware.ssl:SSLMiddleware.factory": true, "oslo_middleware:HTTPProxyToWSGI.factory": false,
	} {
		paste := "[pipeline:glance-api]\npipeline = f\n[filter:f]\npaste.filter_factory = " + factory
		r := convertBeside(t, login, "glance-api-paste.ini", paste)
		if r.needsAttention("paste.filter_factory") != want {
			t.Errorf("%s:\n%s", factory, printed(r))
		}
	}
}

func TestFormerPolicyFileCountsWithoutASetting(t *testing.T) {
	if _, err := os.Stat("/etc/glance/policy.yaml"); err == nil {
		t.Skip("the policy of this machine's Glance has priority")
	}
	for text, want := range map[string]bool{"": true, "[oslo_policy]\npolicy_file = policy.yaml": false} {
		r := convertBeside(t, login+text, "policy.json", `{"add_image": "!"}`)
		if got := r.value("auth.policy_file"); strings.HasSuffix(got, "/policy.json") != want {
			t.Errorf("%q: %q", text, got)
		}
	}
}
