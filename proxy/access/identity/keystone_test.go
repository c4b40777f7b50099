package identity

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

func authenticate(t *testing.T, k *KeystoneAuth, r Request) (Identity, error) {
	t.Helper()
	return k.Authenticate(t.Context(), r)
}

func checkKind(t *testing.T, err error, want image.Kind) {
	t.Helper()
	if err == nil || image.KindOf(err) != want {
		t.Errorf("got %v, want kind %d", err, want)
	}
}

func TestValidTokenGivesIdentity(t *testing.T) {
	f := newFakeKeystone(t)
	f.addToken("tok", time.Hour, nil, "Member", "READER")
	k := newAuth(t, f.config())
	id, err := authenticate(t, k, Request{Token: "tok"})
	testkit.Must(t, err)
	if id.UserID != "u-tok" || id.UserDomainID != "ud" || id.ProjectID != "p" || id.ProjectName != "P" || id.ProjectDomainID != "pd" ||
		!slices.Equal(id.Roles, []string{"member", "reader"}) || id.SystemScope != "" || id.Expires.IsZero() {
		t.Errorf("%+v", id)
	}
	if r := f.validations[0]; r.Header.Get("OpenStack-Identity-Access-Rules") != "1" || r.URL.Query().Has("allow_expired") {
		t.Errorf("the request was %s with %v", r.URL, r.Header)
	}
	id.Roles[0] = "admin" // must not change the cached identity
	if id, _ := authenticate(t, k, Request{Token: "tok"}); id.Roles[0] != "member" || f.validationCount() != 1 {
		t.Errorf("%v after %d validations", id.Roles, f.validationCount())
	}
}

func TestSystemAndDomainScopes(t *testing.T) {
	f := newFakeKeystone(t)
	f.addToken("sys", time.Hour, map[string]any{"project": nil, "system": map[string]any{"all": true}}, "admin")
	f.addToken("dom", time.Hour, map[string]any{"project": nil, "domain": map[string]any{"id": "d"}}, "admin")
	k := newAuth(t, f.config())
	if id, err := authenticate(t, k, Request{Token: "sys"}); err != nil || id.SystemScope != "all" || id.ProjectID != "" {
		t.Errorf("%+v %v", id, err)
	}
	if id, err := authenticate(t, k, Request{Token: "dom"}); err != nil || id.DomainID != "d" || id.SystemScope != "" {
		t.Errorf("%+v %v", id, err)
	}
}

func TestMalformedTokenIsRefusedWithoutValidation(t *testing.T) {
	f := newFakeKeystone(t)
	k := newAuth(t, f.config())
	for _, tok := range []string{"", "a b", "a\r\nX-Evil: 1", "tök", strings.Repeat("x", maxToken+1)} {
		_, err := authenticate(t, k, Request{Token: tok})
		checkKind(t, err, image.Unauthenticated)
	}
	if f.validationCount() != 0 || f.protocol.Logins() != 0 {
		t.Errorf("%d validations", f.validationCount())
	}
	if got := k.Challenge(); got != `Keystone uri="`+f.URL+`"` {
		t.Error(got)
	}
}

func TestInvalidTokenIsCachedBriefly(t *testing.T) {
	f := newFakeKeystone(t)
	k := newAuth(t, f.config())
	for range 3 {
		_, err := authenticate(t, k, Request{Token: "bad"})
		checkKind(t, err, image.Unauthenticated)
	}
	if n := f.validationCount(); n != 1 {
		t.Errorf("%d validations", n)
	}
	f.addToken("bad", time.Hour, nil, "member") // Keystone knows the token now, for example after a delay in its replication
	ageCache(k, invalidTokenTTL, "bad")
	if _, err := authenticate(t, k, Request{Token: "bad"}); err != nil {
		t.Error(err)
	}
}

func TestRevokedTokenIsAcceptedAtMostForCacheTime(t *testing.T) {
	f := newFakeKeystone(t)
	f.addToken("tok", time.Hour, nil, "member")
	k := newAuth(t, f.config())
	authenticate(t, k, Request{Token: "tok"})
	delete(f.tokens, "tok")
	ageCache(k, 5*time.Minute, "tok")
	_, err := authenticate(t, k, Request{Token: "tok"})
	checkKind(t, err, image.Unauthenticated)
	f.setHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(500) })
	ageCache(k, invalidTokenTTL, "tok")
	_, err = authenticate(t, k, Request{Token: "tok"})
	checkKind(t, err, image.Unavailable) // the grace does not apply to a revoked token
}

