package imageapi

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"reflect"
	"slices"
	"strings"

	"github.com/gophercloud/gophercloud/v2"
)

// Login selects the Image API and the credentials. Its fields win over files and variables. The OS_* variables replace
// empty fields, but not if a cloud is named: they may contain the token of another cloud.
type Login struct {
	Cloud             string // name in clouds.yaml
	Region, Interface string // of the endpoint in Keystone's catalog
	Endpoint          string // URL of the Image API; "" for the one in Keystone's catalog
	Token             string
	// KeepsTLS forbids OpenAsNova to leave Nova's https endpoints for a plain one that Nova does not use.
	KeepsTLS bool

	// Warn gets a sentence for each setting that does not have the expected effect. It can be nil.
	Warn func(text string)
	// Ask gets a missing password or passcode from the user. It can be nil.
	Ask func(ctx context.Context, what string) (string, error)
	// Dial connects to the Image API. nil: over TCP.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// ErrNoLogin means that no flag and no variable names a cloud, an Image API or credentials.
var ErrNoLogin = Errorf(Usage, "no Image API is configured; set --os-cloud, --endpoint or the OS_* variables such as OS_AUTH_URL")

func invalidLogin(err error) error { return Wrap(Usage, err, "invalid credentials or cloud") }

// warner is Login.Warn. No text contains the value of a credential.
type warner func(text string)

func (w warner) printf(format string, args ...any) {
	if w != nil {
		w(fmt.Sprintf(format, args...))
	}
}

func (w warner) unsupported(options []string) {
	if len(options) > 0 {
		w.printf("Glimpse does not support these options of the login, and ignores them: %s", strings.Join(options, ", "))
	}
}

// Open finds the Image API and logs in. With an endpoint, it contacts Keystone only to get a token with credentials.
func Open(ctx context.Context, l Login) (*Session, error) {
	if hasWindowsLineEnds() {
		warner(l.Warn).printf("OS_* variables end with a carriage return, which Glimpse ignores. Their openrc file has the line ends " +
			"of Windows, so the shell may have skipped a part of it: convert the file with dos2unix")
	}
	a, err := l.findAccess()
	if err != nil {
		return nil, invalidLogin(err)
	}
	secure, err := a.trust.load()
	if err != nil {
		return nil, err
	}
	s := &Session{token: a.token, http: newHTTPClient(secure, l.Dial)}
	if a.endpoint != "" {
		if s.Endpoint, err = normalizeEndpoint(a.endpoint); err != nil {
			return nil, err
		}
	}
	if a.endpoint != "" && !a.needsToken() {
		if a.token == "" && !strings.HasPrefix(a.kind, "no") && !slices.Contains(loginKinds, a.kind) {
			warner(l.Warn).unsupported([]string{"auth_type " + a.kind})
		}
		return s, nil
	}
	if a.auth.IdentityEndpoint == "" {
		return nil, l.explainMissingURL(a)
	}
	if a.token == "" && !slices.Contains(loginKinds, a.kind) {
		return nil, Errorf(Usage, "the login has the unsupported auth_type %q. Get a token with `openstack token issue`, and set OS_TOKEN", a.kind)
	}
	if err := l.askForSecrets(ctx, &a); err != nil {
		return nil, err
	}
	c, err := s.authenticate(ctx, a, secure)
	if err == nil && a.endpoint == "" {
		s.Endpoint, err = c.find(a.where)
	} else if err != nil && a.endpoint != "" && a.token != "" && ctx.Err() == nil {
		warner(l.Warn).printf("the token keeps its own project, because it can't be exchanged: %v", err)
		return s, nil
	}
	if err != nil {
		return nil, err
	}
	return s, nil
}

// needsToken reports whether Keystone must issue the token. The kinds token and v3token exchange a token for one of their scope.
func (a access) needsToken() bool {
	exchanges := (a.kind == "token" || a.kind == "v3token") && *a.auth.Scope != gophercloud.AuthScope{}
	return a.auth.IdentityEndpoint != "" && (a.token == "" || exchanges)
}

func (l Login) explainMissingURL(a access) error {
	if name := cmp.Or(l.Cloud, getVariable("OS_CLOUD")); name != "" {
		return Errorf(Usage, "the cloud %q has neither an auth_url nor an image_endpoint_override", name)
	}
	o := a.auth
	if cmp.Or(a.token, o.Username, o.UserID, o.Password, o.ApplicationCredentialID, o.ApplicationCredentialName, l.Region, l.Interface) != "" {
		return Errorf(Usage, "no Image API is configured for this login; set --os-cloud, --endpoint or OS_AUTH_URL")
	}
	return ErrNoLogin
}

// askForSecrets completes the login of a user. The files that Horizon offers contain no password.
func (l Login) askForSecrets(ctx context.Context, a *access) (err error) {
	o := &a.auth
	user := cmp.Or(o.Username, o.UserID)
	switch {
	case cmp.Or(o.TokenID, o.ApplicationCredentialID, o.ApplicationCredentialName) != "":
		return nil
	case user == "":
		return Errorf(Usage, "the login has no username, user_id, token or application_credential_id")
	}
	for _, secret := range []struct {
		name   string
		needed bool
		value  *string
	}{{"password", a.kind != "v3totp", &o.Password}, {"passcode", a.kind == "v3totp" || a.kind == "v3multifactor", &o.Passcode}} {
		if secret.needed && *secret.value == "" && l.Ask != nil {
			if *secret.value, err = l.Ask(ctx, secret.name+" of "+user); err != nil {
				return err
			}
		}
		if secret.needed && *secret.value == "" {
			return Errorf(Usage, "the login of %q has no %s; write it to secure.yaml, or set OS_%s and no --os-cloud",
				user, secret.name, strings.ToUpper(secret.name))
		}
	}
	return nil
}

// findAccess reads the files and the variables. docs/login.md says which of them win.
func (l Login) findAccess() (access, error) {
	name := cmp.Or(l.Cloud, getVariable("OS_CLOUD"))
	if name == "" {
		all := environment()
		variables := settings{"region_name": all["region_name"]}
		delete(all, "region_name") // it is no list of the known regions
		return l.withVariables().resolve(all, variables, l.Warn)
	}
	cloud, err := readCloud(name, l.Warn)
	if err != nil {
		return access{}, err
	}
	if own := cloud.credentials(); own["application_credential_secret"] != nil && own["password"] == nil && own["token"] == nil {
		cloud = settings{"auth_plugin": "v3applicationcredential"}.with(cloud) // it wins over a password in the variables
	}
	variables := overrides()
	if l.Cloud == "" {
		//mutate:false TestCloudWinsOverOpenrcOfAnotherKeystone
		if inRegion := l.selectedRegion(cloud, variables); inRegion.authURL() != "" && variables["auth_url"] != nil {
			return l.resolveBesideOpenrc(name, cloud, inRegion, variables)
		}
		l.warnOfReplacedCredentials(name, cloud, variables)
		return l.withVariables().resolve(cloud, variables, l.Warn)
	}
	cloud = cloud.withMissingTLS(variables)
	if used := l.effectiveKeys(cloud, variables); len(used) > 0 {
		advice := "set OS_CLOUD instead"
		if variables["auth_url"] != nil { // the cloud would win again
			advice = "name no cloud"
		}
		warner(l.Warn).printf("a flag names the cloud %q, so Glimpse ignores %s, unlike the command openstack. To use the variables, %s",
			name, variableNames(used), advice)
	}
	return l.resolve(cloud, nil, l.Warn)
}

// withVariables adds the variables that give an endpoint or a token for any kind of login.
func (l Login) withVariables() Login {
	all := environment()
	l.Endpoint = cmp.Or(l.Endpoint, all.text("image_endpoint", "image_endpoint_override", "image_url", "endpoint"))
	l.Token = cmp.Or(l.Token, all.text("token", "auth_token"))
	return l
}

// resolve combines a cloud, the variables that win over it, and the fields of l.
func (l Login) resolve(cloud, variables settings, warn warner) (access, error) {
	s, err := cloud.inRegion(cmp.Or(l.Region, variables.text("region_name")), warn)
	if err != nil {
		return access{}, err
	}
	s = s.with(variables, settings{"region_name": s["region_name"]})
	return l.apply(s.with(l.selection()).access(warn)), nil
}

// selection returns the region and the interface under the keys that win over all others.
func (l Login) selection() settings {
	return settings{"image_region_name": l.Region, "image_interface": l.Interface, "interface": l.Interface}
}

// apply replaces the endpoint and the credentials by those of l.
func (l Login) apply(a access) access {
	a.endpoint = cmp.Or(l.Endpoint, a.endpoint)
	if l.Token != "" {
		a.token = l.Token
		a.auth = gophercloud.AuthOptions{IdentityEndpoint: a.auth.IdentityEndpoint, TokenID: l.Token, Scope: a.auth.Scope}
	}
	return a
}

// effectiveKeys returns the keys of the variables that would change the login.
func (l Login) effectiveKeys(cloud, variables settings) (keys []string) {
	differ := func(one, other settings) bool {
		a, errA := l.resolve(cloud, one, nil)
		b, errB := l.resolve(cloud, other, nil)
		a.kind, b.kind = "", "" // several names mean the same kind, and the credentials show the difference
		return (errA == nil) != (errB == nil) || !reflect.DeepEqual(a, b)
	}
	for _, k := range slices.Sorted(maps.Keys(variables)) {
		others := maps.Clone(variables)
		delete(others, k)
		if differ(nil, settings{k: variables[k]}) || differ(others, variables) {
			keys = append(keys, k)
		}
	}
	return keys
}

// warnOfReplacedCredentials warns because such variables are often left over from the login to another cloud.
func (l Login) warnOfReplacedCredentials(name string, cloud, variables settings) {
	subject := func(key string) string { // project_id also replaces project_name, and user_id replaces username
		return strings.TrimRight(strings.TrimSuffix(strings.TrimSuffix(key, "id"), "name"), "_")
	}
	has := map[string]bool{}
	for k := range cloud.credentials() {
		has[subject(k)] = true
	}
	if keys := slices.DeleteFunc(l.effectiveKeys(cloud, variables), func(k string) bool { return !has[subject(k)] }); len(keys) > 0 {
		warner(l.Warn).printf("variables replace values of the cloud %q: %s. With --os-cloud, only the files count", name, variableNames(keys))
	}
}

// variableNames returns the names of the variables that have set these keys.
func variableNames(keys []string) string {
	var names []string
	for _, key := range keys {
		name := "OS_" + strings.ToUpper(key)
		if getVariable(name) == "" {
			name = strings.NewReplacer("PROJECT", "TENANT", "TOKEN", "AUTH_TOKEN").Replace(name)
		}
		names = append(names, name)
	}
	return strings.Join(names, ", ")
}
