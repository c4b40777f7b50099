//go:build servers

package imageapi

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// A generated login has one choice of each aspect. A choice consists of settings with ; between them. A setting begins with
// its place: auth, secure, profile, a section of nova.conf in brackets, the name of a variable, or nothing for the cloud.
// These marks can stand among the settings:
const (
	lenient = "LENIENT" // the libraries may refuse a login that Glimpse accepts
	newest  = "NEWEST"  // only newer libraries mean the same
)

var cloudAspects = [][]string{{
	"auth auth_url: HTTP/identity/v3",
	"auth auth_url: HTTP/identity/",
	"auth auth-url: HTTP/identity/v3/",
	"auth auth_url: HTTP/identity-a/v3; auth_url: HTTP/identity-b/v3",
	"OS_AUTH_URL=HTTP/identity-b/v3", // beside an auth_url of the cloud, the libraries would mix two logins
	"profile auth: {auth_url: 'HTTP/identity-{site}/v3'}; site: a",
	"auth auth_url: HTTPS/identity/v3",
	"auth auth_url: HTTPS/identity/v3; cacert: RIGHT_CA",
	"auth auth_url: HTTPS/identity/v3; verify: RIGHT_CA",
	"auth auth_url: HTTPS/identity/v3; verify: OTHER_CA",
	"auth auth_url: HTTPS/identity/v3; verify: false; cacert: OTHER_CA",
	"auth auth_url: HTTPS/identity/v3; insecure: true; cert: OTHER_CA; key: OTHER_KEY",
	"auth auth_url: HTTPS/identity/v3; cacert: OTHER_CA; OS_CACERT=RIGHT_CA; OS_CERT=OTHER_CA; OS_KEY=OTHER_KEY",
	"auth auth_url: HTTPS/identity/v3; cacert: RIGHT_CA; OS_CACERT=OTHER_CA",
	"auth auth_url: HTTPS/identity/v3; OS_INSECURE=true",
	"auth auth_url: HTTPS/identity/v3; REQUESTS_CA_BUNDLE=RIGHT_CA",
	"auth auth_url: HTTPS/identity/v3; cacert: OTHER_CA; CURL_CA_BUNDLE=RIGHT_CA",
}, {
	"auth username: user; auth password: p; auth user_domain_name: U",
	"auth user-name: user; secure auth: {password: 'a{b}'}; auth user_domain_id: u; auth user_domain_name: U",
	"auth username: user; auth user_id: u; auth password: p; auth user_domain_name: U; auth_type: v3password",
	"auth username: user; auth password: p; secure auth: {password: q}; auth user_domain_name: U",
	"auth username: user; auth user_domain_name: U; OS_PASSWORD=q",
	"auth username: user; auth password: p; auth user_domain_name: U; OS_USERNAME=user2; OS_PASSWORD=q",
	"auth username: user; auth password: p; auth user_domain_name: U; OS_USER_DOMAIN_NAME=V; " + newest,
	"auth username: user; auth password: p; identity_api_version: 3",
	"auth username: user; auth password: p; OS_IDENTITY_API_VERSION=3; OS_DEFAULT_DOMAIN=e",
	"auth username: user; auth password: p; auth default_domain_name: E; " + lenient,
	"auth username: user; auth password: wrong; auth user_domain_name: U",
	"auth username: user; auth user_domain_name: U",
	"auth username: user; auth user_domain_name: U; auth_type: v3totp; OS_PASSCODE=123456",
	"auth token: t; auth_type: v3token",
	"auth_type: token; OS_TOKEN=t; OS_USERNAME=user; OS_PASSWORD=p; " + lenient,
}, {
	"auth project_name: project; auth project_domain_name: P",
	"auth tenant_name: project; auth project_domain_id: p; auth project_domain_name: P",
	"auth project_id: p; auth project_name: project; auth project_domain_name: P",
	"auth project_name: project; auth domain_name: D",
	"auth project_domain_name: P; OS_TENANT_NAME=project",
	"auth project_name: project; auth project_domain_name: P; OS_PROJECT_NAME=project2; " + newest,
	"auth project_name: project; auth project_domain_name: P; OS_PROJECT_ID=p",
	"auth domain_id: d; " + lenient,
	"auth system_scope: all",
	"auth trust_id: t",
}, {
	"",
	"region_name: two",
	"OS_REGION_NAME=two",
	"region_name: one; OS_REGION_NAME=two",
	"region_name: 'two,one'",
	"regions: [one, two]; OS_REGION_NAME=two",
	"regions: [one, two]; OS_REGION_NAME=Two",
	"regions: [two, one]; region_name: one",
	"regions: [one, {name: two, values: {image-service-name: cache}}]; OS_REGION_NAME=two",
	"region_name: one; image_region_name: two",
	"region_name: nowhere",
	"region_name: two; image_endpoint_override: 'HTTP/own-{region_name}/v2'",
	"image_endpoint: HTTP/own; endpoint_override: HTTP/ignored",
	"image_service_type: pictures",
}, {
	"",
	"interface: internal",
	"interface: adminURL",
	"interface: [admin, internal]",
	"interface: Internal; " + lenient,
	"interface: private",
	"interface: internal; OS_INTERFACE=public",
	"interface: public; endpoint_type: internalURL",
	"image_interface: internal; OS_INTERFACE=public",
	"OS_ENDPOINT_TYPE=internalURL",
}}

