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
	Prefix netip.Prefix `yaml:"network"`
	Zone   string       `yaml:"zone"` // "": any zone
}

// knownClients follow a redirect, and send their token along.
var knownClients = []string{"python-glanceclient", "openstacksdk"}

// Follows reports whether the program with this User-Agent is known to follow redirects.
func (r Rules) Follows(userAgent string) bool {
	for product := range strings.FieldsSeq(userAgent) {
		name, _, _ := strings.Cut(product, "/")
		matches := func(known string) bool { return strings.EqualFold(known, name) || strings.EqualFold(known, product) }
		if slices.ContainsFunc(knownClients, matches) || slices.ContainsFunc(r.Clients, matches) {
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
