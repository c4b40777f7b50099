package fetch

import (
	"net/netip"
	"net/url"
	"slices"
	"strconv"

	"glimpse/backends/httpread"
)

// Rules decide which URLs are allowed, as Glance's import_filtering_opts: if an allowed list has entries, the
// disallowed one has no effect. URLs without a port pass the rules for ports.
type Rules struct {
	// schemes that the URLs of web-download and of new http locations may have; []: all except disallowed_schemes
	AllowedSchemes []string `yaml:"allowed_schemes" default:"[http, https]" rare:"true"`
	// schemes that these URLs must not have; used only if allowed_schemes is empty
	DisallowedSchemes []string `yaml:"disallowed_schemes" rare:"true"`
	// hosts that the URLs of web-download and of new http locations may have: names, addresses, or patterns such as
	// "*.example.org"; []: all. A host on this machine or with a link-local address needs its own entry, not a pattern
	AllowedHosts []string `yaml:"allowed_hosts"`
	// hosts that these URLs must not have: names, patterns, addresses, or networks such as 10.0.0.0/8. Addresses and networks
	// also refuse the names that lead to them. A name or an address in allowed_hosts wins
	DisallowedHosts []string `yaml:"disallowed_hosts" rare:"true"`
	// ports that these URLs may have; []: all except disallowed_ports. URLs without a port are always allowed
	AllowedPorts []int `yaml:"allowed_ports" default:"[80, 443]" protects:"true" min:"1" max:"65535" rare:"true"`
	// ports that these URLs must not have; used only if allowed_ports is empty
	DisallowedPorts []int `yaml:"disallowed_ports" min:"1" max:"65535" rare:"true"`
	// HTTP proxy for web-download: a URL, or the word environment to use http_proxy, https_proxy and no_proxy; "": none
	Proxy httpread.Proxy `yaml:"proxy"`
}

// isAllowed returns false if v is disallowed. An allowed list replaces the disallowed list.
func isAllowed[T comparable](v T, allowed, disallowed []T) bool {
	if len(allowed) > 0 {
		return slices.Contains(allowed, v)
	}
	return !slices.Contains(disallowed, v)
}

// allowsHost is isAllowed with patterns. The disallowed list makes exceptions from a pattern, but not from a name.
func (r Rules) allowsHost(host string) bool {
	if httpread.NamesHost(r.AllowedHosts, host) {
		return true
	}
	//mutate:false TestPatternsMatchNamesBelowTheirDomain
	if httpread.NamesHost(r.DisallowedHosts, host) || httpread.MatchesHost(r.DisallowedHosts, host) {
		return false
	}
	return len(r.AllowedHosts) == 0 || httpread.MatchesHost(r.AllowedHosts, host)
}

// ForLocations returns the rules for new locations, and the refused networks. The hosts in more are allowed too, with
// each port that is not disallowed: the operator has named them as servers of images.
func (r Rules) ForLocations(more []string) (check func(*url.URL) error, denied []netip.Prefix) {
	if len(r.AllowedHosts) > 0 {
		r.AllowedHosts = slices.Concat(r.AllowedHosts, more)
	}
	anyPort := r
	//mutate:replace cmd/glimpse/node.TestURLsOfUsersFollowConfiguredRules = nil => , anyPort.DisallowedPorts = nil, nil
	anyPort.AllowedPorts = nil
	return func(u *url.URL) error {
		if httpread.NamesHost(more, u.Hostname()) || httpread.MatchesHost(more, u.Hostname()) {
			return anyPort.check(u)
		}
		return r.check(u)
	}, r.networks()
}

// check applies the rules that need no DNS query.
func (r Rules) check(u *url.URL) error {
	switch host := httpread.NormalizeHost(u.Hostname()); {
	case u.Scheme != "http" && u.Scheme != "https":
		return refuse("it must begin with http:// or https://")
	//mutate:false cmd/glimpse/node.TestURLsOfUsersFollowConfiguredRules
	case !isAllowed(u.Scheme, r.AllowedSchemes, r.DisallowedSchemes):
		return refuse("the configuration forbids " + u.Scheme)
	case host == "":
		return refuse("it has no host")
	case !r.allowsHost(host):
		return refuse("the configuration forbids " + r.describeHost(u))
	}
	if u.Port() == "" {
		return nil
	}
	port, err := strconv.Atoi(u.Port())
	//mutate:replace cmd/glimpse/node.TestURLsOfUsersFollowConfiguredRules !isAllowed(port, r.AllowedPorts, r.DisallowedPorts) => port < 0
	if err != nil || !isAllowed(port, r.AllowedPorts, r.DisallowedPorts) {
		return refuse("the configuration forbids this port")
	}
	return nil
}

// networks returns the addresses and networks in DisallowedHosts. The guard does not apply them to hosts that AllowedHosts names.
func (r Rules) networks() (all []netip.Prefix) {
	for _, host := range r.DisallowedHosts {
		if p, err := netip.ParsePrefix(host); err == nil {
			if p.Addr().Is4In6() && p.Bits() >= 96 {
				p = netip.PrefixFrom(p.Addr().Unmap(), p.Bits()-96)
			}
			all = append(all, p.Masked())
		} else if a, err := netip.ParseAddr(host); err == nil {
			a = a.WithZone("").Unmap()
			all = append(all, netip.PrefixFrom(a, a.BitLen()))
		}
	}
	return all
}