// wholeClouds are logins that can't be combined with each aspect.
var wholeClouds = []string{
	"auth_type: none; auth endpoint: HTTP/own",
	"auth_type: admin_token; auth endpoint: HTTP/own/v2; auth token: t",
	"auth auth_url: HTTP/identity; auth_type: v3applicationcredential; auth application_credential_id: i; " +
		"auth application_credential_secret: s; OS_USERNAME=user; OS_PASSWORD=p; OS_USER_DOMAIN_NAME=U",
	"auth auth_url: HTTP/identity; auth application_credential_name: n; auth application_credential_secret: s; auth user_id: u; " +
		"OS_AUTH_TYPE=v3applicationcredential",
	"profile regions: [two, one]; profile interface: internal; auth auth_url: HTTP/identity; auth user_id: u; auth password: p; auth project_id: p",
	"OS_CLOUD=; OS_AUTH_URL=HTTP/identity; OS_USERNAME=user; OS_PASSWORD=p; OS_TENANT_NAME=project; OS_IDENTITY_API_VERSION=3; " +
		"OS_REGION_NAME=two; OS_INTERFACE=internal",
	"OS_CLOUD=; OS_AUTH_URL=HTTPS/identity/v3; OS_USER_ID=u; OS_USERNAME=user; OS_PASSWORD=p; OS_PROJECT_ID=p; OS_CACERT=RIGHT_CA",
	"OS_CLOUD=; OS_ENDPOINT=HTTP/own/v2; OS_TOKEN=t; " + lenient,
	"auth auth_url: HTTP/identity; auth project_id: p; auth_type: token; OS_TOKEN=t; image_endpoint_override: HTTP/own",
	"OS_CLOUD=other; auth_type: none; auth endpoint: HTTP/own",
}

var novaAspects = [][]string{{
	"[service_user] auth_url = HTTP/identity/v3",
	"[service_user] auth_url = HTTP/identity",
	"[service_user] auth_url = HTTPS/identity/v3",
	"[service_user] auth_url = HTTPS/identity/v3; [glance] cafile = RIGHT_CA",
	"[service_user] auth_url = HTTPS/identity/v3; [glance] cafile = OTHER_CA",
	"[service_user] auth_url = HTTPS/identity/v3; [ssl] ca_file = RIGHT_CA",
	"[service_user] auth_url = HTTPS/identity/v3; [glance] api_insecure = Yes",
	"[service_user] auth_url = HTTPS/identity/v3; [glance] insecure = true; [glance] certfile = OTHER_CA; [glance] keyfile = OTHER_KEY",
}, {
	"[service_user] auth_type = password; [service_user] username = user; [service_user] password = a$$b; " +
		"[service_user] user_domain_name = U; [service_user] project_name = project; [service_user] project_domain_id = p",
	"[service_user] auth_plugin = v3password; [service_user] user_id = u; [service_user] password = 'p q'; [service_user] project_id = p",
	"[service_user] auth_type = password; [service_user] user_name = user; [service_user] password = p; " +
		"[service_user] default_domain_name = D; [service_user] tenant_name = project",
	"[service_user] auth_type = password; [service_user] user_id = u; [service_user] password = p; [service_user] system_scope = all",
	"[service_user] auth_type = v3applicationcredential; [service_user] application_credential_id = i; " +
		"[service_user] application_credential_secret = s; [service_user] password = old",
	"[service_user] auth_section = shared; [shared] auth_type = password; [shared] auth_url = HTTP/identity-shared/v3; " +
		"[shared] user_id = u; [shared] password = p; [shared] project_id = p",
}, {
	"",
	"[glance] region_name = two",
	"[glance] region_name = three",
	"[glance] region_name = nowhere",
	"[glance] region_name = two; [glance] valid_interfaces = admin, public",
	"[glance] valid_interfaces = admin",
	"[glance] valid_interfaces =",
	"[glance] interface = admin; [service_user] region_name = two",
	"[glance] service_name = cache",
	"[glance] service_type = pictures",
	"[glance] endpoint_override = HTTP/own/v2/",
	"[glance] endpoint_override = HTTP/own; [glance] api_servers = HTTP/first",
}}

