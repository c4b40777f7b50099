package membership

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

func TestOnlyUnusualAddressesCauseDoubts(t *testing.T) {
	const none = "{false invalid IP []}"
	flags := parseIPv6Flags("fd000000000000000000000000000010 02 80 00 82 eth0\n" +
		"fd000000000000000000000000000011 02 80 00 00 eth0\nfd000000000000000000000000000012 02 40 00 01 eth0\n")
	for name, c := range map[string]struct{ interfaces, want string }{ // the node announces the first address
		"beside Docker and IPv6":    {"eth0=10.0.0.1/24 docker0=172.17.0.1/16 eth1=fd00::1/64", none},
		"beside a floating address": {"eth0=10.0.0.1/24 eth0=10.0.0.9/32", none},
		"a pod":                     {"eth0=10.0.0.1/32", none},
		"DHCPv6":                    {"eth0=fd00::11/128 eth0=fd00::1/64", none},
		"floating":                  {"eth0=10.0.0.9/32 eth0=10.0.0.1/24", "{false 10.0.0.1 []}"},
		"floating IPv6":             {"eth0=fd00::10/128 eth0=fd00::1/64", "{false fd00::1 []}"},
		"temporary":                 {"eth0=fd00::12/64 eth0=fd00::1/64", "{false fd00::1 []}"},
		"two networks":              {"eth0=10.0.0.1/24 eth1=10.1.0.1/24", "{false invalid IP [10.1.0.1]}"},
	} {
		var all []candidate
		for in := range strings.FieldsSeq(c.interfaces) {
			device, address, _ := strings.Cut(in, "=")
			network := netip.MustParsePrefix(address)
			all = append(all, candidate{ip: network.Addr(), network: network, device: device, bridge: privateBridge.MatchString(device)})
		}
		if got := fmt.Sprint(findDoubts(all[0].ip, all, flags)); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}
