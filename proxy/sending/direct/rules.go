package direct

import (
	"net/netip"
	"slices"
	"strings"
)

// Rules are keys in the section api of the configuration.
type Rules struct {
	// networks whose clients are redirected from the load balancer to a node, such as [{network: 10.1.0.0/16, zone:
	// rack-1}]. See docs/direct-downloads.md
	Networks []Network `yaml:"direct_downloads"`
	// further programs that follow redirects, by their names in the header User-Agent, such as [Wget]
	Clients []string `yaml:"direct_clients" rare:"true"`
}

// Network contains clients that can reach the nodes of a zone.
type Network struct {
	Prefix netip.Prefix `yaml:"network"` // addresses of the clients, such as 10.1.0.0/16
	Zone   string       `yaml:"zone"`    // these clients get nodes of this zone; "": of any zone
	// http or https: the scheme that these clients use. Set it if the load balancer sends no X-Forwarded-Proto. With
	// https, the node assumes that the clients trust the certificates of the nodes
	Scheme string `yaml:"scheme"`
}

// String is the form in lists of settings. Nodes of different versions compare it, so it must not change.
func (n Network) String() string {
	return "{" + n.Prefix.String() + " " + n.Zone + strings.TrimSuffix(" "+n.Scheme, " ") + "}"
}

// Schemes of clients.
const (
	HTTP  = "http"
	HTTPS = "https"
)

// Both programs follow a redirect, and send their token along. Nova and Cinder, which use glanceclient, also repeat a request
// after a connection error.
const glanceclient, openstacksdk = "python-glanceclient", "openstacksdk"

func (r Rules) follows(userAgent string) bool {
	return namesProgram(userAgent, glanceclient, openstacksdk) || namesProgram(userAgent, r.Clients...)
}

// Repeats reports whether a client repeats a request that fails before the end of the response's header.
func Repeats(userAgent string) bool {
	return namesProgram(userAgent, glanceclient) && !namesProgram(userAgent, openstacksdk)
}

// namesProgram reports whether a User-Agent contains one of the programs, which may have a version.
func namesProgram(userAgent string, programs ...string) bool {
	for product := range strings.FieldsSeq(userAgent) {
		name, _, _ := strings.Cut(product, "/")
		if slices.ContainsFunc(programs, func(p string) bool { return strings.EqualFold(p, name) || strings.EqualFold(p, product) }) {
			return true
		}
	}
	return false
}

// networkOf returns the smallest network with the address.
func (r Rules) networkOf(client netip.Addr) (smallest Network, ok bool) {
	for _, n := range r.Networks {
		if n.Prefix.Contains(client) && (!ok || n.Prefix.Bits() > smallest.Prefix.Bits()) {
			smallest, ok = n, true
		}
	}
	return smallest, ok
}
