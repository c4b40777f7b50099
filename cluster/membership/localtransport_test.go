package membership

import (
	"net"
	"net/netip"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cluster/placement"
	"glimpse/registry/base/loopback"
)

func guarded(_ int, c *Config) { c.Guard = loopback.NewGuard() }

// Nodes without a guard use only TCP and UDP, like earlier versions.
func TestNodesWithAndWithoutUnixSocketFormOneCluster(t *testing.T) {
	for _, bind := range []string{"127.0.0.1:0", "[::1]:0"} {
		nodes := startCluster(t, 4, func(i int, c *Config) {
			if c.Bind = bind; i%2 == 0 {
				guarded(i, c)
			}
		})
		for i, from := range nodes {
			for j, to := range nodes {
				if i != j && from.IsSilentByUDP(t.Context(), to.config.Self.ID) {
					t.Errorf("%s: the packets between the nodes %d and %d are lost", bind, i, j)
				}
			}
		}
		testkit.Must(t, nodes[0].SetState(t.Context(), placement.Draining))
		testkit.WaitUntil(t, "the state arrives", func() bool { return stateSeenBy(nodes[1], nodes[0]) == placement.Draining })
	}
}

func TestAddressIsFreeAfterGuardedNodeHasStopped(t *testing.T) {
	first := startCluster(t, 1, guarded)[0]
	again := first.config
	again.Bind = first.Address()
	if m, err := New(again); err == nil {
		m.Close()
		t.Fatal("two nodes have one address")
	}
	first.Close()
	startNode(t, again)
}

func TestOnlyMembersWithoutUnixSocketMayUseUDP(t *testing.T) {
	c := testConfig()
	guarded(0, &c)
	m := &Members{config: c, instances: map[string]instance{}}
	earlier, current, stopped := startNode(t, testConfig()), startNode(t, c), startNode(t, testConfig())
	outside := startNode(t, testConfig())
	for _, n := range []*testNode{earlier, current, stopped} {
		m.instances[n.Address()] = instance{gossip: n.Address()}
	}
	stopped.Close()
	mc, err := m.memberlistConfig()
	testkit.Must(t, err)
	local, err := newLocalTransport(m, mc)
	testkit.Must(t, err)
	defer local.Shutdown()
	for n, want := range map[*testNode]bool{earlier: true, current: false, stopped: false, outside: false} {
		if local.mayUseUDP(netip.MustParseAddrPort(n.Address())) != want {
			t.Errorf("%s (the earlier version is at %s): want %v", n.Address(), earlier.Address(), want)
		}
	}

	// Packets on loopback arrive in their order, so a packet that passes would be the first one.
	ln, err := net.Listen("tcp", testenv.FreeAddress(t))
	testkit.Must(t, err)
	defer ln.Close()
	m.mu.Lock()
	m.instances["member"] = instance{gossip: ln.Addr().String()}
	m.mu.Unlock()
	for _, from := range []string{testenv.FreeAddress(t), ln.Addr().String()} {
		source := net.UDPAddrFromAddrPort(netip.MustParseAddrPort(from))
		conn, err := net.DialUDP("udp", source, net.UDPAddrFromAddrPort(local.address))
		testkit.Must(t, err)
		defer conn.Close()
		_, err = conn.Write([]byte("packet"))
		testkit.Must(t, err)
	}
	if p := <-local.PacketCh(); p.From.String() != ln.Addr().String() {
		t.Errorf("a packet of %s has passed", p.From)
	}
}
