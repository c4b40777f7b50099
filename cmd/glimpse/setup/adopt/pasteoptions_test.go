package adopt

import (
	"slices"
	"strings"
	"testing"
)

const (
	keystoneFlavor = "[paste_deploy]\nflavor = keystone\n"
	keystonePaste  = "[pipeline:glance-api-keystone]\npipeline = healthcheck authtoken\n" +
		"[filter:healthcheck]\npaste.filter_factory = oslo_middleware:Healthcheck.factory\n" +
		"[filter:authtoken]\npaste.filter_factory = keystonemiddleware.auth_token:filter_factory\n"
)

func TestOptionsInThePasteFileAreReported(t *testing.T) {
	for _, c := range []struct {
		conf, paste, option string
		want                Kind
	}{
		{"", "service_token_roles_required = true", "service_token_roles_required", Action},
		{"service_token_roles = service", "service_token_roles = nova", "service_token_roles", Action},
		{"service_token_roles = nova", "service_token_roles = nova", "service_token_roles", NoEffect},
		{"", "service_token_roles =", "service_token_roles", Action},
		{"insecure = true", "insecure = false", "insecure", Action},
		{"", "set token_cache_time = -1", "token_cache_time", Action},
		{"", "[DEFAULT]\ntoken_cache_time = -1", "token_cache_time", Action},
		{"", "password = S3cret2", "password", Action},
		{"", "password = S3cret", "password", NoEffect},
		{"auth_section = other", "password = S3cret", "password", Action},
		{"", "oslo_config_project = other", "oslo_config_project", Action},
		{"", "enforce_token_bind = x509", "enforce_token_bind", Check},
		{"", "service_type = pictures", "service_type", Check},
		{"", "service_type = image", "service_type", NoEffect},
		{"", "memcached_servers = cache:11211", "memcached_servers", NoEffect},
		{"", "admin_password = S3cret", "admin_password", Check},
	} {
		r := convertBeside(t, keystoneFlavor+login+"[keystone_authtoken]\n"+c.conf, "glance-api-paste.ini", keystonePaste+c.paste)
		if !slices.ContainsFunc(r.Report.entries, func(e *entry) bool {
			return e.kind == c.want && e.section == "filter:authtoken" && slices.Contains(e.options, c.option)
		}) || strings.Contains(printed(r), "S3cret") {
			t.Errorf("%+v:\n%s", c, printed(r))
		}
	}
}

func TestRestrictionsOfTheHealthcheckInThePasteFileAreReported(t *testing.T) {
	for option, value := range map[string]string{"allowed_source_ranges": "10.0.0.0/8", "ignore_proxied_requests": "true"} {
		paste := strings.Replace(keystonePaste, "[filter:authtoken]", option+" = "+value+"\n[filter:authtoken]", 1)
		if r := convertBeside(t, keystoneFlavor+login, "glance-api-paste.ini", paste); !r.needsAttention(option) {
			t.Errorf("%s:\n%s", option, printed(r))
		}
	}
}

func TestUsualPasteFileChangesNothing(t *testing.T) {
	outcome := func(r *Result) string {
		text, _ := r.YAML()
		_, keys, _ := strings.Cut(string(text), "\n") // the first line names the file
		return keys + printed(r)
	}
	plain := convertBeside(t, keystoneFlavor+login, "glance-api-paste.ini", keystonePaste)
	for _, more := range []string{"delay_auth_decision = true", "[filter:unused]\npaste.filter_factory = x.auth_token:f\ninsecure = true"} {
		if got := outcome(convertBeside(t, keystoneFlavor+login, "glance-api-paste.ini", keystonePaste+more)); got != outcome(plain) {
			t.Errorf("%s:\n%s", more, got)
		}
	}
}
