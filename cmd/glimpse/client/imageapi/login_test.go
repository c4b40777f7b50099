package imageapi

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
)

// expectation is a login with parts of its result and of its warnings. Without a part, there must be no warning.
type expectation struct {
	text, variables string
	login           Login
	want, warning   string
}

func (c *fakeCloud) expect(t *testing.T, file, text string, e expectation) {
	t.Helper()
	input := loginCase{Files: map[string]string{file: text}, Variables: strings.Fields(e.variables)}
	got, warnings, err := c.arrive(t, input, e.login)
	if err != nil {
		got = fmt.Sprintf("code %d: %v", CodeOf(err), err)
	}
	if !strings.Contains(got, e.want) || !strings.Contains(warnings, e.warning) || e.warning == "" && warnings != "" {
		t.Errorf("%s with %s:\n got %s\nwant %s\nwarnings: %q, want %q", e.text, e.variables, got, e.want, warnings, e.warning)
	}
	if err != nil && strings.Contains(got, "hunter") || strings.Contains(warnings, "hunter") {
		t.Errorf("%s with %s shows a secret: %s %s", e.text, e.variables, got, warnings)
	}
}

func TestFlagsVariablesAndFilesSelectTheLogin(t *testing.T) {
	c := newFakeCloud(t)
	named := Login{Cloud: "c"}
	for _, e := range []expectation{
		{"regions: [one, two]", "OS_CLOUD=c OS_REGION_NAME=two", Login{}, "/two/public", ""},
		{"regions: [one, two]", "OS_CLOUD=c OS_REGION_NAME=one", Login{Region: "two", Interface: "internal"}, "/two/internal", ""},
		{"image_region_name: one, image_interface: admin", "", Login{Cloud: "c", Region: "two", Interface: "public"}, "/two/public", ""},
		{"region_name: one", "OS_CLOUD=c OS_REGION_NAME=two", Login{}, `code 2: invalid credentials or cloud: clouds.yaml has no region "two"`, ""},
		{"region_name: nowhere", "", named, "public in nowhere; it has", ""},
		{"regions: [one, two], region_name: two", "", named, "/one/public", "region_name is ignored"},
		{"interface: Internal", "", named, "/one/internal", ""},
		{"interface: private", "", named, "it has admin of cache in one", ""},
		{"endpoint_type: admin", "OS_CLOUD=c OS_INTERFACE=internal", Login{}, "/one/admin", `"internal" is ignored`},

		{"", "OS_CLOUD=c OS_PASSWORD=hunter3 OS_USER_ID=u", Login{}, "password:hunter3", `"c": OS_PASSWORD. With`},
		{"", "OS_REGION_NAME=two OS_PASSWORD=hunter3 OS_USER_ID=u", named, "/one/public", "ignores OS_PASSWORD, OS_REGION_NAME, unlike"},
		{"", "OS_AUTH_TYPE=token OS_TOKEN=hunter3", named, "password:hunter2", "OS_AUTH_TYPE, OS_TOKEN"},
		{"region_name: two", "OS_REGION_NAME=two OS_AUTH_TYPE=password OS_INTERFACE=public", named, "/two/public", ""},

		{"service_provider: other", "", named, "/one/public", "ignores them: service_provider"},
		{"profile: unknown", "", named, "/one/public", `profile "unknown" is ignored`},
		{"auth_type: v3oidcpassword", "", named, `unsupported auth_type "v3oidcpassword"`, ""},
		{"auth_type: v3oidcpassword, image_endpoint: HTTP/own", "OS_CLOUD=c OS_TOKEN=t", Login{}, "/own t", ""},
		{"auth_type: token, image_endpoint: HTTP/own", "OS_CLOUD=c OS_TOKEN=wrong", Login{}, "/own wrong", "keeps its own project"},
		{"auth_type: v3multifactor, passcode: 1", "", named, "methods:[password,totp]", ""},
		{"", "", Login{Cloud: "d"}, `clouds.yaml has no cloud "d"; its clouds are ["c"]`, ""},
	} {
		const auth = "auth: {auth_url: HTTP/identity/v3, user_id: u, password: hunter2, project_id: p}"
		c.expect(t, "clouds.yaml", "clouds: {c: {"+auth+", "+e.text+"}}", e)
	}
	for _, e := range []expectation{
		{"user_id: u, password: p, project_name: project", "OS_CLOUD=c OS_TENANT_ID=q", Login{}, "project:{id:q}", ": OS_TENANT_ID."},
		{"user_id: u, project_id: p", "OS_CLOUD=c OS_PASSWORD=q", Login{}, "password:q", ""},
		{"application_credential_id: i, application_credential_secret: s", "OS_CLOUD=c OS_USER_ID=u OS_PASSWORD=q", Login{}, "secret:s", ""},
		{"password: hunter2", "", named, "the login has no username", ""},
	} {
		c.expect(t, "clouds.yaml", "clouds: {c: {auth: {auth_url: HTTP/identity, "+e.text+"}}}", e)
	}
	c.expect(t, "secure.yaml", "clouds: {c: {auth_type: http_basic, image_endpoint: HTTP/own, auth: {color: hunter2}}}",
		expectation{login: named, want: "/own", warning: "auth.color\nGlimpse does not support these options of the login, and ignores them: auth_type"})
}

