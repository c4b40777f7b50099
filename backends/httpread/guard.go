package httpread

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"glimpse/registry/base/dial"
)

// ErrForbidden means that the address of a server is allowed only for configured hosts.
var ErrForbidden = errors.New("the address is not allowed")

var (
	errEncoded  = fmt.Errorf("%w: it is not written as four decimal numbers", ErrForbidden)
	errUnmapped = fmt.Errorf("%w: the proxy would get another name; write the name in ASCII", ErrForbidden)
)

const (
	connectTimeout = 10 * time.Second
	// patternLookupTimeout ends the wait of a node whose DNS server drops the queries for outside names.
	patternLookupTimeout = 3 * time.Second
)

// Guard makes the connections of a store. Users name servers in locations, and servers name
// other servers in redirects. The guard refuses connections to the local machine and to
// link-local addresses, where clouds have their metadata services. Only hosts from the
// configuration may have such addresses.
//
// Every store must connect through a Guard. A test of the package backends/open checks this.
type Guard struct {
	mu     sync.RWMutex
	hosts  map[string]bool
	denied []netip.Prefix
	// patterns match names that only a proxy may know. They allow no further address, because strangers may own such a name.
	patterns []string
}

// NewGuard returns a guard that allows any address for the given hosts, but not for the patterns among them.
func NewGuard(hosts ...string) *Guard {
	g := &Guard{hosts: map[string]bool{}}
	for _, h := range hosts {
		//mutate:false proxy/images/importing/fetch.TestPatternsAllowNoLocalAddress
		if IsHostPattern(h) {
			g.patterns = append(g.patterns, h)
			continue
		}
		g.AllowHost(h)
	}
	return g
}

// AllowHost adds a host that the configuration, or a server that the operator trusts, has named.
func (g *Guard) AllowHost(host string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.hosts[NormalizeHost(host)] = true
}

// DenyNetworks refuses further addresses. Call it before the first connection.
func (g *Guard) DenyNetworks(networks ...netip.Prefix) { g.denied = append(g.denied, networks...) }

func (g *Guard) isAllowed(host string) bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.hosts[NormalizeHost(host)]
}

// isEncodedAddress recognizes IPv4 addresses such as 2130706433, 127.1 or 0x7f.1, which some resolvers accept. No
// top-level domain is a number.
func isEncodedAddress(name string) bool {
	if _, err := netip.ParseAddr(name); err == nil {
		return false
	}
	name = strings.TrimSuffix(strings.ToLower(name), ".")
	last := name[strings.LastIndexByte(name, '.')+1:]
	if hex, ok := strings.CutPrefix(last, "0x"); ok {
		return strings.Trim(hex, "0123456789abcdef") == ""
	}
	return strings.Trim(last, "0123456789") == ""
}

// DialContext has the signature of http.Transport.DialContext.
func (g *Guard) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, ErrForbidden
	}
	if g.isAllowed(host) {
		return dial.Dialer{Timeout: connectTimeout}.DialContext(ctx, network, addr)
	}
	if isEncodedAddress(host) {
		return nil, errEncoded
	}
	d := net.Dialer{Timeout: connectTimeout}
	// The check applies to the dialled address, because a second DNS query can return another one.
	//mutate:delete proxy/api.TestInternalAddressesAreRefused
	d.Control = func(_, addr string, _ syscall.RawConn) error { return g.checkDialed(addr) }
	return d.DialContext(ctx, network, addr)
}

// CheckHost returns an error if all addresses of a host are refused. It saves a request: DialContext decides.
func (g *Guard) CheckHost(ctx context.Context, host string, viaProxy bool) error {
	all, err := g.addressesToCheck(ctx, host, viaProxy)
	for _, a := range all {
		if err = g.checkAddress(a); err == nil {
			return nil
		}
	}
	return err
}

// checkAllAddresses returns an error if any address of a host is refused, or if its addresses are not known.
func (g *Guard) checkAllAddresses(ctx context.Context, host string, viaProxy bool) error {
	all, err := g.addressesToCheck(ctx, host, viaProxy)
	if dns, ok := errors.AsType[*net.DNSError](err); ok && dns.IsNotFound {
		return fmt.Errorf("%w: this node can't resolve the name; to allow it, add the host to allowed_hosts", ErrForbidden)
	}
	for _, a := range all {
		err = cmp.Or(err, g.checkAddress(a))
	}
	return err
}

// addressesToCheck returns no addresses for a host that may have any, and for a name of a pattern that only the proxy can resolve.
func (g *Guard) addressesToCheck(ctx context.Context, host string, viaProxy bool) ([]netip.Addr, error) {
	//mutate:false proxy/images/importing/fetch.TestPatternsAllowNoLocalAddress
	if viaProxy && !reachesProxyUnchanged(host) {
		return nil, errUnmapped
	}
	if g.isAllowed(host) {
		return nil, nil
	}
	host = toASCII(host)
	if isEncodedAddress(host) {
		return nil, errEncoded
	}
	// The node sends no query for an invalid name, and some proxies resolve all names below localhost without a query.
	//mutate:replace proxy/images/importing/fetch.TestPatternsAllowNoLocalAddress || !IsHostName(host) =>
	if !viaProxy || !MatchesHost(g.patterns, host) || !IsHostName(host) || strings.HasSuffix(NormalizeHost(host), ".localhost") {
		return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	}
	lookup, cancel := context.WithTimeout(ctx, patternLookupTimeout)
	defer cancel()
	all, _ := net.DefaultResolver.LookupNetIP(lookup, "ip", host) // sites without outside DNS answer with all kinds of errors
	//mutate:replace proxy/images/importing/fetch.TestPatternsAllowNoLocalAddress all, => all[:0],
	return all, ctx.Err()
}

func (g *Guard) checkDialed(addr string) error {
	a, err := netip.ParseAddrPort(addr)
	if err != nil {
		return ErrForbidden
	}
	return g.checkAddress(a.Addr())
}

// checkAddress refuses denied networks, the local machine, link-local addresses and those of several hosts.
func (g *Guard) checkAddress(a netip.Addr) error {
	a = a.WithZone("").Unmap()
	if a.Is6() && nat64.Contains(a) { // an IPv4 address inside of an IPv6 address
		b := a.As16()
		a = netip.AddrFrom4([4]byte(b[12:]))
	}
	//mutate:false proxy/images/importing/fetch.TestDeniedNetworksAreRefusedAfterDNSQuery
	if slices.ContainsFunc(g.denied, func(p netip.Prefix) bool { return p.Contains(a) }) {
		return fmt.Errorf("%w: disallowed_hosts contains it", ErrForbidden)
	}
	if a.IsLoopback() || a.IsLinkLocalUnicast() || a.IsMulticast() || a.IsUnspecified() || awsV6 == a ||
		a == netip.AddrFrom4([4]byte{255, 255, 255, 255}) || a.Is4() && a.As4()[0] == 0 {
		return fmt.Errorf("%w: it is a local or link-local address; to allow it, add the host to allowed_hosts", ErrForbidden)
	}
	return nil
}

var (
	nat64 = netip.MustParsePrefix("64:ff9b::/96")
	awsV6 = netip.MustParseAddr("fd00:ec2::254") // metadata service on a private address
)