// generateLogins returns each choice with the first ones of the other aspects, and n random combinations.
func generateLogins(t *testing.T, aspects [][]string, n int) (logins []string) {
	t.Helper()
	combine := func(choose func(aspect int) int) {
		var parts []string
		for i, choices := range aspects {
			parts = append(parts, choices[choose(i)])
		}
		logins = append(logins, strings.Join(parts, "; "))
	}
	for varied, choices := range aspects {
		for choice := range choices {
			combine(func(aspect int) int { return map[int]int{varied: choice}[aspect] })
		}
	}
	r := testkit.Rand(t)
	for range n {
		combine(func(aspect int) int { return r.IntN(len(aspects[aspect])) })
	}
	return logins
}

// writeLogin returns the files and variables for settings.
func writeLogin(login string) loginCase {
	l, lines := loginCase{Variables: []string{"OS_CLOUD=c"}}, map[string]string{}
	for setting := range strings.SplitSeq(login, "; ") {
		switch place, rest, _ := strings.Cut(setting, " "); {
		case setting == "" || setting == lenient || setting == newest:
		case strings.Contains(place, "="):
			l.Variables = append(l.Variables, setting)
		case strings.HasPrefix(place, "["):
			lines["nova"] += place + "\n" + rest + "\n"
		case place == "auth" || place == "secure" || place == "profile":
			lines[place] += "      " + rest + "\n"
		default:
			lines["cloud"] += "    " + setting + "\n"
		}
	}
	if lines["nova"] != "" {
		return loginCase{Files: map[string]string{"nova.conf": lines["nova"] + "[service_user]\nsend_service_user_token = true\n"}}
	}
	l.Files = map[string]string{}
	if lines["secure"] != "" {
		l.Files["secure.yaml"] = "clouds:\n  c:\n" + lines["secure"]
	}
	if lines["profile"] != "" {
		l.Files["clouds-public.yaml"] = "public-clouds:\n  own-provider:\n" + lines["profile"]
		lines["cloud"] += "    profile: own-provider\n"
	}
	if lines["auth"] != "" {
		lines["cloud"] += "    auth:\n" + lines["auth"]
	}
	if lines["cloud"] != "" {
		l.Files["clouds.yaml"] = "clouds:\n  c:\n" + lines["cloud"]
	}
	return l
}

// compareLogins requires the endpoint, the login and the TLS settings of the libraries, or their refusal.
func compareLogins(t *testing.T, release *testenv.GlanceRelease, combinations int) {
	t.Helper()
	program, err := os.ReadFile("testdata/real_logins.py")
	testkit.Must(t, err)
	command := release.Command(t, "/usr/bin/python3", "-c", string(program))
	logins := slices.Concat(wholeClouds, generateLogins(t, cloudAspects, combinations), generateLogins(t, novaAspects, combinations))
	if release != testenv.NewestGlance {
		logins = slices.DeleteFunc(logins, func(l string) bool { return strings.Contains(l, newest) })
	}
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Env = append(testenv.Environ(), "no_proxy=127.0.0.1", "REQUESTS_CA_BUNDLE=", "CURL_CA_BUNDLE=")
	c := newFakeCloud(t)
	var cases []loginCase
	for _, l := range logins {
		cases = append(cases, c.filled(writeLogin(l)))
	}
	job, err := json.Marshal(map[string]any{"Folder": c.dir, "Cases": cases})
	testkit.Must(t, err)
	var errs bytes.Buffer
	cmd.Stdin, cmd.Stderr = bytes.NewReader(job), &errs
	out, err := cmd.Output()
	var theirs []string
	if err != nil || json.Unmarshal(out, &theirs) != nil || len(theirs) != len(logins) {
		t.Fatalf("%v: %s%s", err, out, &errs)
	}
	accepted := 0
	for i, l := range logins {
		ours, _, err := c.arrive(t, writeLogin(l), Login{})
		refused := strings.HasPrefix(theirs[i], "refused: ")
		if !refused {
			accepted++
		}
		mayAccept := strings.Contains(l, lenient) || strings.Contains(theirs[i], "unexpected keyword argument") // a crash is no decision
		if refused && err == nil && !mayAccept || !refused && ours != theirs[i] {
			t.Errorf("%s\nlibraries: %s\nGlimpse:   %s", l, theirs[i], fmt.Sprint(ours, " ", err))
		}
	}
	if t.Logf("the libraries accept %d of %d logins", accepted, len(logins)); accepted < len(logins)/3 {
		t.Error("too few logins work, so the comparison proves little")
	}
}

func TestLoginsMeanTheSameAsForRealLibraries(t *testing.T) {
	testenv.Need(t, "openstack")
	compareLogins(t, testenv.InstalledGlance, 10)
}