func TestMissingPasswordIsAskedFor(t *testing.T) {
	c := newFakeCloud(t)
	ask := func(_ context.Context, what string) (string, error) { return strings.ReplaceAll(what, " ", "-"), nil }
	for _, e := range []expectation{
		{login: Login{Cloud: "c", Ask: ask}, want: "password:password-of-user"},
		{login: Login{Cloud: "c"}, want: `code 2: the login of "user" has no password`},
	} {
		c.expect(t, "clouds.yaml", "clouds: {c: {auth: {auth_url: HTTP/identity, username: user, project_id: p}}}", e)
	}
}

func TestSessionKnowsItsProject(t *testing.T) {
	c := newFakeCloud(t)
	t.Setenv("OS_AUTH_URL", c.names.Replace("HTTP/identity"))
	t.Setenv("OS_USER_ID", "u")
	t.Setenv("OS_PASSWORD", "p")
	if s, err := Open(t.Context(), Login{}); err != nil || s.ProjectID != "p" {
		t.Errorf("%+v, %v", s, err)
	}
}

func TestIncompleteLoginIsNotTakenForNone(t *testing.T) {
	c := newFakeCloud(t)
	for variable, want := range map[string]bool{"OS_IDENTITY_API_VERSION=3": true, "OS_USERNAME=u": false, "OS_TOKEN=t": false} {
		if _, _, err := c.arrive(t, loginCase{Variables: []string{variable}}, Login{}); errors.Is(err, ErrNoLogin) != want || CodeOf(err) != Usage {
			t.Errorf("%s: %v", variable, err)
		}
	}
}

const novaUser = "auth_type = password\nusername = user\npassword = hunter2\nproject_name = project\n"

func TestNovaLoginFallsBackToFormerEndpoint(t *testing.T) {
	c := newFakeCloud(t)
	const fallback = "other settings than Nova's first choice"
	for _, e := range []expectation{
		{want: "/one/internal"},
		{text: "region_name = three", want: "/three/public"},
		{login: Login{Region: "two", Interface: "public"}, want: "/two/public"},
		{variables: "OS_INTERFACE=admin", want: "/one/admin"},
		{text: "timeout = 5", want: "/one/internal", warning: "[glance] timeout"},
		{text: "[service_user]\nauth_type = v3oidcpassword", want: "password:hunter2", warning: "auth_type v3oidcpassword"},

		{text: "region_name = split", want: "/split/public", warning: fallback},
		{text: "valid_interfaces = private", want: "/one/public", warning: fallback},
		{text: "cafile = /none.pem", want: "/one/public", warning: "/none.pem"},
		{text: "api_servers = DEAD, HTTP/second", want: "/second", warning: fallback},
		{text: "api_servers = DEAD\nendpoint_override = HTTP/own", want: "/own", warning: fallback},
		{text: "api_servers = HTTPS/own\nendpoint_override = HTTP/plain", want: "/plain", warning: fallback},
		{text: "api_servers = HTTPS/own\nendpoint_override = HTTP/plain", login: Login{KeepsTLS: true}, want: "code 6"},
		{text: "endpoint_override = HTTP/plain", login: Login{KeepsTLS: true}, want: "/plain"},
		{text: "api_servers = HTTP/glance\nendpoint_override = HTTP/own", want: "/own", warning: "offers no disks"},
		{text: "api_servers = HTTP/glance-a\nendpoint_override = HTTP/glance-b", want: "/glance-a"},
		{text: "api_servers = DEAD\nendpoint_override = DEAD/own", want: "code 6"},
		{text: "endpoint_override = HTTPS/own\n[service_user]\ncafile = RIGHT_CA", want: "/own", warning: "unknown authority"},
		{text: "endpoint_override = HTTPS/own", variables: "OS_CACERT=RIGHT_CA", want: "/own"},
	} {
		c.expect(t, "nova.conf", "[service_user]\nauth_url = HTTP/identity\n"+novaUser+"[glance]\n"+e.text, e)
	}
	c.expect(t, "nova.conf", "[keystone_authtoken]\nauth_url = HTTP/identity\n"+novaUser, expectation{want: "/one/internal"})
	c.expect(t, "nova.conf", "[glance]\napi_servers = HTTP/own", expectation{want: "/own"})
	c.expect(t, "nova.conf", "[glance]", expectation{want: "nova.conf has no auth_url"})
}

func TestNovaLoginChecksKeystoneUnlessNovaDoesNot(t *testing.T) {
	c := newFakeCloud(t)
	const refused = "Keystone does not answer"
	for text, want := range map[string]string{
		"":                                  refused,
		"insecure = true":                   "/own",
		"cafile = RIGHT_CA":                 "/own",
		"cafile = RIGHT_CA\ncertfile = /no": "/own",
		"[glance]\ninsecure = true":         refused,
		"send_service_user_token = true\n[glance]\ninsecure = true":                    "/own",
		"send_service_user_token = true\ncafile = OTHER_CA\n[glance]\ninsecure = true": refused,
	} {
		file := "[glance]\nendpoint_override = HTTP/own\n[service_user]\nauth_url = HTTPS/identity/v3\n" + novaUser + text
		c.expect(t, "nova.conf", file, expectation{text: text, want: want})
	}
}
