package api

import (
	"net/netip"
	"testing"

	"glimpse/proxy/access/identity"
)

// The server must pass all headers to the authenticator, including repeated ones and unusual
// spellings.
func TestClientIdentityHeadersAreRefused(t *testing.T) {
	n := newNode(t, func(c *Config) {
		c.Auth = identity.TrustedHeaders([]netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")})
	})
	for _, c := range []struct {
		headers []string
		want    string
	}{
		{[]string{"X-Project-Id: p"}, "200"},
		{[]string{"x-project-id: p"}, "200"},
		{[]string{"X-Project-Id:", "x-project-id: victim"}, "401"},
		{[]string{"X-Project-Id:", "X-Tenant-Id: victim"}, "401"},
		{[]string{"X_Project_Id: victim"}, "401"},
		{[]string{"X-Roles: admin"}, "401"},
	} {
		conn, r := n.sendRaw(formatRequest("GET", "/v2/images", "", append([]string{"X-User-Id: u", "X-Roles: member,reader"}, c.headers...)...))
		line, err := r.ReadString('\n')
		if err != nil || len(line) < 12 || line[9:12] != c.want {
			t.Errorf("%q: %q %v, want %s", c.headers, line, err, c.want)
		}
		conn.Close()
	}
}