func TestCachedTokenExpires(t *testing.T) {
	f := newFakeKeystone(t)
	k := newAuth(t, f.config())
	var token string
	var id Identity
	err := error(errUnauthenticated)
	for life := 50 * time.Millisecond; err != nil && life < time.Minute; life *= 2 { // until the token lives long enough for one validation
		token = fmt.Sprint("tok-", life)
		f.addToken(token, life, nil, "member")
		id, err = authenticate(t, k, Request{Token: token})
	}
	testkit.Must(t, err)
	f.setHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(500) })
	<-time.After(time.Until(id.Expires))
	_, err = authenticate(t, k, Request{Token: token})
	checkKind(t, err, image.Unavailable)
}

func TestOnlyCachedTokensAreAcceptedDuringOutage(t *testing.T) {
	f := newFakeKeystone(t)
	f.addToken("tok", time.Hour, nil, "member")
	f.addToken("new", time.Hour, nil, "member")
	k := newAuth(t, f.config())
	authenticate(t, k, Request{Token: "tok"})
	f.setHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(503) })
	ageCache(k, 6*time.Minute, "tok")
	if _, err := authenticate(t, k, Request{Token: "tok"}); err != nil {
		t.Error(err)
	}
	_, err := authenticate(t, k, Request{Token: "new"})
	checkKind(t, err, image.Unavailable)
	ageCache(k, 4*time.Minute, "tok")
	_, err = authenticate(t, k, Request{Token: "tok"})
	checkKind(t, err, image.Unavailable)
}

func TestDisabledCacheValidatesEachRequest(t *testing.T) {
	f := newFakeKeystone(t)
	f.addToken("tok", time.Hour, nil, "member")
	c := f.config()
	c.TokenCacheTime = -1
	k := newAuth(t, c)
	for range 3 {
		if _, err := authenticate(t, k, Request{Token: "tok"}); err != nil {
			t.Fatal(err)
		}
	}
	if n := f.validationCount(); n != 3 {
		t.Errorf("%d validations", n)
	}
}

func TestServiceUserLogsInAgainAfterTokenRevocation(t *testing.T) {
	f := newFakeKeystone(t)
	f.addToken("a", time.Hour, nil, "member")
	k := newAuth(t, f.config())
	authenticate(t, k, Request{Token: "a"})
	f.mu.Lock()
	f.serviceToken = "revoked"
	f.mu.Unlock()
	_, err := authenticate(t, k, Request{Token: "unknown"})
	checkKind(t, err, image.Unauthenticated) // the new login does not change the result of the validation
	f.addToken("b", time.Hour, nil, "member")
	if _, err := authenticate(t, k, Request{Token: "b"}); err != nil || f.protocol.Logins() != 2 {
		t.Errorf("%v after %d logins", err, f.protocol.Logins())
	}
}

func TestLoginWithApplicationCredential(t *testing.T) {
	f := newFakeKeystone(t)
	f.addToken("tok", time.Hour, nil, "member")
	f.password = "s3cret"
	c := f.config()
	c.ApplicationCredentialID, c.ApplicationCredentialSecret, c.Password = "ac-id", "s3cret", ""
	if _, err := authenticate(t, newAuth(t, c), Request{Token: "tok"}); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(f.lastLogin, "ac-id") || strings.Contains(f.lastLogin, "scope") || strings.Contains(f.lastLogin, "glance") {
		t.Errorf("sent %s", f.lastLogin)
	}
}

