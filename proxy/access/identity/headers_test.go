package identity

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"glimpse/registry/image"
)

func newHeaderRequest(from string, h map[string]string) Request {
	return Request{Remote: netip.MustParseAddr(from), Headers: maps.All(h)}
}

func TestIdentityHeadersAreAcceptedOnlyFromTrustedProxies(t *testing.T) {
	a := TrustedHeaders([]netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")})
	h := map[string]string{"X-User-Id": "u", "X-Project-Id": "p", "X-Roles": "Admin, member,,", "X-User-Domain-Id": "d"}
	for _, from := range []string{"10.1.2.3", "::ffff:10.1.2.3"} {
		id, err := a.Authenticate(t.Context(), newHeaderRequest(from, h))
		if err != nil || id.UserID != "u" || id.ProjectID != "p" || id.UserDomainID != "d" || !slices.Equal(id.Roles, []string{"admin", "member"}) || id.Anonymous {
			t.Errorf("%s: %+v %v", from, id, err)
		}
	}
	for _, from := range []string{"11.1.2.3", "::1"} {
		if _, err := a.Authenticate(t.Context(), newHeaderRequest(from, h)); image.KindOf(err) != image.Unauthenticated {
			t.Errorf("%s: %v", from, err)
		}
	}
	if _, err := a.Authenticate(t.Context(), Request{}); image.KindOf(err) != image.Unauthenticated {
		t.Error(err)
	}
}

func TestInvalidIdentityHeadersAreRefused(t *testing.T) {
	a := TrustedHeaders([]netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")})
	for name, h := range map[string]map[string]string{
		"nothing":       {},
		"not confirmed": {"X-User-Id": "u", "X-Identity-Status": "Invalid"},
		"too long":      {"X-User-Id": strings.Repeat("u", maxHeaderSize+1), "X-Roles": "admin"},
		"too many":      {"X-User-Id": "u", "X-Roles": strings.Repeat("r,", maxRoles+1)},
	} {
		if id, err := a.Authenticate(t.Context(), newHeaderRequest("127.0.0.1", h)); image.KindOf(err) != image.Unauthenticated || id.UserID != "" {
			t.Errorf("%s: %+v %v", name, id, err)
		}
	}
	id, err := a.Authenticate(t.Context(), newHeaderRequest("127.0.0.1", map[string]string{"X-User-Id": "u", "OpenStack-System-Scope": "all"}))
	if err != nil || id.SystemScope != "all" {
		t.Errorf("%+v %v", id, err)
	}
	for value, want := range map[string]bool{"True": false, "true": false, "False": true, "": true} {
		id, err := a.Authenticate(t.Context(), newHeaderRequest("127.0.0.1", map[string]string{"X-User-Id": "u", "X-Is-Admin-Project": value, "X-Service-Roles": "Service, b"}))
		if err != nil || id.NotAdminProject != want || !slices.Equal(id.ServiceRoles, []string{"Service", "b"}) {
			t.Errorf("%q: %+v %v", value, id, err)
		}
	}
}

// The front proxy replaces the headers that it knows and passes all others. A client must
// not be able to set a header that the front proxy left empty.
func TestMixedIdentityHeadersAreRefused(t *testing.T) {
	a := TrustedHeaders([]netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")})
	ask := func(more ...string) (Identity, error) {
		headers := append([]string{"X-User-Id", "u", "X-Roles", "member", "Accept", "*/*", "Accept", "text/html"}, more...)
		return a.Authenticate(t.Context(), Request{Remote: netip.MustParseAddr("127.0.0.1"), Headers: func(yield func(string, string) bool) {
			for i := 0; i < len(headers) && yield(headers[i], headers[i+1]); i += 2 {
			}
		}})
	}
	for _, more := range [][]string{
		{"X-Tenant-Id", "victim"},
		{"X-Project-Id", "", "X-Tenant-Id", "victim"},
		{"X-Project-Id", "p", "X-Tenant-Id", "p"},
		{"X-Project-Id", "", "X-Project-Id", "victim"},
		{"x-project-id", "victim", "X-Project-Id", "p"},
		{"X-Project-Id", "", "X_Project_Id", "victim"},
		{"X_PROJECT_ID", "victim"},
		{"X-Project-Id", "victim, p"},
		{"X-User", "root"},
		{"X-User-Id", "root"},
		{"X-Role", "admin"},
		{"X-Roles", "admin"},
		{"X_Roles", "admin"},
		{"X-Tenant-Name", "victim"},
		{"X-Tenant", "victim"},
		{"X-Identity-Status", "Invalid", "X-Identity-Status", "Confirmed"},
		{"X-Service-Roles", "", "X-Service-Roles", "service"},
		{"OpenStack-System-Scope", "", "Openstack-System-Scope", "all"},
	} {
		if id, err := ask(more...); image.KindOf(err) != image.Unauthenticated || id.UserID != "" {
			t.Errorf("%q: %+v %v", more, id, err)
		}
	}
	// HTTP/2 proxies send names in lower case.
	if id, err := ask("x-project-id", "p", "x-user-name", "Ann, the first"); err != nil || id.ProjectID != "p" || id.UserName != "Ann, the first" {
		t.Errorf("%+v %v", id, err)
	}
}

func TestModeNoneMakesEveryCallerAdmin(t *testing.T) {
	id, err := None().Authenticate(t.Context(), Request{Token: "whatever"})
	if err != nil || !id.Anonymous || !slices.Contains(id.Roles, "admin") || id.ProjectID != "" {
		t.Errorf("%+v %v", id, err)
	}
}
