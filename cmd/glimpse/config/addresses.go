package config

import (
	"net/netip"
	"strings"
)

// addBrackets accepts announced IPv6 addresses without brackets, which templates such as $(POD_IP):7946 write. These keys
// need a port, so the last colon begins it.
func (a *Advertise) addBrackets() {
	for _, address := range []*string{&a.API, &a.Peer, &a.Gossip} {
		host, port, _ := strings.CutLast(*address, ":")
		if ip, err := netip.ParseAddr(host); err == nil && ip.Is6() {
			*address = "[" + host + "]:" + port
		}
	}
}
