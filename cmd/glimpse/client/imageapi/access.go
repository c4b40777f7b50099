package imageapi

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/gophercloud/gophercloud/v2"
)

// access contains what a client needs to find and to use the Image API of a cloud.
type access struct {
	kind     string // auth_type
	auth     gophercloud.AuthOptions
	token    string // for the Image API, without a login
	endpoint string // "": the one in Keystone's catalog
	where    catalogQuery
	trust    trust
}

// loginKinds contains the values of auth_type that log in at Keystone, and fixedKinds those that name the endpoint instead.
var (
	loginKinds = []string{
		"", "password", "v3password", "v2password", "token", "v3token", "v2token", "v3applicationcredential", "v3totp", "v3multifactor",
	}
	fixedKinds = []string{"none", "noauth", "admin_token", "token_endpoint"}
)

// unsupportedKeys change the login of the command openstack, and stand beside the section auth.
var unsupportedKeys = strings.Fields(`service_provider remote_project_id remote_project_name remote_project_domain_id
	remote_project_domain_name`)

// access interprets the settings of one region.
func (s settings) access(warn warner) access {
	auth := s.credentials()
	a := access{kind: strings.ToLower(s.text("auth_type", "auth_plugin")), trust: s.trust()}
	a.where = catalogQuery{
		serviceType: cmp.Or(s.text("image_service_type"), "image"), serviceName: s.text("image_service_name"),
		region:     s.text("image_region_name", "region_name"),
		interfaces: interfaceNames(s.list("image_interface", "image_endpoint_type", "endpoint_type", "interface")),
	}
	if own := s.list("interface"); s["endpoint_type"] != nil && own != nil && !slices.Equal(interfaceNames(own), a.where.interfaces) {
		warn.printf("the interface %q is ignored, because endpoint_type wins in clouds.yaml", own[0])
	}
	a.endpoint = s.expand(s.text("image_endpoint_override", "image_endpoint"))
	a.auth = identity(a.kind, auth)
	a.auth.IdentityEndpoint = s.expand(auth.text("auth_url"))
	s.setUserAndScope(&a.auth, auth)
	if slices.Contains(fixedKinds, a.kind) {
		a.endpoint = cmp.Or(a.endpoint, auth.text("endpoint"))
		if a.endpoint != "" || strings.HasPrefix(a.kind, "no") {
			a.auth.IdentityEndpoint = ""
		}
	}
	if a.auth.IdentityEndpoint == "" && !strings.HasPrefix(a.kind, "no") {
		a.token = auth.text("token")
	}
	s.warnOfUnsupportedKeys(warn)
	return a
}

func (s settings) warnOfUnsupportedKeys(warn warner) {
	ignored := slices.DeleteFunc(slices.Clone(unsupportedKeys), func(k string) bool { return s[k] == nil })
	for _, k := range slices.Sorted(maps.Keys(s.section("auth"))) {
		if !slices.Contains(authKeys, k) && authAliases[k] == "" {
			ignored = append(ignored, "auth."+k)
		}
	}
	if v := s.text("image_api_version"); v != "" && !strings.HasPrefix(strings.TrimPrefix(v, "v"), "2") {
		ignored = append(ignored, "image_api_version")
	}
	warn.unsupported(ignored)
}

// identity returns the secrets that auth_type selects. If they are missing, it returns those that the login has.
func identity(kind string, auth settings) gophercloud.AuthOptions {
	password := gophercloud.AuthOptions{Password: auth.text("password")}
	token := gophercloud.AuthOptions{TokenID: auth.text("token")}
	application := gophercloud.AuthOptions{
		ApplicationCredentialID: auth.text("application_credential_id"), ApplicationCredentialName: auth.text("application_credential_name"),
		ApplicationCredentialSecret: auth.text("application_credential_secret"),
	}
	switch {
	case kind == "v3totp":
		return gophercloud.AuthOptions{Passcode: auth.text("passcode")}
	case kind == "v3multifactor":
		return gophercloud.AuthOptions{Password: password.Password, Passcode: auth.text("passcode")}
	case kind == "v3applicationcredential":
		return cmp.Or(application, password, token)
	case strings.HasSuffix(kind, "token"):
		return cmp.Or(token, password, application)
	}
	return cmp.Or(password, token, application)
}

// domain is a domain of Keystone. It has an id or a name, never both.
type domain struct{ id, name string }

// domain returns the domain in two keys such as user_domain_id and user_domain_name. The id wins.
func (s settings) domain(prefix string) domain {
	if id := s.text(prefix + "_id"); id != "" {
		return domain{id: id}
	}
	return domain{name: s.text(prefix + "_name")}
}

// setUserAndScope names the user, and the part of the cloud for which Keystone issues the token. Ids win over names.
func (s settings) setUserAndScope(o *gophercloud.AuthOptions, auth settings) {
	both, usual := auth.domain("domain"), domain{id: cmp.Or(auth.text("default_domain"), "default")}
	if s.text("identity_api_version") != "3" { // with this version, the command openstack has set its own default before
		usual = cmp.Or(auth.domain("default_domain"), both, usual)
	}
	o.Scope = &gophercloud.AuthScope{}
	switch {
	case auth.text("trust_id") != "":
		o.Scope.TrustID, usual = auth.text("trust_id"), cmp.Or(both, usual)
	case auth.text("project_id") != "":
		o.TenantID, usual = auth.text("project_id"), cmp.Or(both, usual)
		o.Scope.ProjectID = o.TenantID
	case auth.text("project_name") != "":
		o.TenantName, usual = auth.text("project_name"), cmp.Or(both, usual)
		d := cmp.Or(auth.domain("project_domain"), usual)
		o.Scope = &gophercloud.AuthScope{ProjectName: o.TenantName, DomainID: d.id, DomainName: d.name}
	case auth.text("system_scope") != "":
		o.Scope.System, usual = true, cmp.Or(both, usual)
	default:
		o.Scope.DomainID, o.Scope.DomainName = both.id, both.name
	}
	if o.TokenID != "" || o.ApplicationCredentialID != "" {
		return
	}
	if o.UserID = auth.text("user_id"); o.UserID == "" {
		d := cmp.Or(auth.domain("user_domain"), usual)
		o.Username, o.DomainID, o.DomainName = auth.text("username"), d.id, d.name
	}
}

// interfaceNames returns the names that the catalog uses. The default is public.
func interfaceNames(written []string) (names []string) {
	for _, name := range written {
		names = append(names, strings.TrimSuffix(strings.ToLower(name), "url"))
	}
	if len(names) == 0 {
		return []string{"public"}
	}
	return names
}
