package identity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"slices"
	"strings"
	"time"

	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// KeystoneConfig has the address of Keystone, and the service user or an application credential instead.
type KeystoneConfig struct {
	AuthURL  string      `yaml:"auth_url" default:"http://127.0.0.1:5000/v3"` // address of Keystone
	Username string      `yaml:"username" default:"glance" reload:"true"`     // the service user
	Password secret.Text `yaml:"password" reload:"true"`                      // its password
	// the project to which the service user logs in
	ProjectName       string `yaml:"project_name" default:"service" reload:"true"`
	UserDomainName    string `yaml:"user_domain_name" default:"Default" reload:"true"`    // domain of the service user
	ProjectDomainName string `yaml:"project_domain_name" default:"Default" reload:"true"` // domain of this project
	UserDomainID      string `yaml:"user_domain_id" reload:"true" rare:"true"`            // replaces user_domain_name
	ProjectDomainID   string `yaml:"project_domain_id" reload:"true" rare:"true"`         // replaces project_domain_name
	// an application credential, instead of username and password
	ApplicationCredentialID     string      `yaml:"application_credential_id" reload:"true"`
	ApplicationCredentialSecret secret.Text `yaml:"application_credential_secret" reload:"true"` // its secret
	// the node uses the endpoints of this region in Keystone's catalog; "": of any region
	RegionName string `yaml:"region_name"`
	// the node validates tokens at Keystone's endpoint with this interface; "": at auth_url
	Interface string `yaml:"interface" default:"internal" oneof:"public|internal|admin|"`
	CAFile    string `yaml:"cafile" is:"file"` // PEM file with additional trusted CAs
	// true: do not check the certificates of Keystone and of the services in its catalog
	Insecure           bool   `yaml:"insecure" rare:"true"`
	WWWAuthenticateURI string `yaml:"www_authenticate_uri"` // the address of Keystone in 401 responses; "": auth_url
	// the node remembers a valid token for this time, so it may accept a revoked token for as long
	TokenCacheTime time.Duration `yaml:"token_cache_time" default:"300s" min:"0s" max:"24h" rare:"true"`
	// roles of other services that may send a service token together with the token of a user
	ServiceTokenRoles         []string `yaml:"service_token_roles" default:"[service]" rare:"true"`
	ServiceTokenRolesRequired bool     `yaml:"service_token_roles_required" default:"true" rare:"true"` // true: a service token without one of these roles is ignored
	// for api.use_keystone_limits: the value of endpoint_id in Glance's [oslo_limit]; "": the endpoint of the Image service in
	// region_name
	LimitEndpointID string `yaml:"limit_endpoint_id" rare:"true"`
	// while Keystone does not answer, known tokens stay valid for at most this time, but not longer than their own expiry
	OutageGrace time.Duration `yaml:"outage_grace" default:"5m" min:"0s" max:"168h" rare:"true"`

	// OwnTokens makes each token prove itself, because every user may validate their own token. An
	// expired token is validated with the service token of the request. The node then needs no
	// service user.
	OwnTokens bool         `yaml:"-"`
	Log       *slog.Logger `yaml:"-"`
}

// Keystone returns an Authenticator that validates tokens with Keystone (Identity API v3).
// It sends no request yet, so that a node can start before Keystone. WatchLogin logs in.
func Keystone(ctx context.Context, c KeystoneConfig) (*KeystoneAuth, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	httpClient, err := NewHTTPClient(c)
	if err != nil {
		return nil, err
	}
	roles := make([]string, len(c.ServiceTokenRoles))
	for i, r := range c.ServiceTokenRoles {
		roles[i] = strings.ToLower(r)
	}
	client := newClient(c, httpClient)
	return &KeystoneAuth{
		validator: newValidator(ctx, c, client), client: client,
		serviceRoles: roles, rolesRequired: c.ServiceTokenRolesRequired, challenge: `Keystone uri="` + cmp.Or(c.WWWAuthenticateURI, c.AuthURL) + `"`,
	}, nil
}

