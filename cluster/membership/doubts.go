package membership

import (
	"encoding/hex"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
)

// AddressDoubts are the reasons against an address that ChooseAddress has chosen. They don't change the choice, because firewalls
// and certificates may already name the address.
type AddressDoubts struct {
	Gone bool // the machine no longer has the address
	// Lasting is valid if the address looks floating or temporary. It is another address of the same interface.
	Lasting netip.Addr
	Rivals  []netip.Addr // the addresses of the machine in other networks
}

// Flags of IPv6 addresses in Linux.
const (
	temporaryAddress = 0x01 // for privacy; it is replaced every day
	permanentAddress = 0x80 // neither from DHCP nor from a router
)

// DoubtAddress examines the address that a node announces. An address that the configuration names causes no doubts.
func DoubtAddress(c Config, announced netip.Addr) (AddressDoubts, error) {
	host, _, err := parseIPPort("listen.gossip", c.Bind)
	if err != nil || c.Advertise != "" || !netip.MustParseAddr(host).IsUnspecified() {
		return AddressDoubts{}, err
	}
	all, err := listCandidates(announced)
	if err != nil {
		return AddressDoubts{}, err
	}
	table, _ := os.ReadFile("/proc/thread-self/net/if_inet6") // a machine without IPv6 lacks the file
	return findDoubts(announced, all, parseIPv6Flags(string(table))), nil
}

func findDoubts(announced netip.Addr, all []candidate, flags map[netip.Addr]uint64) (d AddressDoubts) {
	i := slices.IndexFunc(all, func(c candidate) bool { return c.ip == announced })
	if i < 0 {
		return AddressDoubts{Gone: true}
	}
	// keepalived and Pacemaker add a single address to the network of an interface. DHCPv6 does that too, but with a lifetime.
	mayMove := func(c candidate) bool {
		return flags[c.ip]&temporaryAddress != 0 || c.network.IsSingleIP() && (c.ip.Is4() || flags[c.ip]&permanentAddress != 0)
	}
	own := all[i]
	for _, other := range all {
		switch {
		case other.ip == announced || other.bridge || other.ip.Is4() != announced.Is4() || mayMove(other):
		case other.device == own.device && other.network.Contains(announced):
			if mayMove(own) && !d.Lasting.IsValid() {
				d.Lasting = other.ip
			}
		case other.device != own.device:
			d.Rivals = append(d.Rivals, other.ip)
		}
	}
	return d
}

// parseIPv6Flags reads lines with the address, the interface, the prefix length, the scope and the flags, all hexadecimal.
func parseIPv6Flags(table string) map[netip.Addr]uint64 {
	flags := map[netip.Addr]uint64{}
	for line := range strings.Lines(table) {
		if fields := strings.Fields(line); len(fields) > 4 {
			raw, _ := hex.DecodeString(fields[0])
			if ip, ok := netip.AddrFromSlice(raw); ok {
				flags[ip], _ = strconv.ParseUint(fields[4], 16, 32)
			}
		}
	}
	return flags
}
