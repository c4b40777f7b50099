package listen

import (
	"net"
	"testing"

	"glimpse/bench/testkit"
)

func TestOnlyConnectionsWithinMachineBeginWithoutPacing(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer ln.Close()
	l := &unpacedListener{ln.(*net.TCPListener), congestionControl(ln.(*net.TCPListener))}
	testkit.Must(t, setCongestionControl(l, unpacedAlgorithm))
	accept := func(from net.IP) string {
		c, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: from}}).Dial("tcp", ln.Addr().String())
		testkit.Must(t, err)
		defer c.Close()
		accepted, err := l.Accept()
		testkit.Must(t, err)
		defer accepted.Close()
		return congestionControl(accepted.(*net.TCPConn))
	}
	if a := accept(net.IPv4(127, 0, 0, 1)); a != unpacedAlgorithm {
		t.Errorf("a connection within the machine uses %s", a)
	}
	for _, from := range otherAddresses(t) {
		if a := accept(from); a != l.standard {
			t.Errorf("a connection from %s uses %s, not %s", from, a, l.standard)
		}
	}
}

// otherAddresses returns the IPv4 addresses of this machine in a network. A connection from there to
// 127.0.0.1 looks like one from another machine.
func otherAddresses(t *testing.T) (all []net.IP) {
	addrs, err := net.InterfaceAddrs()
	testkit.Must(t, err)
	for _, a := range addrs {
		if ip := a.(*net.IPNet).IP; ip.To4() != nil && !ip.IsLoopback() {
			all = append(all, ip)
		}
	}
	return all
}
