//go:build servers

package membership

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/base/loopback"
)

func TestOtherAccountsCannotGossipWithoutKeys(t *testing.T) {
	const nobody = 65534
	var log testkit.Log
	m := &Members{config: testConfig(), gossipLog: newGossipLog(slog.New(slog.NewTextHandler(&log, nil)))}
	guarded(0, &m.config)
	mc, err := m.memberlistConfig()
	testkit.Must(t, err)
	local, err := newLocalTransport(m, mc)
	testkit.Must(t, err)
	defer local.Shutdown()

	var streams []net.Conn
	for _, c := range []struct {
		uid  uint32
		text string
	}{{nobody, "other"}, {0, "own"}} {
		testkit.Must(t, testenv.AsUser(t, c.uid, func() error {
			packets, err := net.DialUnix("unixgram", nil, packetSocket(local.address))
			if err != nil {
				return err
			}
			defer packets.Close()
			for _, message := range []string{"", "no address", "127.0.0.1:1\n", "127.0.0.1:1\n" + c.text} {
				if _, err := io.WriteString(packets, message); err != nil {
					return err
				}
			}
			stream, err := net.Dial("tcp", local.address.String())
			streams = append(streams, stream)
			return err
		}))
		defer streams[len(streams)-1].Close()
	}
	if p := <-local.PacketCh(); string(p.Buf) != "own" || p.From.String() != "127.0.0.1:1" {
		t.Errorf("the first packet is %q from %s", p.Buf, p.From)
	}
	stream := <-local.StreamCh()
	defer stream.Close()
	if stream.RemoteAddr().String() != streams[1].LocalAddr().String() {
		t.Error("the connection of another account has passed")
	}
	log.WaitFor(t, "another account", "not the user nobody")

	// Another account has the port of a node that has stopped.
	address := testenv.FreeAddress(t)
	var ln net.Listener
	var packets *net.UDPConn
	testkit.Must(t, testenv.AsUser(t, nobody, func() (err error) {
		var udpErr error
		ln, err = net.Listen("tcp", address)
		packets, udpErr = net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.MustParseAddrPort(address)))
		return errors.Join(err, udpErr)
	}))
	defer ln.Close()
	defer packets.Close()
	if _, err := local.DialTimeout(address, testkit.WaitLimit); !loopback.IsOtherAccount(err) {
		t.Errorf("the connection to another account: %v", err)
	}
	_, err = local.WriteTo([]byte("gossip"), address)
	testkit.Must(t, err)
	_, err = local.NetTransport.WriteTo([]byte("end"), address)
	testkit.Must(t, errors.Join(err, packets.SetReadDeadline(time.Now().Add(testkit.WaitLimit))))
	first := make([]byte, 10)
	if n, err := packets.Read(first); string(first[:n]) != "end" {
		t.Errorf("another account receives %q, %v", first[:n], err)
	}
}
