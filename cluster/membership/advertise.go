package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"

	"github.com/hashicorp/go-sockaddr"
)

// privateBridge matches the interfaces that container and VM tools create with the same address on every machine.
var privateBridge = regexp.MustCompile(`^(br-[0-9a-f]{12}|docker_gwbridge|nodelocaldns|(docker|podman|cni-podman|virbr|lxcbr|lxdbr|incusbr|kube-ipvs)\d+)$`)

// candidate is an address of this machine, with the reasons for and against announcing it.
type candidate struct {
	ip      netip.Addr
	network netip.Prefix
	device  string
	bridge  bool // see privateBridge
	reaches bool // this machine sends to another node from this address
	listed  bool // Config.Join or Config.ListAddresses has this address
	family  bool // IPv4 or IPv6, as Config.Bind
	usual   bool // memberlist would choose this address: the private one with the default route, or the smallest private network
}

// compareCandidates puts the better address first.
func compareCandidates(a, b candidate) int {
	reasons := func(c candidate) []bool {
		return []bool{!c.bridge, c.reaches, c.listed, c.family, c.usual, c.ip.IsPrivate()}
	}
	return slices.CompareFunc(reasons(a), reasons(b), func(x, y bool) int {
		switch {
		case x == y:
			return 0
		case x:
			return -1
		}
		return 1
	})
}

// ChooseAddress returns the IP address that a node announces: that of Advertise, or else of Bind. If Bind stands for all
// addresses, it is the one from which this machine reaches the other nodes. If no other node is known and several addresses
// are possible, ChooseAddress logs a warning. It sends nothing to other nodes.
func ChooseAddress(ctx context.Context, c Config) (netip.Addr, error) {
	key, address := "listen.gossip", c.Bind
	if c.Advertise != "" {
		key, address = "cluster.advertise.gossip", c.Advertise
	}
	host, _, err := parseIPPort(key, address)
	if err != nil {
		return netip.Addr{}, err
	}
	configured := netip.MustParseAddr(host)
	if c.Advertise != "" || !configured.IsUnspecified() {
		return configured, nil
	}
	all, err := listCandidates(configured)
	if err != nil || len(all) == 0 {
		return netip.Addr{}, fmt.Errorf("listen.gossip is %s: set cluster.advertise.gossip to an address that others reach: %w",
			c.Bind, cmp.Or(err, errors.New("this machine has only local addresses")))
	}
	markRoutes(ctx, c, all)
	slices.SortStableFunc(all, compareCandidates)
	best := all[0]
	hasRival := slices.ContainsFunc(all[1:], func(o candidate) bool { return !o.bridge && o.family == best.family })
	if best.bridge || hasRival && !best.reaches && !best.listed {
		c.Log.WarnContext(ctx, "this node guesses its gossip address; if other nodes can't reach this address, set cluster.advertise.gossip",
			"address", best.ip)
	}
	return best.ip, nil
}

// listCandidates returns the addresses of this machine that others may be able to reach.
func listCandidates(bind netip.Addr) (all []candidate, err error) {
	interfaces, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	usual, _ := sockaddr.GetPrivateIP() // "": no address has this advantage
	for _, in := range interfaces {
		addresses, err := in.Addrs()
		if err != nil {
			return nil, err
		}
		for _, a := range addresses {
			network, err := netip.ParsePrefix(a.String())
			if ip := network.Addr(); err == nil && ip.IsGlobalUnicast() && in.Flags&net.FlagUp != 0 {
				all = append(all, candidate{
					ip: ip, bridge: privateBridge.MatchString(in.Name), family: ip.Is4() == bind.Is4(), usual: ip.String() == usual,
					network: network, device: in.Name,
				})
			}
		}
	}
	return all, nil
}

// markRoutes marks the candidates that the addresses of the known nodes speak for.
func markRoutes(ctx context.Context, c Config, all []candidate) {
	lookups, cancel := context.WithTimeout(ctx, 2*lookupTimeout)
	defer cancel()
	nodes, _ := c.configuredAddresses(lookups, true) // the attempts to join report these errors
	for _, node := range nodes {
		// For UDP, a connection only selects the route.
		conn, err := new(net.Dialer).DialContext(ctx, "udp", node)
		if err != nil {
			continue
		}
		from, to := conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap(), conn.RemoteAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
		_ = conn.Close() // nothing was written
		if i := slices.IndexFunc(all, func(c candidate) bool { return c.ip == to }); i >= 0 {
			all[i].listed = true
		} else if i := slices.IndexFunc(all, func(c candidate) bool { return c.ip == from }); i >= 0 {
			//mutate:replace TestNodeAnnouncesAddressThatReachesOthers true => false
			all[i].reaches = true
		}
	}
}
