package imageapi

import (
	"strings"
	"testing"
)

const stagingUser = "username: user, password: hunter2, project_id: p"

func TestCloudWinsOverOpenrcOfAnotherKeystone(t *testing.T) {
	c := newFakeCloud(t)
	const (
		own     = "/one/public /identity-a{identity:{methods:[password],password:{user:{domain:{id:default},name:user,password:hunter2}}},"
		openrc  = "OS_CLOUD=c OS_AUTH_URL=HTTP/identity-b/v3 "
		warning = `another Keystone than the cloud "c"`
	)
	for _, variables := range []string{
		"", "OS_USERNAME=user2 OS_PASSWORD=hunter3 OS_PROJECT_ID=q OS_USER_DOMAIN_NAME=V", "OS_TOKEN=hunter3", "OS_AUTH_TOKEN=hunter3",
		"OS_AUTH_TYPE=v3applicationcredential OS_APPLICATION_CREDENTIAL_ID=i OS_APPLICATION_CREDENTIAL_SECRET=hunter3",
		"OS_REGION_NAME=two OS_INTERFACE=admin", "OS_REGION_NAME=unknown", "OS_IMAGE_ENDPOINT=HTTP/own", "OS_ENDPOINT=HTTP/own",
		"OS_IMAGE_ENDPOINT_OVERRIDE=HTTP/own", "OS_IMAGE_URL=HTTP/own",
	} {
		c.expect(t, "clouds.yaml", "clouds: {c: {regions: [one, two], auth: {auth_url: HTTP/identity-a/v3, "+stagingUser+"}}}",
			expectation{variables: openrc + variables, want: own + "scope:{project:{id:p}}}", warning: warning})
	}
	for _, e := range []expectation{
		{"auth: {auth_url: HTTP/identity-a/v3, username: user}", "OS_USERNAME=user OS_PASSWORD=hunter3", Login{}, "has no password", warning},
		{"auth_type: token, auth: {auth_url: HTTP/identity-a/v3}", "OS_TOKEN=hunter3", Login{}, "has no username", warning},
		{"auth_url: HTTP/identity-a/v3, auth: {" + stagingUser + "}", "", Login{Region: "two"}, "/two/public /identity-a", warning},
		{"regions: [{name: one, values: {auth: {auth_url: HTTP/identity-a/v3}}}], " + stagingUser, "", Login{}, own, warning},
		{"auth_url: HTTPS/identity/v3, " + stagingUser, "OS_INSECURE=true", Login{}, "Keystone does not answer", warning},
		{"auth_url: HTTPS/identity/v3, " + stagingUser, "OS_CACERT=RIGHT_CA", Login{}, "over TLS", warning},
		{"auth_url: HTTPS/identity/v3, cacert: RIGHT_CA, " + stagingUser, "OS_CACERT=OTHER_CA", Login{}, "over TLS", warning},
		{"auth_url: HTTPS/identity/v3, verify: RIGHT_CA, " + stagingUser, "OS_CACERT=OTHER_CA", Login{}, "over TLS", warning},
		{stagingUser, "", Login{}, "/identity-b", ""}, // only the variables name a Keystone
	} {
		e.variables = openrc + e.variables
		c.expect(t, "secure.yaml", "clouds: {c: {"+e.text+"}}", e)
	}
}

