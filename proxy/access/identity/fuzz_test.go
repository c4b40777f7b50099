package identity

import (
	"net/netip"
	"reflect"
	"slices"
	"testing"
)

// A front proxy has set all identity headers. No further header of a client changes the identity.
func FuzzIdentityHeaders(f *testing.F) {
	for _, name := range []string{"X-Roles", "x_roles", "X-ROLE", "X-Tenant-Id", "X-Project-Id", "X-Is-Admin-Project", "Accept"} {
		f.Add(name, "admin", false)
		f.Add(name, "", true)
	}
	var ofProxy [][2]string
	for name := range identityHeaders {
		ofProxy = append(ofProxy, [2]string{name, map[string]string{"x-user-id": "ann", "x-project-id": "p", "x-roles": "reader"}[name]})
	}
	proxy := netip.MustParseAddr("192.0.2.1")
	auth := TrustedHeaders([]netip.Prefix{netip.PrefixFrom(proxy, 32)})
	identify := func(t testing.TB, headers [][2]string) (Identity, error) {
		return auth.Authenticate(t.Context(), Request{Remote: proxy, Headers: func(yield func(string, string) bool) {
			for _, h := range headers {
				if !yield(h[0], h[1]) {
					return
				}
			}
		}})
	}
	want, err := identify(f, ofProxy)
	if err != nil || want.UserID != "ann" {
		f.Fatal(want, err)
	}
	f.Fuzz(func(t *testing.T, name, value string, isFirst bool) {
		headers := slices.Concat(ofProxy, [][2]string{{name, value}})
		if isFirst {
			slices.Reverse(headers)
		}
		if got, err := identify(t, headers); err == nil && !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %q gives %+v", name, value, got)
		}
	})
}