func TestExpiredTokenNeedsServiceToken(t *testing.T) {
	f := newFakeKeystone(t)
	f.addToken("old", -time.Minute, nil, "member")
	f.addToken("svc", time.Hour, nil, "SERVICE")
	f.addToken("usr", time.Hour, nil, "member")
	k := newAuth(t, f.config())
	for _, service := range []string{"", "usr", "nonsense", "old"} {
		_, err := authenticate(t, k, Request{Token: "old", ServiceToken: service})
		checkKind(t, err, image.Unauthenticated)
	}
	id, err := authenticate(t, k, Request{Token: "old", ServiceToken: "svc"})
	if err != nil || !slices.Equal(id.ServiceRoles, []string{"SERVICE"}) || id.UserID != "u-old" {
		t.Errorf("%+v %v", id, err)
	}
	// Other requests must not use the result for the service.
	_, err = authenticate(t, k, Request{Token: "old"})
	checkKind(t, err, image.Unauthenticated)
	if id, err := authenticate(t, k, Request{Token: "usr", ServiceToken: "usr"}); err != nil || id.ServiceRoles != nil {
		t.Errorf("a service token without the role counts: %+v %v", id, err)
	}
}

func TestApplicationCredentialAccessRules(t *testing.T) {
	f := newFakeKeystone(t)
	rules := func(r ...any) map[string]any {
		return map[string]any{"application_credential": map[string]any{"id": "x", "access_rules": append([]any{}, r...)}}
	}
	rule := func(service, method, path string) any {
		return map[string]any{"id": "r", "service": service, "method": method, "path": path}
	}
	f.addToken("one", time.Hour, rules(rule("image", "GET", "/v2/images/{id}"), rule("compute", "DELETE", "/**")), "member")
	f.addToken("none", time.Hour, rules(), "member")
	f.addToken("free", time.Hour, map[string]any{"application_credential": map[string]any{"id": "x"}}, "member")
	f.addToken("svc", time.Hour, nil, "service")
	lenient := f.config()
	lenient.ServiceTokenRolesRequired = false
	strict, anyRole := newAuth(t, f.config()), newAuth(t, lenient)
	for _, c := range []struct {
		token, service, method, path string
		want                         bool
	}{
		{"one", "", "GET", "/v2/images/1", true},
		{"one", "", "GET", "/v2/images/1/file", false},
		{"one", "", "DELETE", "/v2/images/1", false},
		{"one", "svc", "DELETE", "/v2/images/1", true},
		{"one", "nonsense", "DELETE", "/v2/images/1", false},
		{"one", "one", "DELETE", "/v2/images/1", false}, // keystonemiddleware accepts any text as the service token
		{"none", "", "GET", "/v2/images", false},
		{"free", "", "DELETE", "/v2/images/1", true},
	} {
		for _, k := range []*KeystoneAuth{strict, anyRole} {
			_, err := authenticate(t, k, Request{Token: c.token, ServiceToken: c.service, Method: c.method, Path: c.path})
			if (err == nil) != c.want {
				t.Errorf("%+v, roles required: %v: %v", c, k == strict, err)
			}
		}
	}
}

func TestAccessRulePathPatterns(t *testing.T) {
	for _, c := range []struct {
		rule, path string
		want       bool
	}{
		{"/v2/images", "/v2/images", true},
		{"/v2/images", "/v2/images/", false},
		{"/v2.images", "/v2ximages", false},
		{"/v2/*/file", "/v2/images/file", true},
		{"/v2/*", "/v2/", false},
		{"/v2/*", "/v2/a/b", false},
		{"/v2/**", "/v2/a/b", true},
		{"/**/file", "/v2/images/1/file", true},
		{"**", "/", true},
		{"/v2/{a}/{b}", "/v2/x/y", true},
		{"/v2/{a", "/v2/{a", true},
		{"/v2/{a", "/v2/x", false},
		{"", "/v2", false},
		{"/(", "/(", true},
	} {
		p := compileRules([]accessRule{{"image", "GET", c.rule}})
		if got := isPermitted(p, "GET", c.path); got != c.want {
			t.Errorf("%s of %s: got %v", c.rule, c.path, got)
		}
	}
}

