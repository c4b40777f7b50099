package identity

import (
	"context"
	"iter"
	"net/netip"
	"slices"
	"strings"

	"glimpse/registry/image"
)

// Limits of the identity headers. Keystone's own ids have at most 64 characters.
const (
	maxHeaderSize = 4 << 10 // bytes
	maxRoles      = 128
)

// identityHeaders are the headers of a front proxy, in lower case. The value is true if a comma is allowed.
// rejectedHeaders are names that keystonemiddleware has deprecated, and other spellings of the same headers.
var identityHeaders = map[string]bool{
	"x-identity-status": false,
	"x-user-id":         false, "x-user-name": true, "x-user-domain-id": false,
	"x-project-id": false, "x-project-name": true, "x-project-domain-id": false,
	"x-domain-id": false, "openstack-system-scope": false, "x-is-admin-project": false,
	"x-roles": true, "x-service-roles": true,
	"x-service-user-id": false, "x-service-user-domain-id": false, "x-service-project-id": false, "x-service-project-domain-id": false,
}

var rejectedHeaders = []string{"x-user", "x-tenant", "x-tenant-id", "x-tenant-name", "x-role", "x-service-role"}

// TrustedHeaders reads the caller's identity from the headers of requests that come from one
// of the networks, and refuses all other requests. A front proxy that can't authenticate a
// caller sends X-Identity-Status: Invalid, or neither X-User-Id nor X-Roles.
//
// A client can send identity headers too, and the front proxy replaces the headers that it
// knows. A request is refused if such a header is still repeated or has another name such as
// X-Tenant-Id. Otherwise the client could set a header that the front proxy left empty.
func TrustedHeaders(from []netip.Prefix) Authenticator {
	return trustedHeaders{proxies: slices.Clone(from)}
}

type trustedHeaders struct{ proxies []netip.Prefix }

func (t trustedHeaders) Authenticate(_ context.Context, r Request) (Identity, error) {
	at := r.Remote.Unmap()
	//mutate:replace TestIdentityHeadersAreAcceptedOnlyFromTrustedProxies p.Contains(at) => p.Contains(at) || true
	if !slices.ContainsFunc(t.proxies, func(p netip.Prefix) bool { return p.Contains(at) }) || r.Headers == nil {
		return Identity{}, unauthenticated("This request does not come from a trusted proxy.")
	}
	h, err := parseIdentityHeaders(r.Headers)
	if err != nil {
		return Identity{}, err
	}
	if s := h["x-identity-status"]; s != "" && !strings.EqualFold(s, "Confirmed") {
		return Identity{}, unauthenticated("The front proxy has not confirmed the identity.")
	}
	id := Identity{
		UserID: h["x-user-id"], UserName: h["x-user-name"],
		ProjectID: h["x-project-id"], ProjectName: h["x-project-name"],
		DomainID: h["x-domain-id"], UserDomainID: h["x-user-domain-id"], ProjectDomainID: h["x-project-domain-id"],
		Roles: parseRoles(h["x-roles"]), ServiceRoles: parseRoles(h["x-service-roles"]),
		Service: Service{
			UserID: h["x-service-user-id"], UserDomainID: h["x-service-user-domain-id"],
			ProjectID: h["x-service-project-id"], ProjectDomainID: h["x-service-project-domain-id"],
		},
		SystemScope: h["openstack-system-scope"],
	}
	if admin, given := h["x-is-admin-project"]; given {
		id.NotAdminProject = !strings.EqualFold(admin, "true")
	}
	for i, role := range id.Roles {
		id.Roles[i] = strings.ToLower(role)
	}
	if len(id.Roles) > maxRoles || len(id.ServiceRoles) > maxRoles {
		return Identity{}, unauthenticated("The request has too many roles.")
	}
	if id.UserID == "" && len(id.Roles) == 0 {
		return Identity{}, unauthenticated("The request contains no user.")
	}
	return id, nil
}

func (trustedHeaders) Challenge() string { return "" }
func (trustedHeaders) Close() error      { return nil }

func unauthenticated(msg string) error {
	return image.Errorf(image.Unauthenticated, "%s", msg)
}

// parseIdentityHeaders returns the identity headers by their names in lower case.
func parseIdentityHeaders(all iter.Seq2[string, string]) (map[string]string, error) {
	h := map[string]string{}
	for name, value := range all {
		// WSGI servers treat X_Project_Id as X-Project-Id.
		plain := strings.ReplaceAll(strings.ToLower(name), "_", "-")
		commas, known := identityHeaders[plain]
		_, twice := h[plain]
		value = strings.TrimSpace(value)
		switch {
		case !known && !slices.Contains(rejectedHeaders, plain):
			continue
		case !known, strings.Contains(name, "_"):
			return nil, unauthenticated("The identity header " + plain + " is not accepted under this name. The front proxy must remove it.")
		//mutate:replace TestMixedIdentityHeadersAreRefused twice => twice && false
		case twice, !commas && strings.Contains(value, ","): // a proxy may have joined two headers
			return nil, unauthenticated("The request has the identity header " + plain + " more than once. The front proxy must replace the client's headers.")
		case len(value) > maxHeaderSize:
			return nil, unauthenticated("An identity header is too long.")
		}
		h[plain] = value
	}
	return h, nil
}

// parseRoles splits a list at its commas.
func parseRoles(list string) (out []string) {
	for word := range strings.SplitSeq(list, ",") {
		if word = strings.TrimSpace(word); word != "" {
			out = append(out, word)
		}
	}
	return out
}