func TestOpenrcOfSameKeystoneAddsOnlyMissingSecret(t *testing.T) {
	c := newFakeCloud(t)
	const (
		user, noPassword = "username: user, project_id: p", "has no password"
		application      = "application_credential_id: i"
		secret           = " OS_APPLICATION_CREDENTIAL_SECRET=s"
	)
	for _, e := range []expectation{
		{stagingUser, "OS_USERNAME=user OS_PASSWORD=hunter2 OS_PROJECT_ID=p", Login{}, "password:hunter2", ""},
		{stagingUser, "OS_USERNAME=user OS_PASSWORD=hunter3", Login{}, "password:hunter2", "ignores OS_PASSWORD. "},
		{stagingUser, "OS_USERNAME=user2 OS_PROJECT_ID=q", Login{}, "name:user,password:hunter2}}},scope:{project:{id:p}", "_ID, OS_USERNAME."},
		{stagingUser, "OS_USERNAME=user OS_TOKEN=hunter3", Login{}, "password:hunter2", "ignores OS_TOKEN."},
		{stagingUser, "OS_AUTH_TOKEN=hunter3", Login{}, "password:hunter2", "ignores OS_AUTH_TOKEN."},
		{stagingUser, "OS_REGION_NAME=two OS_INTERFACE=internal", Login{}, "/two/internal", ""},
		{stagingUser + ", region_name: one", "OS_REGION_NAME=two", Login{}, `has no region "two"`, ""},
		{stagingUser, "OS_IMAGE_ENDPOINT=HTTP/own", Login{}, "/own /identity", ""},

		{user, "OS_PASSWORD=q", Login{}, "password:q", ""},
		{user, "OS_USERNAME=user OS_PASSWORD=q OS_PROJECT_ID=q", Login{}, "password:q}}},scope:{project:{id:p}", "ignores OS_PROJECT_ID."},
		{user + ", user_domain_name: Default", "OS_USERNAME=user OS_USER_DOMAIN_ID=default OS_PASSWORD=q", Login{}, "password:q", "DOMAIN_ID."},
		{user + ", auth_type: v3totp", "OS_PASSCODE=123456", Login{}, "passcode:123456", ""},
		{user, "OS_USERNAME=user2 OS_PASSWORD=hunter3", Login{}, noPassword, "OS_PASSWORD, OS_USERNAME"},
		{user, "OS_USER_ID=u OS_PASSWORD=hunter3", Login{}, noPassword, "OS_PASSWORD"},
		{user, "OS_USERNAME=user OS_USER_DOMAIN_NAME=V OS_PASSWORD=hunter3", Login{}, noPassword, "OS_PASSWORD"},
		{user, "OS_USER_DOMAIN_NAME=V OS_PASSWORD=hunter3", Login{}, noPassword, "OS_PASSWORD"},

		{user, "OS_TOKEN=hunter3", Login{}, noPassword, "OS_TOKEN"},
		{user, "OS_USERNAME=user OS_TOKEN=t", Login{}, "token:{id:t}", ""},
		{user + ", auth_type: v3oidcpassword, password: hunter2", "OS_TOKEN=t", Login{}, "token:{id:t}", ""},
		{user + ", auth_type: token", "OS_USERNAME=user2 OS_TOKEN=hunter3", Login{}, noPassword, "OS_TOKEN"},
		{"auth_type: token, project_id: p", "OS_TOKEN=t", Login{}, "token:{id:t}", ""},
		{"auth_type: token, project_id: p, token: own", "OS_TOKEN=hunter3", Login{}, "token:{id:own}", "OS_TOKEN"},

		{application, "OS_APPLICATION_CREDENTIAL_ID=i" + secret, Login{}, "id:i,secret:s", ""},
		{application, "OS_APPLICATION_CREDENTIAL_ID=j" + secret, Login{}, "code 2", "CREDENTIAL_SECRET"},
		{application + ", application_credential_secret: own", secret, Login{}, "secret:own", "CREDENTIAL_SECRET"},
	} {
		e.variables += " OS_CLOUD=c OS_AUTH_URL=HTTP/identity/"
		c.expect(t, "clouds.yaml", "clouds: {c: {auth: {auth_url: HTTP/identity/v3}, "+e.text+"}}", e)
	}
}

func TestSpellingsOfOneKeystoneAreEqual(t *testing.T) {
	keystones := []string{
		"https://id.example https://ID.Example:443/ HTTPS://id.example./v3/ https://id.example//v2.0 https://id.example/V3",
		"http://id.example http://id.example:80/v3",
		"http://id.example:443",
		"https://id.example:5000/v3",
		"https://id.example/identity https://id.example/identity/v3.14/",
		"https://id.example/v3/identity",
		"https://id.example.org",
		"https://id.example@other.example",
		"https://[::1]/v3 https://[::1]:443",
	}
	seen := map[string]int{}
	for i, spellings := range keystones {
		for authURL := range strings.FieldsSeq(spellings) {
			name := normalizeKeystone(authURL)
			if j, ok := seen[name]; ok && j != i {
				t.Errorf("%s counts as %s", authURL, keystones[j])
			}
			seen[name] = i
		}
	}
	if len(seen) != len(keystones) {
		t.Errorf("%d Keystones have the names %v", len(keystones), seen)
	}
}
