//go:build servers

package identity

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// callKeystone sends a JSON request, decodes the response into out, and returns its headers.
func callKeystone(t *testing.T, method, url, token string, in, out any) http.Header {
	t.Helper()
	var body []byte
	if in != nil {
		var err error
		if body, err = json.Marshal(in); err != nil {
			t.Fatal(err)
		}
	}
	r, err := http.NewRequestWithContext(t.Context(), method, url, bytes.NewReader(body))
	testkit.Must(t, err)
	r.Close = true // uWSGI closes connections without notice, and Go repeats no POST
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("X-Auth-Token", token)
	r.Header.Set("X-Subject-Token", token)
	resp, err := http.DefaultClient.Do(r)
	testkit.Must(t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode >= 300 {
		t.Fatalf("%s %s: %d %s %v", method, url, resp.StatusCode, b, err)
	}
	if out != nil {
		testkit.Must(t, json.Unmarshal(b, out))
	}
	return resp.Header
}

type object = map[string]any

func createToken(t *testing.T, url string, identity, scope object) (token, user string) {
	t.Helper()
	auth := object{"identity": identity}
	if scope != nil {
		auth["scope"] = scope
	}
	var a tokenResponse
	h := callKeystone(t, http.MethodPost, url+"/auth/tokens", "", object{"auth": auth}, &a)
	return h.Get("X-Subject-Token"), a.Token.User.ID
}

func passwordIdentity(name, pw string) object {
	return object{"methods": []string{"password"}, "password": object{"user": object{"name": name, "password": pw, "domain": object{"id": "default"}}}}
}

func projectScope(name string) object {
	return object{"project": object{"name": name, "domain": object{"id": "default"}}}
}

func TestTokensOfRealKeystoneAreValidated(t *testing.T) {
	url := testenv.Keystone(t).URL
	c := KeystoneConfig{
		AuthURL: url, Username: "glance", Password: "glancepw", ProjectName: "service", UserDomainName: "Default", ProjectDomainName: "Default",
		Interface: "internal", RegionName: "RegionOne", TokenCacheTime: time.Minute, ServiceTokenRoles: []string{"service"}, ServiceTokenRolesRequired: true,
	}
	k := newAuth(t, c)
	tok, user := createToken(t, url, passwordIdentity("demo", "demopw"), projectScope("demo"))
	id, err := authenticate(t, k, Request{Token: tok})
	if err != nil || id.UserID != user || id.ProjectName != "demo" || !slices.Contains(id.Roles, "member") || !slices.Contains(id.Roles, "reader") {
		t.Fatalf("%+v %v", id, err)
	}
	_, err = authenticate(t, k, Request{Token: "gAAAAABnonsense"})
	checkKind(t, err, image.Unauthenticated)
	service, _ := createToken(t, url, passwordIdentity("glance", "glancepw"), projectScope("service"))
	if id, err := authenticate(t, k, Request{Token: tok, ServiceToken: service}); err != nil || !slices.Contains(id.ServiceRoles, "service") || id.Service.UserID == "" || id.Service.ProjectID == "" {
		t.Errorf("beside a service token: %+v %v", id, err)
	}
	unscoped, _ := createToken(t, url, passwordIdentity("demo", "demopw"), nil)
	if id, err := authenticate(t, k, Request{Token: unscoped}); err != nil || id.UserID != user || id.ProjectID != "" || len(id.Roles) != 0 {
		t.Errorf("without a project: %+v %v", id, err)
	}

	// An application credential with access rules can also be the credential of the node.
	var made struct {
		Credential struct{ ID, Secret string } `json:"application_credential"`
	}
	callKeystone(t, http.MethodPost, fmt.Sprintf("%s/users/%s/application_credentials", url, user), tok, object{"application_credential": object{
		"name":         fmt.Sprint("test-", time.Now().UnixNano()),
		"access_rules": []object{{"path": "/v2/images/*", "method": "GET", "service": "image"}},
	}}, &made)
	restricted, _ := createToken(t, url, object{"methods": []string{"application_credential"}, "application_credential": object{"id": made.Credential.ID, "secret": made.Credential.Secret}}, nil)
	if _, err := authenticate(t, k, Request{Token: restricted, Method: "GET", Path: "/v2/images/1"}); err != nil {
		t.Errorf("what the rule allows: %v", err)
	}
	_, err = authenticate(t, k, Request{Token: restricted, Method: "DELETE", Path: "/v2/images/1"})
	checkKind(t, err, image.Unauthenticated)

	byCredential := c
	byCredential.ApplicationCredentialID, byCredential.ApplicationCredentialSecret = made.Credential.ID, secret.Text(made.Credential.Secret)
	// This user may not validate the tokens of others. That is an error of the node's
	// configuration, so the caller gets 503 and not 401.
	withoutRole := newAuth(t, byCredential)
	_, err = authenticate(t, withoutRole, Request{Token: service})
	checkKind(t, err, image.Unavailable)
	if ok, reason := withoutRole.Ready(); ok || !strings.Contains(reason.String(), "role service or admin") {
		t.Errorf("without the role: %v %q", ok, reason)
	}
	if _, err := authenticate(t, newAuth(t, byCredential), Request{Token: restricted, Method: "GET", Path: "/v2/images/1"}); err != nil {
		t.Errorf("about itself: %v", err)
	}

	callKeystone(t, http.MethodDelete, url+"/auth/tokens", tok, nil, nil)
	ageCache(k, time.Minute, tok)
	_, err = authenticate(t, k, Request{Token: tok})
	checkKind(t, err, image.Unauthenticated)

	if err := k.CheckLogin(t.Context()); err != nil {
		t.Error(err)
	}
	c.Password = "wrong"
	k = newAuth(t, c)
	_, err = authenticate(t, k, Request{Token: service})
	checkKind(t, err, image.Unavailable)
	if ok, reason := k.Ready(); ok || !strings.Contains(reason.String(), "check auth.keystone.username") {
		t.Errorf("with a wrong password: %v %q", ok, reason)
	}
}

func TestRealKeystoneRefusesEndedTrustOrNode(t *testing.T) {
	url := testenv.Keystone(t).URL
	admin, _ := createToken(t, url, passwordIdentity("admin", "secret"), projectScope("admin"))
	name := fmt.Sprint("trust-", time.Now().UnixNano())
	create := func(path, kind, token string, fields object) string {
		var made map[string]struct{ ID string }
		callKeystone(t, http.MethodPost, url+path, token, object{kind: fields}, &made)
		return made[kind].ID
	}
	project := create("/projects", "project", admin, object{"name": name})
	role := create("/roles", "role", admin, object{"name": name})
	user := create("/users", "user", admin, object{"name": name, "password": "pw"})
	callKeystone(t, http.MethodPut, url+"/projects/"+project+"/users/"+user+"/roles/"+role, admin, nil, nil)
	trustor, _ := createToken(t, url, passwordIdentity(name, "pw"), projectScope(name))
	_, trustee := createToken(t, url, passwordIdentity("demo", "demopw"), nil)
	trust := create("/OS-TRUST/trusts", "trust", trustor, object{
		"trustor_user_id": user, "trustee_user_id": trustee, "project_id": project, "impersonation": false,
		"roles": []object{{"id": role}},
	})
	ended, _ := createToken(t, url, passwordIdentity("demo", "demopw"), object{"OS-TRUST:trust": object{"id": trust}})
	callKeystone(t, http.MethodPatch, url+"/users/"+user, admin, object{"user": object{"enabled": false}}, nil)
	for _, c := range []struct {
		user, project, token string
		want                 image.Kind
	}{
		{"glance", "service", ended, image.Unauthenticated},
		{"", "", ended, image.Unauthenticated},
		{"demo", "demo", admin, image.Unavailable},
	} {
		k := newAuth(t, KeystoneConfig{
			AuthURL: url, Username: c.user, Password: secret.Text(c.user + "pw"), ProjectName: c.project,
			UserDomainID: "default", ProjectDomainID: "default", OwnTokens: c.user == "",
		})
		_, err := authenticate(t, k, Request{Token: c.token})
		checkKind(t, err, c.want)
		if ok, reason := k.Ready(); ok != (c.want == image.Unauthenticated) {
			t.Errorf("as %q, ready is %t: %s", c.user, ok, reason)
		}
	}
}