func TestInvalidConfigurationIsRefused(t *testing.T) {
	good := newFakeKeystone(t).config()
	for name, spoil := range map[string]func(*KeystoneConfig){
		"no URL":      func(c *KeystoneConfig) { c.AuthURL = "" },
		"another URL": func(c *KeystoneConfig) { c.AuthURL = "ftp://x/" },
		"user in URL": func(c *KeystoneConfig) { c.AuthURL = "http://a:sesame@x/" },
		"no password": func(c *KeystoneConfig) { c.Password = "" },
		"no project":  func(c *KeystoneConfig) { c.ProjectName = "" },
		"no secret":   func(c *KeystoneConfig) { c.ApplicationCredentialID = "x" },
		"no CA":       func(c *KeystoneConfig) { c.CAFile = "/nonexistent" },
		"a bad URI":   func(c *KeystoneConfig) { c.WWWAuthenticateURI = "x\"\r\nX: y" },
	} {
		c := good
		spoil(&c)
		a, err := Keystone(t.Context(), c)
		if err == nil {
			a.Close()
			t.Errorf("%s is accepted", name)
		} else if strings.Contains(err.Error(), "sesame") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestValidationEndpointComesFromCatalog(t *testing.T) {
	f := newFakeKeystone(t)
	f.addToken("tok", time.Hour, nil, "member")
	endpoint := func(iface, region, path string) any {
		return map[string]any{"interface": iface, "region": region, "region_id": region, "url": f.URL + path}
	}
	f.catalog = []any{
		map[string]any{"type": "compute", "endpoints": []any{endpoint("internal", "two", "/nova")}},
		map[string]any{"type": "identity", "endpoints": []any{
			endpoint("public", "two", "/public"), endpoint("internal", "one", "/one"), endpoint("internal", "two", "/two/"),
		}},
	}
	for _, c := range []struct{ iface, region, moved string }{
		{"internal", "two", "/two"}, {"internal", "", "/one"}, {"public", "two", "/public"}, {"admin", "two", ""}, {"", "two", ""},
	} {
		conf := f.config()
		conf.Interface, conf.RegionName = c.iface, c.region
		f.pathPrefix = c.moved
		if _, err := authenticate(t, newAuth(t, conf), Request{Token: "tok"}); err != nil {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestDomainIDsReplaceNames(t *testing.T) {
	c := newFakeKeystone(t).config()
	c.UserDomainID, c.ProjectDomainID = "default", "service-domain"
	opts := authOptions(c)
	if opts.DomainID != "default" || opts.DomainName != "" || opts.Scope.DomainID != "service-domain" || opts.Scope.DomainName != "" || opts.Scope.ProjectName != "service" {
		t.Errorf("%+v", opts.Scope)
	}
	c.UserDomainName, c.ProjectDomainName = "", ""
	newAuth(t, c)
}

func TestAuthURLMayOmitVersion(t *testing.T) {
	for url, want := range map[string]string{"http://x": "http://x/v3", "http://x/v3/": "http://x/v3", "https://x/identity/": "https://x/identity/v3"} {
		if got := V3URL(url); got != want {
			t.Errorf("%s: %s", url, got)
		}
	}
}

func TestInvalidTokensDoNotEvictValidOnes(t *testing.T) {
	f := newFakeKeystone(t)
	f.addToken("tok", time.Hour, nil, "member")
	k := newAuth(t, f.config())
	k.validator.invalidTokens.Close()
	k.validator.invalidTokens = newTokenCache(2)
	authenticate(t, k, Request{Token: "tok"})
	for i := range 5 {
		authenticate(t, k, Request{Token: fmt.Sprint("bad", i)})
	}
	n := f.validationCount()
	if _, err := authenticate(t, k, Request{Token: "tok"}); err != nil || f.validationCount() != n {
		t.Errorf("%v, validated again: %v", err, f.validationCount() != n)
	}
}

// Policy rules such as is_admin_project:True compare these values.
func TestCredentialsForPolicyRulesComeFromTokens(t *testing.T) {
	f := newFakeKeystone(t)
	f.addToken("svc", time.Hour, nil, "Service")
	k := newAuth(t, f.config())
	for name, c := range map[string]struct {
		field map[string]any
		want  bool
	}{"other": {map[string]any{"is_admin_project": false}, true}, "admin": {map[string]any{"is_admin_project": true}, false}, "none": {nil, false}} {
		f.addToken(name, time.Hour, c.field, "admin")
		id, err := authenticate(t, k, Request{Token: name, ServiceToken: "svc"})
		if err != nil || id.NotAdminProject != c.want || !slices.Equal(id.ServiceRoles, []string{"Service"}) {
			t.Errorf("%s: %+v %v", name, id, err)
		}
	}
}