func (c KeystoneConfig) validate() error {
	u, err := url.Parse(c.AuthURL)
	switch {
	case err != nil, u.Scheme != "http" && u.Scheme != "https", u.Host == "", u.RawQuery != "":
		return errors.New("keystone: auth_url is not an http or https URL")
	case u.User != nil:
		return errors.New("keystone: auth_url must hold no user and password")
	case strings.ContainsAny(c.WWWAuthenticateURI, "\"\r\n"):
		return errors.New("keystone: www_authenticate_uri is not a URL")
	case c.OwnTokens:
		return nil
	case c.ApplicationCredentialID != "" && c.ApplicationCredentialSecret == "":
		return errors.New("keystone: application_credential_id without application_credential_secret")
	case c.ApplicationCredentialID != "":
		return nil
	}
	for _, need := range []struct{ key, value string }{
		{"username", c.Username},
		{"password", c.Password.Reveal()},
		{"project_name", c.ProjectName},
		{"user_domain_name", c.UserDomainName + c.UserDomainID},
		{"project_domain_name", c.ProjectDomainName + c.ProjectDomainID},
	} {
		if need.value == "" {
			return fmt.Errorf("keystone: %s is missing", need.key)
		}
	}
	return nil
}

// KeystoneAuth is an Authenticator that validates tokens with Keystone.
type KeystoneAuth struct {
	validator     *validator
	client        *client
	serviceRoles  []string
	rolesRequired bool
	challenge     string
}

// Challenge returns the address of the Keystone where clients get a token.
func (k *KeystoneAuth) Challenge() string { return k.challenge }

// ImageService returns the Image service in Keystone's catalog. It is empty without one, and before the first login.
func (k *KeystoneAuth) ImageService() (s CatalogService) {
	if found := k.client.imageService.Load(); found != nil {
		s = *found
	}
	return s
}

// Close cancels the running validations and waits for them.
func (k *KeystoneAuth) Close() error {
	k.validator.close()
	k.client.http.CloseIdleConnections()
	return nil
}

// Authenticate validates the user's token and the service token, if there is one. With a valid service token, an
// expired user token is accepted. An invalid service token is ignored.
func (k *KeystoneAuth) Authenticate(ctx context.Context, r Request) (Identity, error) {
	if r.Token == "" {
		return Identity{}, errUnauthenticated
	}
	service, hasServiceRole, err := k.validateService(ctx, r.ServiceToken)
	if err != nil {
		return Identity{}, err
	}
	serviceToken := ""
	if hasServiceRole {
		serviceToken = r.ServiceToken
	}
	v, err := k.validateUser(ctx, r.Token, serviceToken)
	if err != nil {
		return Identity{}, err
	}
	// Access rules restrict the requests of the user, not those that a service makes for the user.
	//mutate:false TestApplicationCredentialAccessRules
	//mutate:replace TestApplicationCredentialAccessRules !hasServiceRole => service.identity.UserID == ""
	if !hasServiceRole && !isPermitted(v.accessRules, r.Method, r.Path) {
		return Identity{}, errUnauthenticated
	}
	id := v.identity
	id.Roles = slices.Clone(id.Roles)
	id.ServiceRoles = slices.Clone(service.roles)
	s := service.identity
	if hasServiceRole && s.Expires.After(id.Expires) {
		id.Expires = s.Expires
	}
	id.Service = Service{s.UserID, s.UserDomainID, s.ProjectID, s.ProjectDomainID}
	return id, nil
}

// validateUser first tries without expired tokens, because that result is cached for all requests.
func (k *KeystoneAuth) validateUser(ctx context.Context, token, service string) (tokenInfo, error) {
	v, err := k.validator.validate(ctx, token, "")
	if service != "" && image.KindOf(err) == image.Unauthenticated && err != nil {
		return k.validator.validate(ctx, token, service)
	}
	return v, err
}

// validateService returns a valid service token, and whether it has one of the service roles.
func (k *KeystoneAuth) validateService(ctx context.Context, token string) (v tokenInfo, hasServiceRole bool, err error) {
	if token == "" {
		return v, false, nil
	}
	v, err = k.validator.validate(ctx, token, "")
	if err != nil {
		if image.KindOf(err) == image.Unauthenticated {
			err = nil
		}
		return tokenInfo{}, false, err
	}
	hasServiceRole = slices.ContainsFunc(v.identity.Roles, func(r string) bool { return slices.Contains(k.serviceRoles, r) })
	//mutate:false TestExpiredTokenNeedsServiceToken
	if !hasServiceRole && k.rolesRequired {
		return tokenInfo{}, false, nil
	}
	return v, hasServiceRole, nil
}
